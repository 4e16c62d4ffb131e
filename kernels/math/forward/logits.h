// Folds blocks of logits into a token's loss, or into its comparison of two models. DET-1.md §11.
//
// `Ops` has `log_sum_block`, `exp`, `exp_block` and `add_weighted` of ForwardKernels.
#ifndef QUANTD_MATH_FORWARD_LOGITS_H_
#define QUANTD_MATH_FORWARD_LOGITS_H_

#include <stddef.h>

namespace quantd {

inline constexpr size_t kLogitBlock = 256;
inline constexpr size_t kLossNumbers = 3;
inline constexpr size_t kCompareNumbers = 4;

// One token's logits for the rows [row, row + count) of the vocabulary. Folding softcaps them in place.
struct LogitBlock {
  float* z;
  size_t row;
  size_t count;
  float softcap;

  // A target that is not among these rows changes nothing.
  void ReadTarget(float target, float& logit) const {
    if (target >= static_cast<float>(row) && target < static_cast<float>(row + count)) {
      logit = z[static_cast<size_t>(target) - row];
    }
  }
};

// `so_far` has the largest logit, the sum and the target's logit.
template <typename Ops>
void FoldLoss(const Ops& ops, const LogitBlock& block, float target, float* so_far) {
  float largest = 0;
  float sum = 0;
  ops.log_sum_block(block.z, block.count, block.softcap, &largest, &sum);
  if (block.row == 0) {
    so_far[0] = largest;
    so_far[1] = sum;
    so_far[2] = 0;
  } else {
    const float together = so_far[0] > largest ? so_far[0] : largest;
    const float kept = ops.exp(so_far[0] - together);
    sum = sum * ops.exp(largest - together);
    // One fma.
    ops.add_weighted(&kept, so_far[1], 1, &sum);
    so_far[0] = together;
    so_far[1] = sum;
  }
  block.ReadTarget(target, so_far[2]);
}

// One model's running softmax for one token.
struct Softmax {
  float largest = -__builtin_inff();
  float target_logit = 0;
  size_t top = 0;
  double sum = 0;  // Of exp(logit - largest).

  // Returns the factor of what was summed before.
  template <typename Ops>
  double Fold(const Ops& ops, const LogitBlock& block, float target) {
    float own_largest = 0;
    float own_sum = 0;
    ops.log_sum_block(block.z, block.count, block.softcap, &own_largest, &own_sum);
    double kept = 1;
    if (own_largest > largest) {
      kept = ops.exp(largest - own_largest);
      largest = own_largest;
      size_t at = 0;
      while (at < block.count && block.z[at] != largest) ++at;
      top = block.row + at;
    }
    sum = sum * kept + double{own_sum} * double{ops.exp(own_largest - largest)};
    block.ReadTarget(target, target_logit);
    return kept;
  }
};

struct Comparison {
  Softmax source;
  Softmax file;
  double difference = 0;

  template <typename Ops>
  void Fold(const Ops& ops, const LogitBlock& of_source, const LogitBlock& of_file, float target) {
    file.Fold(ops, of_file, target);
    double sum = difference * source.Fold(ops, of_source, target);
    float shares[kLogitBlock];
    ops.exp_block(of_source.z, of_source.count, source.largest, shares);
    for (size_t i = 0; i < of_source.count; ++i) {
      sum += double{shares[i]} * double{of_source.z[i] - of_file.z[i]};
    }
    difference = sum;
  }

  // Writes kCompareNumbers.
  void Finish(float* into) const {
    const double shift = double{file.largest} - double{source.largest};
    into[0] = static_cast<float>(file.sum / source.sum);
    into[1] = static_cast<float>(difference / source.sum + shift);
    into[2] = static_cast<float>(double{source.target_logit} - double{file.target_logit} + shift);
    into[3] = source.top == file.top ? 1.0f : 0.0f;
  }
};

}  // namespace quantd

#endif
