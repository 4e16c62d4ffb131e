// Searches the scale and minimum of a sub-block, with the nearest levels for each candidate.
//
// A step of the descent keeps the levels, so it only finds the local optimum. docs/internals/refine.md
// defines the search. Part of coordinate-descent.cpp, split out for length.
#ifndef QUANTD_REFINE_REFIT_H_
#define QUANTD_REFINE_REFIT_H_

#include "quantize/iq4-nearest.h"
#include "refine/refine-lanes.h"

namespace quantd {
namespace {

using F = Float<kWidth>;
constexpr int kSubBlockMax = 32;

QUANTD_LANE F Zero() { return F::Set(0.0f); }

QUANTD_LANE F NearestWhole(F value) { return (value + F::Set(12582912.0f)) - F::Set(12582912.0f); }

// The nearest of low, low + 1, … high; `low` for NaN.
QUANTD_LANE F NearestStep(F value, float low, float high) {
  return NearestWhole(Min(Max(value - F::Set(low), Zero()), F::Set(high - low))) + F::Set(low);
}

F NearestHalf(F value) { return FloatOfHalf(HalfBits(value)); }

// The weights of a sub-block are d · scale · level + m · minimum.
struct Fit {
  F d;
  F scale;
  F m;
  F minimum;

  F Factor() const { return d * scale; }
  F Offset() const { return m * minimum; }
};

template <Levels kLevels>
class Refit {
 public:
  // The error of wanted[j] counts importance[j] times.
  Refit(const Parts<kWidth>& parts, const F* wanted, const F* importance)
      : ranges_(parts.ranges),
        has_m_(parts.has_m),
        is_whole_block_(parts.block == ranges_.sub_block),
        low_(F::Set(kLevels == Levels::kCurve ? kNonlinear[0] : ranges_.level_low)),
        high_(F::Set(kLevels == Levels::kCurve ? kNonlinear[15] : ranges_.level_high)),
        wanted_(wanted),
        importance_(importance) {}

  // Returns the first of the best fits near `from`, and stores its levels.
  Fit Search(const Fit& from, F* levels) {
    best_ = from;
    least_ = F::Set(__builtin_inff());
    const int count = kLevels == Levels::kCurve ? 16 : ranges_.level_high - ranges_.level_low + 1;
    const F step = Magnitude(from.Factor()) * F::Set(2 * kSpacing / static_cast<float>(count));
    const F spacing = is_whole_block_ ? step : Max(step, Magnitude(from.d));
    for (int i = -kScaleReach; i <= kScaleReach; ++i) {
      const F factor = from.Factor() + spacing * F::Set(static_cast<float>(i));
      if (has_m_) {
        // Neither the lowest nor the highest level moves by more than kScaleReach candidates.
        const int reach = Clamp(kScaleReach - (i < 0 ? -i : i), 0, kMinimumReach);
        TryMinima(from, WithFactor(from, factor), reach);
      } else {
        // The levels are not symmetric, so the sign matters.
        Try(WithFactor(from, factor));
        Try(WithFactor(from, Zero() - factor));
      }
    }
    const F inverse = F::Set(1.0f) / best_.Factor();
    for (int j = 0; j < ranges_.sub_block; ++j) {
      levels[j] = Nearest((wanted_[j] - best_.Offset()) * inverse);
    }
    return best_;
  }

 private:
  // Candidates on either side of the current value.
  static constexpr int kScaleReach = 4;
  static constexpr int kMinimumReach = 2;
  // From one candidate to the next, the outermost levels move by this share of a step.
  static constexpr float kSpacing = 0.1875f;

  QUANTD_LANE F Nearest(F value) const {
    const F within = Min(Max(value, low_), high_);
    return kLevels == Levels::kCurve ? NearestLevel<kWidth>(within) : NearestWhole(within);
  }

  QUANTD_LANE Fit WithFactor(Fit fit, F factor) const {
    if (is_whole_block_) {
      fit.d = NearestHalf(factor);
    } else {
      fit.scale = NearestStep(factor / fit.d, ranges_.scale_low, ranges_.scale_high);
    }
    return fit;
  }

  // The candidates surround the offset that leaves the middle of the levels where it was.
  void TryMinima(const Fit& from, Fit fit, int reach) {
    const F middle = from.Offset() + (from.Factor() - fit.Factor()) * (high_ * F::Set(0.5f));
    const F step = Magnitude(from.Factor()) * F::Set(kSpacing);
    const F spacing = is_whole_block_ ? step : Max(step, Magnitude(from.m));
    for (int i = -reach; i <= reach; ++i) {
      const F offset = middle + spacing * F::Set(static_cast<float>(i));
      if (is_whole_block_) {
        fit.m = NearestHalf(offset);
      } else {
        fit.minimum = NearestStep(offset / fit.m, ranges_.minimum_low, ranges_.minimum_high);
      }
      Try(fit);
    }
  }

  QUANTD_LANE void Try(const Fit& fit) {
    const F inverse = F::Set(1.0f) / fit.Factor();
    const F offset = fit.Offset();
    // Independent sums hide the latency of an addition.
    F sums[4] = {};
    for (int first = 0; first < ranges_.sub_block; first += 4) {
#pragma GCC unroll 4
      for (int i = 0; i < 4; ++i) {
        const F level = (wanted_[first + i] - offset) * inverse;
        const F error = level - Nearest(level);
        sums[i] = sums[i] + error * error * importance_[first + i];
      }
    }
    const F cost = ((sums[0] + sums[1]) + (sums[2] + sums[3])) * (fit.Factor() * fit.Factor());
    const Mask<kWidth> is_better = cost < least_;
    least_ = Select(is_better, cost, least_);
    best_ = {Select(is_better, fit.d, best_.d), Select(is_better, fit.scale, best_.scale),
             Select(is_better, fit.m, best_.m), Select(is_better, fit.minimum, best_.minimum)};
  }

  const Ranges ranges_;
  const bool has_m_;
  // In such a format d and m are searched, and in the others scale and minimum.
  const bool is_whole_block_;
  const F low_;
  const F high_;
  const F* const wanted_;
  const F* const importance_;
  Fit best_;
  F least_;
};

}  // namespace
}  // namespace quantd

#endif
