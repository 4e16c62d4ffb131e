// Rounds one block of kRoundedRows rows in shared memory, with the formulas of math/forward/integer-rounding.h.
#ifndef QUANTD_GPU_DEVICE_INTEGER_ROUNDING_H_
#define QUANTD_GPU_DEVICE_INTEGER_ROUNDING_H_

#include "gpu/device/integers.h"
#include "gpu/device/kernel.h"

QUANTD_BEGIN_MATH
#include "math/forward/integer-rounding.h"
QUANTD_END_MATH

namespace quantd::gpu {
namespace {

struct RoundingMemory {
  // The odd length puts a column's numbers on different banks.
  Number blocks[kRoundedRows][kBlockColumns + 1];
  Number inverses[kRoundedRows];
};

// Neighbouring threads take different rows.
template <size_t N, size_t kApart>
void TransformRows(RoundingMemory& memory, uint32_t rows, uint32_t length) {
  ForThreads([&](int thread) {
    const uint32_t row = thread % kRoundedRows;
    if (row >= rows) return;
    for (uint32_t at = thread / kRoundedRows; at < length / N; at += kGroupThreads / kRoundedRows) {
      TransformColumns<N, kApart>(memory.blocks[row], at / kApart * N * kApart + at % kApart);
    }
  });
}

// read(row, column) has neighbouring columns side by side in memory, or rows if `kIsTransposed`.
template <bool kIsTransposed, typename Read>
void RoundBlocks(uint32_t rows, uint32_t columns, const Read& read, const Rounded& into) {
  RoundingMemory& memory = Shared<RoundingMemory>();
  const auto length = static_cast<uint32_t>(BlockLength(columns));
  const bool is_i8 = into.planes == 1;
  ForThreads([&](int thread) {
#pragma GCC unroll 8
    for (uint32_t at = thread; at < kRoundedRows * kBlockColumns; at += kGroupThreads) {
      const uint32_t row = kIsTransposed ? at % kRoundedRows : at / kBlockColumns;
      const uint32_t column = kIsTransposed ? at / kRoundedRows : at % kBlockColumns;
      memory.blocks[row][column].v = row < rows && column < columns ? read(row, column) : 0.0f;
    }
  });
  if (is_i8) {
    TransformRows<8, 1>(memory, rows, length);
    TransformRows<8, 8>(memory, rows, length);
    if (length == 2 * kRunColumns) TransformRows<2, kRunColumns>(memory, rows, length);
    if (length == 4 * kRunColumns) TransformRows<4, kRunColumns>(memory, rows, length);
  }
  ForThreads([&](int row) {
    if (static_cast<uint32_t>(row) >= rows) return;
    const Number* const y = memory.blocks[row];
    const Number scale = is_i8 ? ScaleInI8(y, length) : ScaleInI16(y, length);
    memory.inverses[row] = InverseScale(scale);
    const Number of_token = ScaleOfToken(scale);
    *into.From(row).scales = {of_token.v, ScaleOfRow(of_token, is_i8, length).v};
  });
  constexpr uint32_t kWords = kBlockColumns / 4;
  ForThreads([&](int thread) {
    for (uint32_t at = thread; at < rows * kWords; at += kGroupThreads) {
      const uint32_t row = at / kWords;
      uint32_t low = 0;
      uint32_t high = 0;
      for (uint32_t i = 0; i < 4; ++i) {
        const Number y = memory.blocks[row][at % kWords * 4 + i];
        const auto bits = static_cast<uint32_t>(IntegerBits(y, memory.inverses[row]).v);
        low |= (bits & 0xFF) << 8 * i;
        high |= (bits >> 8 & 0xFF) << 8 * i;
      }
      uint32_t* const words = reinterpret_cast<uint32_t*>(into.From(row).bytes) + at % kWords;
      words[0] = is_i8 ? low : high;
      if (!is_i8) words[kWords] = low;
    }
  });
}

}  // namespace
}  // namespace quantd::gpu

#endif
