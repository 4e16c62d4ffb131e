// IQ2 and IQ3: the codebook points of a panel at all the scales that its fit tries.
//
//   Panel, span ──▶ ScaleTrials ──▶ Advance ──▶ the codes at each scale
//
// Consecutive scales mostly round a group to the same code, and the same neighbour is mostly the
// nearest at all of them. So the unit of the search is a range of scales with one code.
#ifndef QUANTD_MATH_QUANTIZE_IQ_SCALE_TRIALS_H_
#define QUANTD_MATH_QUANTIZE_IQ_SCALE_TRIALS_H_

#include "math/quantize/iq/codebook-search.h"

namespace quantd {
namespace {

// Set in a code to which rounding alone did not lead.
[[maybe_unused]] constexpr int32_t kOffGrid = 1 << 16;

template <int W>
QUANTD_LANE Mask<W> IsOffGrid(Int<W> code) {
  return code > Int<W>::Set(kOffGrid - 1);
}

template <class Type, class Panel>
class ScaleTrials {
  static constexpr int W = kWidth;
  static constexpr int kGroups = Panel::kGroups;
  static constexpr int kPerGroup = Panel::kPerGroup;
  using F = Float<W>;
  using I = Int<W>;

 public:
  static constexpr int kScales = 2 * Type::kSteps + 1;

  // The inverse scales are the type's numerators divided by `span`.
  inline ScaleTrials(const Codebook& book, Panel& panel, F span, Mask<W> active)
      : book_(book), panel_(panel) {
    span.Store(spans_);
    I starts[kGroups];
    Round(span, starts);
    for (int g = 0; g < kGroups; ++g) {
      Margin(g).Store(margins_[g]);
      ListRanges(g, Select(active, starts[g], I::Set(0)));
    }
    Search();
  }

  // From the codes at scale t - 1 to those at t.
  QUANTD_LANE void Advance(int t, I* codes) const {
    for (int g = 0; g < kGroups; ++g) {
      const I found = I::Load(found_[t][g]);
      codes[g] = Select(found > I::Set(kAsBefore), found, codes[g]);
    }
  }

 private:
  static constexpr int32_t kAsBefore = -1;
  static constexpr uint32_t kLengths = 8;

  // Scales at which a group rounds to one code.
  struct Range {
    uint8_t lane, group, first, last;
    uint32_t code;
  };

  struct Contest {
    Range range;
    Contenders<Type::kLevelBits> contenders;
  };

  QUANTD_LANE static F InverseAt(I t, F span) {
    return (F::Set(Type::kSpan) + ToFloat(t - I::Set(Type::kSteps)) * F::Set(Type::kStep)) / span;
  }

  // Bit t of `starts`: a range starts at scale t.
  QUANTD_LANE void Round(F span, I* starts) {
    F inverses[kScales];
    for (int t = 0; t < kScales; ++t) {
      inverses[t] = InverseAt(I::Set(t), span);
      (F::Set(1.0f) / inverses[t]).Store(scales_[t]);
    }
    for (int g = 0; g < kGroups; ++g) {
      I before = I::Set(kAsBefore);
      I same = I::Set(0);
      for (int t = 0; t < kScales; ++t) {
        const I code = panel_.Round(g, inverses[t]);
        const I is_same = Select(code == before, I::Set(kAsBefore), I::Set(0));
        (code | is_same).Store(found_[t][g]);
        same = same | (is_same & I::Set(1 << t));
        before = code;
      }
      starts[g] = same ^ I::Set(static_cast<int32_t>((1u << kScales) - 1));
    }
  }

