// Refines finished blocks (--refine), so that the outputs of their rows change as little as
// possible.
//
//   row errors e, Gram matrix G ──▶ per 256 columns and 128 rows: g = e G ──▶ descent ──▶ blocks, errors
//
// docs/internals/refine.md defines every step. Read next: coordinate-descent.cpp, the descent in one run.
#ifndef QUANTD_CPU_REFINE_H_
#define QUANTD_CPU_REFINE_H_

#include <functional>

#include "cpu/job-memory.h"
#include "math/forward/forward.h"
#include "math/kernels.h"
#include "math/refine/refining.h"

namespace quantd {

// Rows that a caller should take at a time: the Gram matrix is scaled and rounded once for them all.
constexpr size_t RefinedRowsMax(size_t columns) {
  return columns <= kGramSpanMax / 2 ? 1024 : columns <= kGramSpanMax ? 512 : 256;
}

struct RefinedRows {
  uint32_t format;  // IsRefinable.
  size_t rows;
  size_t columns;
  const uint8_t* gram;  // Of GramBytes.
  const float* values;     // (rows, columns)
  uint8_t* blocks;         // Of the same rows, none of them bad.
  // (columns), or null: what the columns of `values` were multiplied by since `gram` was measured.
  const float* factors = nullptr;
  size_t span = GramSpan(columns);
};

// `goes_on` is called every few milliseconds; once it returns false, the blocks are invalid.
void RefineRows(const Kernels& kernels, const ForwardKernels& forward, const RefinedRows& rows,
                JobMemory& memory, const std::function<bool()>& goes_on);

}  // namespace quantd

#endif
