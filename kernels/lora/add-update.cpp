// The inner loop of merge.cpp. Each lane is a column, so the width changes no bit.
#include "math/quantize/quantizers.h"
#include "math/simd/lanes.h"

namespace quantd::QUANTD_ISA {

void AddUpdate(const UpdateTile& tile) {
  using Lanes = Float<kWidth>;
  constexpr size_t kVectors = 2;
  const size_t columns = tile.panels * kUpdateColumns;
  for (size_t column = 0; column < columns; column += kVectors * kWidth) {
    const size_t in_panel = column % kUpdateColumns;
    const float* right = tile.right + (column - in_panel) * tile.rank + in_panel;
    Lanes sums[kUpdateRows][kVectors];
#pragma GCC unroll 8
    for (size_t i = 0; i < kUpdateRows * kVectors; ++i) {
      sums[i / kVectors][i % kVectors] = Lanes::Set(0.0f);
    }
    for (size_t j = 0; j < tile.rank; ++j, right += kUpdateColumns) {
#pragma GCC unroll 8
      for (size_t i = 0; i < kUpdateRows * kVectors; ++i) {
        const size_t r = i / kVectors, v = i % kVectors;
        const Lanes left = Lanes::Set(tile.left[j * kUpdateRows + r]);
        sums[r][v] = sums[r][v] + left * Lanes::Load(right + v * kWidth);
      }
    }
#pragma GCC unroll 8
    for (size_t i = 0; i < kUpdateRows * kVectors; ++i) {
      const size_t r = i / kVectors, v = i % kVectors;
      float* const values = tile.values + r * columns + column + v * kWidth;
      (Lanes::Load(values) + Lanes::Set(tile.scale) * sums[r][v]).Store(values);
    }
  }
}

}  // namespace quantd::QUANTD_ISA
