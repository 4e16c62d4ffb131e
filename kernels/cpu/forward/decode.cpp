// Decodes weights for a matmul, DET-1.md §6. Plain loops, which the compiler vectorizes for each
// instruction set.
#include "layer/fp8.h"
#include "math/forward/ops.h"

namespace quantd::QUANTD_ISA {
namespace {

constexpr size_t kBlock = 32;
// Blocks whose levels are unpacked together: a long loop over bytes fills the widest vectors.
constexpr size_t kUnpacked = 64;

template <typename Level>
void WidenBlocks(const uint8_t* __restrict codes, const float* __restrict scales, size_t blocks,
                 float* __restrict into, Level level) {
  int8_t levels[kUnpacked * kBlock];
  for (size_t first = 0; first < blocks; first += kUnpacked) {
    const size_t count = blocks - first < kUnpacked ? blocks - first : kUnpacked;
    const uint8_t* const from = codes + first * kBlock / 2;
    for (size_t j = 0; j < count * kBlock / 2; ++j) {
      levels[2 * j] = level(static_cast<int8_t>(from[j] & 0x0F));
      levels[2 * j + 1] = level(static_cast<int8_t>(from[j] >> 4));
    }
    for (size_t block = 0; block < count; ++block, into += kBlock) {
      const float scale = scales[first + block];
      for (size_t i = 0; i < kBlock; ++i) {
        const uint32_t bits = BitsOf(static_cast<float>(levels[block * kBlock + i]) * scale);
        // The low half of a NaN is zero here, so rounding leaves it a NaN.
        into[i] = FloatOf((bits + 0x7FFFu + (bits >> 16 & 1u)) & 0xFFFF0000u);
      }
    }
  }
}

}  // namespace

uint16_t LargestHalf(const uint8_t* weights, size_t count) {
  uint16_t largest = 0;
  for (size_t i = 0; i < count; ++i) {
    uint16_t bits;
    __builtin_memcpy(&bits, weights + 2 * i, sizeof bits);
    const uint16_t magnitude = bits & 0x7FFF;
    largest = magnitude > largest ? magnitude : largest;
  }
  return largest;
}

void WidenEightBits(const uint8_t* __restrict codes, size_t count, float factor,
                    float* __restrict into) {
  for (size_t i = 0; i < count; ++i) {
    into[i] = FloatOf(uint32_t{WidenEightBit(codes[i], factor)} << 16);
  }
}

void WidenFourBits(Nibbles nibbles, const uint8_t* codes, const float* scales, size_t blocks,
                   float* into) {
  if (nibbles == Nibbles::kInt4) {
    return WidenBlocks(codes, scales, blocks, into,
                       [](int8_t code) { return static_cast<int8_t>(code - 8); });
  }
  WidenBlocks(codes, scales, blocks, into, [](int8_t code) {
    // 0, 1, 2, 3, 4, 6, 8, 12
    const auto low = static_cast<int8_t>(code & 7);
    const auto doubled = static_cast<int8_t>(2 * low - 4);
    const int8_t size = low == 7 ? int8_t{12} : low > doubled ? low : doubled;
    return code < 8 ? size : static_cast<int8_t>(-size);
  });
}

void Narrow(const float* __restrict values, size_t count, uint16_t* __restrict into) {
  for (size_t i = 0; i < count; ++i) {
    const uint32_t bits = BitsOf(values[i]);
    const auto size = static_cast<int32_t>(bits & 0x7FFFFFFF);
    const uint32_t half = size < 0x7F800000 ? 0x7FFF + (bits >> 16 & 1) : 0;
    into[i] = static_cast<uint16_t>((bits + half) >> 16);
  }
}

}  // namespace quantd::QUANTD_ISA
