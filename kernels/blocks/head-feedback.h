// Rounds the rows of an attention head in turn, so that later rows make up for the errors of earlier
// ones. Only the product of queries and keys counts, so their rows are not independent.
//
//   Gram matrix H of a head ──▶ order, feedback ──▶ a batch of rows of all heads ──▶ their errors
//
// docs/internals/refine.md defines the steps. executor/head-gram.h measures H.
#ifndef QUANTD_BLOCKS_HEAD_FEEDBACK_H_
#define QUANTD_BLOCKS_HEAD_FEEDBACK_H_

#include <functional>
#include <map>
#include <vector>

#include "math/forward/forward.h"

namespace quantd {

// The work grows with the cube of the width. Models have heads of up to 512.
inline constexpr size_t kHeadWidthMax = 512;

struct HeadGram {
  const uint8_t* squares = nullptr;  // (heads, width, width) of bfloat16.
  size_t width = 0;
};

// Each batch reads the whole Gram matrix of the input, and its rows cannot make up for each other.
inline constexpr size_t kHeadBatches = 16;

struct HeadPlan {
  std::vector<size_t> rows;  // The most sensitive first.
  // (rows, rows): below the diagonal, how much of an earlier row's error is added to a row.
  std::vector<float> feedback;

  size_t BatchStart(size_t batch) const { return batch * rows.size() / kHeadBatches; }
};

// places[r] is the index of row r among those of all heads, and squares[r] its squared norm.
std::map<size_t, HeadPlan> PlanHeads(const HeadGram& gram, const std::vector<size_t>& places,
                                     const std::vector<float>& squares);

// Quantizes these rows, whose values are back to back, and replaces the values with those of the blocks.
using RoundBatch = std::function<void(const std::vector<size_t>& rows, float* values)>;

void RoundByHeads(const ForwardKernels& forward, const HeadGram& gram,
                  const std::vector<size_t>& places, size_t columns, const float* values,
                  const RoundBatch& round);

}  // namespace quantd

#endif
