// Refines finished blocks (--refine), so that the outputs of their rows change as little as
// possible.
//
//   row errors e, Gram matrix G ──▶ per 256 columns and 128 rows: g = e G ──▶ descent ──▶ blocks, errors
//
// docs/internals/refine.md defines every step. Read next: coordinate-descent.cpp, the descent in one run.
#ifndef QUANTD_REFINE_REFINE_H_
#define QUANTD_REFINE_REFINE_H_

#include <functional>

#include "forward/forward.h"
#include "kernels.h"

namespace quantd {

// Inputs that are wider have a Gram matrix for each span of their columns, and none between spans.
inline constexpr size_t kGramSpanMax = 8192;

// Columns of each span but the last, unless the caller chooses fewer.
constexpr size_t GramSpan(size_t columns) {
  const size_t spans = (columns + kGramSpanMax - 1) / kGramSpanMax;
  return (columns + spans * kBlockElementsMax - 1) / (spans * kBlockElementsMax) *
         kBlockElementsMax;
}

constexpr bool IsGramSpan(size_t span) {
  return span > 0 && span <= kGramSpanMax && span % kBlockElementsMax == 0;
}

constexpr size_t Triangle(size_t rows) { return rows * (rows + 1) / 2; }

// Bytes of the finished Gram matrices of an input: a square of bfloat16 for each span.
constexpr size_t GramBytes(size_t columns, size_t span) {
  return 2 * (columns / span * span * span + columns % span * (columns % span));
}

constexpr bool IsIq2(uint32_t format) {
  return format == kIQ2_XXS || format == kIQ2_XS || format == kIQ2_S;
}

constexpr bool IsIq2OrIq3(uint32_t format) {
  return IsIq2(format) || format == kIQ3_XXS || format == kIQ3_S;
}

constexpr bool IsRefinable(uint32_t format) {
  if (IsIq2OrIq3(format)) return true;
  if (format >= kQ4_0 && format <= kQ6_K) return format != kQ8_0;
  return format == kIQ4_NL || format == kIQ4_XS;
}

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
                const std::function<bool()>& goes_on);

}  // namespace quantd

#endif