  // For FindContenders; docs/internals/codebooks.md derives it. Infinite if a distance may be.
  QUANTD_LANE F Margin(int g) const {
    const F top = F::Load(scales_[0]) * F::Set(Type::kValues.value[Type::kLevelMax]);
    F reach = F::Set(0.0f);
    for (int i = kPerGroup * g; i < kPerGroup * (g + 1); ++i) {
      const F most = top + Magnitude(panel_.x[i]);
      reach = reach + Sqrt(panel_.weights[i]) * most * most;
    }
    return reach * F::Set(4.0f) * F::Set(0x1p-18f) + F::Set(1e-30f);
  }

  // Sorted by the batches of their lists, so that the processor predicts the loops of the search.
  QUANTD_LANE void ListRanges(int g, I starts) {
    alignas(64) int32_t lanes[W];
    starts.Store(lanes);
    for (int l = 0; l < W; ++l) {
      for (uint32_t bits = static_cast<uint32_t>(lanes[l]); bits != 0;) {
        const int first = __builtin_ctz(bits);
        bits &= bits - 1;
        const int last = __builtin_ctz(bits | 1u << kScales) - 1;
        const uint32_t code = static_cast<uint32_t>(found_[first][g][l]);
        const uint32_t batches = (book_.NeighboursOf(code).count + W - 1) / W;
        const uint32_t length = batches < kLengths ? batches : kLengths - 1;
        ranges_[length][counts_[length]++] = {static_cast<uint8_t>(l), static_cast<uint8_t>(g),
                                              static_cast<uint8_t>(first),
                                              static_cast<uint8_t>(last), code};
      }
    }
  }

  // Ranges with several contenders are put aside, without a branch that would depend on the data.
  QUANTD_LANE void Search() {
    constexpr int kMostContests = 32;
    Contest contests[kMostContests];
    int count = 0;
    // Ranges without a batch have a code that is in the codebook.
    for (uint32_t length = 1; length < kLengths; ++length) {
      for (uint32_t n = 0; n < counts_[length]; ++n) {
        Contest& contest = contests[count];
        contest.range = ranges_[length][n];
        const auto [l, g, first, last, code] = ranges_[length][n];
        FindContenders(book_.NeighboursOf(code), panel_.lane_x[l] + kPerGroup * g,
                       panel_.lane_roots[l] + kPerGroup * g, scales_[first][l], scales_[last][l],
                       margins_[g][l], Type::kValues, contest.contenders);
        found_[first][g][l] = contest.contenders.favourite | kOffGrid;
        count += (contest.contenders.count > 1) | !(margins_[g][l] < FLT_MAX);
        if (count < kMostContests) continue;
        Decide(contests, count);
        count = 0;
      }
    }
    Decide(contests, count);
  }

  __attribute__((noinline)) void Decide(const Contest* contests, int count) {
    for (int n = 0; n < count; ++n) {
      const auto [l, g, first, last, code] = contests[n].range;
      for (int t = first; t <= last; t += W) {
        const I at = Min(I::Set(t) + FirstPlaces<W>(), I::Set(last));
        const I codes = NearestAtScales(
            book_.NeighboursOf(code), contests[n].contenders, panel_.lane_x[l] + kPerGroup * g,
            panel_.lane_roots[l] + kPerGroup * g, F::Set(1.0f) / InverseAt(at, F::Set(spans_[l])),
            Type::kValues);
        panel_.failed |= uint32_t{Any(I::Set(0) > codes)} << l;
        alignas(64) int32_t nearest[W];
        alignas(64) int32_t scales[W];
        (codes | I::Set(kOffGrid)).Store(nearest);
        at.Store(scales);
        for (int i = 0; i < W; ++i) found_[scales[i]][g][l] = nearest[i];
      }
    }
  }

  const Codebook& book_;
  Panel& panel_;
  alignas(64) float spans_[W];
  alignas(64) float scales_[kScales][W];
  alignas(64) float margins_[kGroups][W];
  alignas(64) int32_t found_[kScales][kGroups][W];
  Range ranges_[kLengths][kScales * kGroups * W];
  uint32_t counts_[kLengths] = {};
};

}  // namespace
}  // namespace quantd

#endif
