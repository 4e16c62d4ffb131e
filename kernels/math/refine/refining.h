// What every back end must agree on when it refines: the spans of a Gram matrix, the formats, and the
// order of the passes. docs/internals/refine.md defines them.
#ifndef QUANTD_MATH_REFINE_REFINING_H_
#define QUANTD_MATH_REFINE_REFINING_H_

#include "math/formats.h"
#include "math/simd/rounding.h"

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

// About how much smaller than its source a least-squares fit comes out.
constexpr float ShrinkageOf(uint32_t format) {
  switch (format) {
    case kIQ2_XXS: return 0.1f;
    case kIQ2_XS: return 0.08f;
    case kIQ2_S: return 0.055f;
    case kIQ3_XXS: return 0.03f;
    case kIQ3_S: return 0.016f;
    default: return 0.0f;
  }
}

// Below 4.5 bits a refit finds less, and further passes more. Grids have no refit.
constexpr int CountPasses(uint32_t format) {
  if (IsIq2OrIq3(format)) return 4;
  return 16 * kFormats[format].block_bytes < 9 * kFormats[format].block_elements ? 3 : 2;
}

namespace {

// An entry of a finished Gram matrix, times the inverse scales of its two channels.
[[maybe_unused]] inline float ScaleGramEntry(uint16_t entry, float of_line, float of_column) {
  return FloatOf(uint32_t{entry} << 16) * (of_line * of_column);
}

}  // namespace

struct Columns {
  size_t begin;
  size_t end;
  constexpr size_t size() const { return end - begin; }
};

// A run has the columns that one step of a pass descends in.
constexpr size_t CountRuns(size_t columns) {
  return (columns + kBlockElementsMax - 1) / kBlockElementsMax;
}

// The passes go back and forth. The slopes from the columns ahead are still those that the last pass
// found, so each pass needs half of the Gram matrix. The first ignores the errors ahead.
struct DescentStep {
  Columns run;
  Columns behind;

  constexpr DescentStep(size_t columns, int pass, size_t step) {
    const bool is_forward = pass % 2 == 0;
    const size_t begin = (is_forward ? step : CountRuns(columns) - 1 - step) * kBlockElementsMax;
    run = {begin, begin + kBlockElementsMax < columns ? begin + kBlockElementsMax : columns};
    behind = is_forward ? Columns{0, run.begin} : Columns{run.end, columns};
  }
};

}  // namespace quantd

#endif
