// Describes a quantization job, and reads its source, for any back end.
#ifndef QUANTD_BLOCKS_REQUEST_H_
#define QUANTD_BLOCKS_REQUEST_H_

#include <vector>

#include "blocks/head-feedback.h"
#include "layer/stored-rows.h"
#include "math/kernels.h"

namespace quantd {

// Rows with importance or a form go through the kernels whole; this bounds the floats of one, 4 MiB.
inline constexpr size_t kWeightedColumnsMax = 1 << 20;

struct Target {
  uint32_t format;  // Index into kFormats.
  uint8_t* into;    // Exactly the bytes of the rows in this format.
  bool is_refined = false;  // Only if the format IsRefinable and there is a Gram matrix.
  bool keeps_grid = false;  // Only in Q4_0: see refine/keep-grid.h.
};

struct QuantizeRequest {
  const uint8_t* source;
  uint32_t format;  // Of the source: index into kFormats.
  size_t rows;
  size_t columns;  // A whole number of blocks of the source and of every target.
  // If not 0, each head of this many rows has two halves, which are interleaved: 0, head_rows / 2,
  // 1, head_rows / 2 + 1, … It is even and divides the rows.
  size_t head_rows;
  // (columns), or null. If given, columns <= kWeightedColumnsMax.
  const float* importance;
  // Each has a kernel (FindQuantizer).
  std::vector<Target> targets;
  // If it has factors, the source is FP8 and counts as `format`, BF16; the first row is `grid_row`
  // of the matrix that they belong to.
  FactorGrid grid = {};
  size_t grid_row = 0;
  // With head_rows only if it is microscaled. Scales that are apart follow the rows, and the numbers
  // of a tensor scale follow those.
  StoredForm form = {};
  // Of GramBytes, or null. If given, columns <= kWeightedColumnsMax.
  const uint8_t* gram = nullptr;
  // (columns + rows), or null: each element is multiplied by the factor of its column, then by that of
  // its row. `importance` is that of the results, `gram` that of the source.
  const float* channel_factors = nullptr;
  // If it has squares, refined targets are rounded by heads. The first row is `head_row` of their rows.
  HeadGram head_gram = {};
  size_t head_row = 0;
  size_t gram_span = 0;  // Of `gram`; IsGramSpan.
};

// Elements [start, start + rows · columns) of the flat source: whole rows, or a part of one.
struct Span {
  size_t start;
  size_t rows;
  size_t columns;
};

// The kernel for a format with or without importance available, null when there is none. Formats
// that ignore importance have one kernel for both.
QuantizeRows FindQuantizer(const Kernels& kernels, uint32_t format, bool weighted);

// Whether a target starts with the blocks of Quantizer::rough.
bool StartsRough(const Kernels& kernels, const QuantizeRequest& request, const Target& target);

StoredRows StoredOf(const QuantizeRequest& request);

// Where a row of the result is in the source.
size_t SourceRow(const QuantizeRequest& request, size_t row);

// The elements of a span, in the order of the result and without the channel factors.
void ReadSource(const Kernels& kernels, const QuantizeRequest& request, const Span& span,
                float* values);

}  // namespace quantd

#endif
