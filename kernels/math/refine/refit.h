// Searches the scale and minimum of a sub-block, with the nearest levels for each candidate.
//
// A step of the descent keeps the levels, so it only finds the local optimum. docs/internals/refine.md
// defines the search. Part of coordinate-descent.cpp, split out for length.
#ifndef QUANTD_MATH_REFINE_REFIT_H_
#define QUANTD_MATH_REFINE_REFIT_H_

#include "math/refine/near-on-curve.h"
#include "math/refine/refine-lanes.h"

namespace quantd {
namespace {

using F = Float<kWidth>;
constexpr int kSubBlockMax = 32;

QUANTD_LANE F Zero() { return F::Set(0.0f); }

QUANTD_LANE F NearestWhole(F value) { return (value + F::Set(12582912.0f)) - F::Set(12582912.0f); }

// This equals NearestWhole, but for the sign of zero. It is one instruction on most processors.
QUANTD_LANE F Round(F value) {
#if QUANTD_WIDTH(QUANTD_ISA) == 16
  return {_mm512_roundscale_ps(value.v, _MM_FROUND_TO_NEAREST_INT | _MM_FROUND_NO_EXC)};
#elif QUANTD_WIDTH(QUANTD_ISA) == 8
  return {_mm256_round_ps(value.v, _MM_FROUND_TO_NEAREST_INT | _MM_FROUND_NO_EXC)};
#elif QUANTD_WIDTH(QUANTD_ISA) == 4
  return {vrndnq_f32(value.v)};
#else
  return NearestWhole(value);
#endif
}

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

// The number of candidates on either side of the current scale, by the kind of levels.
struct Reach {
  int even;
  int curve;
  int affine;
};
constexpr Reach kFirstReach = {6, 5, 4};
// A second search starts closer to its result.
constexpr Reach kLastReach = {6, 2, 2};

// Rounds to the levels of a format that has no grid.
template <Levels kLevels>
struct LevelRounder {
  explicit LevelRounder(const Ranges& ranges)
      : low(F::Set(kLevels == Levels::kCurve ? kNonlinear[0] : ranges.level_low)),
        high(F::Set(kLevels == Levels::kCurve ? kNonlinear[15] : ranges.level_high)) {}

  QUANTD_LANE F Nearest(F value) const {
    return kLevels == Levels::kCurve ? NearestLevel<kWidth>(Within(value)) : NearestWhole(Within(value));
  }
  // This is good enough to compare candidates.
  QUANTD_LANE F Near(F value) const {
    return kLevels == Levels::kCurve ? NearOnCurve(Within(value)) : Round(Within(value));
  }
  // NaN becomes the lowest level.
  QUANTD_LANE F Within(F value) const { return Min(Max(value, low), high); }

  const F low;
  const F high;
};

template <Levels kLevels>
class Refit {
 public:
  // The error of wanted[j] counts importance[j] times.
  Refit(const Parts<kWidth>& parts, const F* wanted, const F* importance)
      : ranges_(parts.ranges),
        has_m_(parts.has_m),
        is_whole_block_(parts.block == ranges_.sub_block),
        rounder_(ranges_),
        wanted_(wanted),
        importance_(importance) {}

  // Returns the first of the best fits near `from`, and stores its levels.
  Fit Search(const Fit& from, Reach reach, F* levels) {
    best_ = from;
    least_ = F::Set(__builtin_inff());
    const int count = kLevels == Levels::kCurve ? 16 : ranges_.level_high - ranges_.level_low + 1;
    const F step = Magnitude(from.Factor()) * F::Set(2 * kSpacing / static_cast<float>(count));
    const F spacing = is_whole_block_ ? step : Max(step, Magnitude(from.d));
    const auto move = [&](F factor, int i) { return factor + spacing * F::Set(static_cast<float>(i)); };
    if (has_m_) {
      for (int i = -reach.affine; i <= reach.affine; ++i) {
        // Neither the lowest nor the highest level moves by more than reach.affine candidates.
        const int minima = Clamp(reach.affine - (i < 0 ? -i : i), 0, kMinimumReach);
        TryMinima(from, WithFactor(from, move(from.Factor(), i)), minima);
      }
    } else if (kLevels == Levels::kCurve) {
      // The curve is not symmetric, so each sign rounds differently.
      for (int i = -reach.curve; i <= reach.curve; ++i) {
        Try(WithFactor(from, move(from.Factor(), i)));
        Try(WithFactor(from, Zero() - move(from.Factor(), i)));
      }
    } else {
      // The sign decides only which side has one more level, so one pair of candidates settles it.
      Try(from);
      Try(WithFactor(from, Zero() - from.Factor()));
      const F factor = best_.Factor();
      for (int i = -reach.even; i <= reach.even; ++i) {
        if (i != 0) Try(WithFactor(from, move(factor, i)));
      }
    }
    const F inverse = F::Set(1.0f) / best_.Factor();
    for (int j = 0; j < ranges_.sub_block; ++j) {
      levels[j] = rounder_.Nearest((wanted_[j] - best_.Offset()) * inverse);
    }
    return best_;
  }

 private:
  // The most candidates on either side of a minimum.
  static constexpr int kMinimumReach = 2;
  // From one candidate to the next, the outermost levels move by this share of a step.
  static constexpr float kSpacing = 0.1875f;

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
    const F middle = from.Offset() + (from.Factor() - fit.Factor()) * (rounder_.high * F::Set(0.5f));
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
    const F shift = Zero() - fit.Offset() * inverse;
    // Independent sums hide the latency of an addition.
    F sums[4] = {};
    for (int first = 0; first < ranges_.sub_block; first += 4) {
#pragma GCC unroll 4
      for (int i = 0; i < 4; ++i) {
        const F level = Fma(wanted_[first + i], inverse, shift);
        const F error = level - rounder_.Near(level);
        sums[i] = Fma(error * importance_[first + i], error, sums[i]);
      }
    }
    const F cost = ((sums[0] + sums[1]) + (sums[2] + sums[3])) * (fit.Factor() * fit.Factor());
    const Mask<kWidth> is_better = cost < least_;
    least_ = Min(cost, least_);
    if (is_whole_block_) {
      best_.d = Select(is_better, fit.d, best_.d);
      best_.m = Select(is_better, fit.m, best_.m);
    } else {
      best_.scale = Select(is_better, fit.scale, best_.scale);
      best_.minimum = Select(is_better, fit.minimum, best_.minimum);
    }
  }

  const Ranges ranges_;
  const bool has_m_;
  // In such a format d and m are searched, and in the others scale and minimum.
  const bool is_whole_block_;
  const LevelRounder<kLevels> rounder_;
  const F* const wanted_;
  const F* const importance_;
  Fit best_;
  F least_;
};

}  // namespace
}  // namespace quantd

#endif
