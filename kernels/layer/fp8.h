// FP8 (F8_E4M3) weights: each is multiplied by its block's factor in binary32 and then rounded to
// bfloat16 (nearest even), which gives the value in a BF16 copy of the checkpoint.
//
// Constants and small functions, for quantization jobs and for a layer's matmuls.
#ifndef QUANTD_LAYER_FP8_H_
#define QUANTD_LAYER_FP8_H_

#include <stddef.h>

#include <vector>

#include "math/simd/rounding.h"

namespace quantd {

// The factors of a matrix, one for each block of `rows` times `columns` numbers, row by row.
struct FactorGrid {
  size_t rows = 0;
  size_t columns = 0;
  size_t across = 0;  // Blocks side by side.
  std::vector<float> factors;
};

namespace {

// 2^(byte − 127); 255 is NaN.
[[maybe_unused]] inline float FloatFromE8M0(uint8_t byte) {
  return FloatOf(byte == 0 ? 0x00400000u : byte == 0xFF ? 0x7FC00000u : uint32_t{byte} << 23);
}

// One sign bit, four of exponent, three of fraction; no infinity, and 127 is NaN.
[[maybe_unused]] inline uint16_t WidenEightBit(uint8_t number, float factor) {
  const uint32_t magnitude = number & 0x7Fu;
  const uint32_t sign = (number & 0x80u) << 24;
  const uint32_t normal = (magnitude << 20) + 0x3C000000u;
  const uint32_t subnormal = BitsOf(static_cast<float>(magnitude) * 0x1p-9f);  // Exact.
  const float value = FloatOf(sign | (magnitude < 8 ? subnormal : normal)) * factor;
  const uint32_t bits = BitsOf(value);
  const uint32_t rounded = (bits + 0x7FFFu + (bits >> 16 & 1u)) >> 16;
  const bool is_number = magnitude != 0x7F && Magnitude(value) <= 0x1.FFFFFEp127f;
  return static_cast<uint16_t>(is_number ? rounded : 0x7FC0u);
}

// `count` numbers that begin at this row and column of the matrix.
[[maybe_unused]] inline void WidenRow(const FactorGrid& grid, size_t row, size_t column,
                                      size_t count, const uint8_t* __restrict from,
                                      float* __restrict into) {
  const float* const factors = grid.factors.data() + row / grid.rows * grid.across;
  for (size_t i = 0; i < count;) {
    const size_t block = (column + i) / grid.columns;
    const size_t left = (block + 1) * grid.columns - column;
    const size_t end = left < count ? left : count;
    const float factor = factors[block];
    for (; i < end; ++i) into[i] = FloatOf(uint32_t{WidenEightBit(from[i], factor)} << 16);
  }
}

}  // namespace
}  // namespace quantd

#endif
