// Draws the samples of a head's Gram matrices. docs/internals/refine.md defines the numbers.
//
//   every eighth query ──▶ pairs of keys, drawn by attention ──▶ RoPE undone ──▶ a sample
//
// `Ops` has `exp_block` and `rope` of ForwardKernels.
#ifndef QUANTD_MATH_FORWARD_HEAD_SAMPLES_H_
#define QUANTD_MATH_FORWARD_HEAD_SAMPLES_H_

#include "math/forward/forward.h"

namespace quantd {

inline constexpr size_t kQueryStride = 8;
inline constexpr size_t kDrawsPerQuery = 2;

// The positions of a query and of two keys that it attends to.
struct Draw {
  uint32_t query;
  uint32_t key;
  uint32_t other_key;

  // Softmax depends only on the differences between scores.
  bool Counts() const { return key != other_key; }
  uint32_t LaterKey() const { return key > other_key ? key : other_key; }
};

// `scores` has those of the keys that the query at `position` sees, and is overwritten.
template <typename Ops>
void DrawKeys(const Ops& ops, size_t position, size_t window, float* scores, Draw* draws) {
  const size_t first = FirstVisibleKey(position, window);
  const size_t count = position + 1 - first;
  float largest = scores[0];
  for (size_t k = 1; k < count; ++k) largest = largest < scores[k] ? scores[k] : largest;
  float* const cumulative = scores;
  ops.exp_block(scores, count, largest, cumulative);
  for (size_t k = 1; k < count; ++k) cumulative[k] += cumulative[k - 1];
  const auto find_key = [&](uint32_t fraction) {
    const float threshold = static_cast<float>(fraction) * 0x1p-32f * cumulative[count - 1];
    size_t low = 0;
    for (size_t high = count - 1; low < high;) {
      const size_t middle = low + (high - low) / 2;
      if (threshold < cumulative[middle]) {
        high = middle;
      } else {
        low = middle + 1;
      }
    }
    return static_cast<uint32_t>(first + low);
  };
  for (size_t draw = 0; draw < kDrawsPerQuery; ++draw) {
    const auto index = static_cast<uint32_t>(position / kQueryStride * kDrawsPerQuery + draw + 1);
    // A low-discrepancy sequence in two dimensions, as fractions of 2^32.
    draws[draw] = {static_cast<uint32_t>(position), find_key(index * 3242174889u),
                   find_key(index * 2447445414u)};
  }
}

// What has happened to a head between its matmul and attention.
struct HeadRotation {
  size_t width;
  size_t pairs;  // 0 without RoPE.
  const float* cosine;  // (positions, pairs)
  const float* sine;
  bool is_paired;

  // Takes the sample in `from`, which it overwrites, back to the rows of the weight.
  template <typename Ops>
  void Undo(const Ops& ops, size_t position, float* from, float* into) const {
    if (pairs > 0) {
      for (size_t i = 0; i < pairs; ++i) into[i] = -sine[position * pairs + i];
      ops.rope(from, 1, 2 * pairs, cosine + position * pairs, into);
    }
    for (size_t c = 0; c < width; ++c) into[c] = from[is_paired ? c % 2 * (width / 2) + c / 2 : c];
  }
};

}  // namespace quantd

#endif
