// The kernels that make blocks and refine them. docs/internals/refine.md defines the steps.
#ifndef QUANTD_GPU_DEVICE_REFINING_H_
#define QUANTD_GPU_DEVICE_REFINING_H_

#include "gpu/device/integers.h"
#include "math/kernels.h"
#include "math/quantize/iq/codebooks.h"
#include "math/refine/refining.h"

namespace quantd::gpu {

// The columns that one thread quantizes. With importance, these four formats look at the whole row.
constexpr size_t QuantizedColumns(uint32_t format, size_t columns, bool has_importance) {
  const bool needs_row = has_importance && format >= kQ4_0 && format <= kQ5_1;
  return needs_row ? columns : kFormats[format].block_elements;
}

struct QuantizedRows {
  const float* values;
  const float* importance;  // Or null.
  uint8_t* blocks;
  uint32_t* is_bad;  // Set if the format cannot hold them.
  uint32_t columns;
  uint32_t first_item;
  bool is_rough;
  bool keeps_grid;
};

// The kernel `Quantize` in the module of a format. An item is its QuantizedColumns.
struct QuantizeRanges {
  const QuantizedRows* all;
  uint32_t count;
  uint32_t format;
  const Codebook* book;  // Or null.
};

// One span of a Gram matrix, as the descent reads it.
struct GramSpanOnCard {
  Rounded lines;
  float* squares;  // (columns, kRefinedStride): what each line has in its own run.
  uint32_t columns;
};

// An item is a block of kRoundedRows lines.
struct ScaleGram {
  QUANTD_KERNEL_OF("refining", ScaleLines, kGroups);
  const uint16_t* square;
  const float* inverses;  // As in ScaledGram.
  const float* diagonal;
  GramSpanOnCard into;
};

// Up to kStripRows rows of one span.
struct Strip {
  GramSpanOnCard gram;
  const float* pulls;  // Or null.
  const float* values;
  uint8_t* blocks;
  float* slopes;   // As DescentRequest::strip.
  int32_t* kept;   // (runs, rows, kKeptWords)
  Rounded errors;
  uint32_t rows;
  uint32_t value_stride;
  uint32_t row_bytes;
};

// One step of one pass in strips of one format.
struct StripStep {
  const Strip* strips;
  const Codebook* book;  // Or null.
  uint32_t format;
  int pass;
  uint32_t step;
};

// A strip has this many items in each of the three kernels of a step. The second is `Descend` in the
// module of a format.
inline constexpr Kernel kFindSlopes = {"refining", "FindSlopes", Layout::kGroups};
inline constexpr size_t kSlopeItems = kBlockElementsMax / kTile;
inline constexpr size_t kDescentItems = kStripRows;
inline constexpr Kernel kRoundErrors = {"refining", "RoundErrors", Layout::kGroups};
inline constexpr size_t kErrorItems = kStripRows / kRoundedRows;

// A head whose rows are in the order of its HeadPlan.
struct HeadBatch {
  const uint32_t* rows;   // Where each is in the buffers of FeedErrors.
  const float* feedback;  // (size, size)
  uint32_t size;
  uint32_t begin;  // The batch.
  uint32_t end;
};

// Makes the targets of one batch of some heads. An item is a column of a head.
struct FeedErrors {
  QUANTD_KERNEL_OF("refining", Feed, kLongItems);
  const HeadBatch* heads;
  const float* source;
  float* errors;
  float* targets;
  uint32_t* is_bad;
  uint32_t columns;
};

// Turns results into their errors. An item is a number.
struct SubtractResults {
  QUANTD_KERNEL_OF("refining", Subtract, kItems);
  const float* source;
  float* results;
};

}  // namespace quantd::gpu

#endif
