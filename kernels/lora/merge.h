// Adds the low-rank update of an adapter to rows of a matrix, in place.
//
//   rows ──▶ binary32 ──▶ + scale · left · right ──▶ (DoRA: rescaled) ──▶ rounded to their own type
//
// docs/internals/adapters.md has the order of the operations. Nothing is checked here: a result that
// is not finite is stored, and found by whoever reads the rows.
#ifndef QUANTD_LORA_MERGE_H_
#define QUANTD_LORA_MERGE_H_

#include "math/kernels.h"

namespace quantd {

// A matrix with one entry for each row or column (i) and each rank (j).
struct LoraFactor {
  const float* values;
  size_t step;
  size_t rank_step;

  float At(size_t i, size_t j) const { return values[i * step + j * rank_step]; }
};

struct MergeRequest {
  uint8_t* bytes;
  uint32_t format;  // kF32, kF16 or kBF16.
  size_t rows;
  size_t columns;
  size_t rank;
  float scale;
  LoraFactor left;          // By row.
  LoraFactor right;         // By column.
  const float* magnitudes;  // (rows): the length that each row gets; or null.
};

void MergeRows(const Kernels& kernels, const MergeRequest& request);

}  // namespace quantd

#endif
