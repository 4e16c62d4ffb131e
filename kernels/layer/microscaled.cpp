#include "layer/microscaled.h"

#include <array>
#include <optional>
#include <vector>

#include "layer/fp8.h"

namespace quantd {
namespace {

constexpr size_t kByteValues = 256;
constexpr std::array<float, 16> kE2M1 = {0.0f,  0.5f,  1.0f,  1.5f,  2.0f,  3.0f,  4.0f,  6.0f,
                                         -0.0f, -0.5f, -1.0f, -1.5f, -2.0f, -3.0f, -4.0f, -6.0f};

float FloatOfBfloat16(uint16_t half) { return FloatOf(uint32_t{half} << 16); }

// (scale, code). The rows of one matrix follow each other, so a thread keeps its last table.
const float* Nvfp4Table(float tensor_scale) {
  thread_local std::vector<float> table(kByteValues * kE2M1.size());
  thread_local std::optional<uint32_t> made_for;
  if (made_for == BitsOf(tensor_scale)) return table.data();
  made_for = BitsOf(tensor_scale);
  float* value = table.data();
  for (size_t byte = 0; byte < kByteValues; ++byte) {
    const float scale = FloatOfBfloat16(WidenEightBit(static_cast<uint8_t>(byte), 1.0f));
    for (const float level : kE2M1) {
      *value++ = FloatOfBfloat16(Bfloat16FromFloat(level * scale * tensor_scale));
    }
  }
  return table.data();
}

// (scale, code)
std::vector<float> MakeMxfp8Table() {
  std::vector<float> table(kByteValues * kByteValues);
  for (size_t at = 0; at < table.size(); ++at) {
    const float scale = FloatFromE8M0(static_cast<uint8_t>(at / kByteValues));
    table[at] = FloatOfBfloat16(WidenEightBit(static_cast<uint8_t>(at % kByteValues), scale));
  }
  return table;
}

}  // namespace

void WidenNvfp4(const uint8_t* __restrict codes, const uint8_t* __restrict scales,
                float tensor_scale, size_t blocks, float* __restrict into) {
  const float* const table = Nvfp4Table(tensor_scale);
  for (size_t block = 0; block < blocks; ++block, codes += kNvfp4Block / 2, into += kNvfp4Block) {
    const float* const values = table + scales[block] * kE2M1.size();
#pragma GCC unroll 8
    for (size_t j = 0; j < kNvfp4Block / 2; ++j) {
      into[2 * j] = values[codes[j] & 0x0F];
      into[2 * j + 1] = values[codes[j] >> 4];
    }
  }
}

void WidenMxfp8(const uint8_t* __restrict codes, const uint8_t* __restrict scales, size_t blocks,
                float* __restrict into) {
  static const std::vector<float> table = MakeMxfp8Table();
  for (size_t block = 0; block < blocks; ++block, codes += kMxfp8Block, into += kMxfp8Block) {
    const float* const values = table.data() + scales[block] * kByteValues;
#pragma GCC unroll 32
    for (size_t i = 0; i < kMxfp8Block; ++i) into[i] = values[codes[i]];
  }
}

}  // namespace quantd
