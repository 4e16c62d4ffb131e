// Coordinate descent for refining: the steps in one run of columns, each of which lowers e G eᵀ of
// its row.
//
//   Parts, slopes g = e G ──▶ for each sub-block: its scales, then its codes
//
// A lane is a row. Lanes never interact, so that their number changes no bit.
// docs/internals/refine.md defines the steps.
#include <initializer_list>

#include "math/quantize/quantizers.h"
#include "math/refine/refit.h"
#include "math/refine/refining.h"

namespace quantd::QUANTD_ISA {
namespace {

constexpr int W = kWidth;
using I = Int<W>;
constexpr int kRun = kBlockElementsMax;
// Sums that stay in registers.
constexpr int kTile = W == 16 || W == 1 ? 16 : 8;
// A graphics card reads this many entries of the Gram matrix with one instruction.
constexpr int kEntries = W == 1 ? 4 : 1;

// sums[c] += u[k] · G[c][k], k ascending.
void AddProduct(const float* gram, const F* u, int count, int columns, F* sums) {
  gram = static_cast<const float*>(__builtin_assume_aligned(gram, kEntries * sizeof(float)));
  for (int first = 0; first < columns; first += kTile, gram += kTile * kRefinedStride) {
    F tile[kTile];
#pragma GCC unroll 16
    for (int c = 0; c < kTile; ++c) tile[c] = sums[first + c];
#pragma GCC unroll 4
    for (int k = 0; k < count; k += kEntries) {
#pragma GCC unroll 16
      for (int c = 0; c < kTile; ++c) {
#pragma GCC unroll 4
        for (int i = 0; i < kEntries; ++i) {
          tile[c] = Fma(u[k + i], F::Set((gram + c * kRefinedStride + k)[i]), tile[c]);
        }
      }
    }
#pragma GCC unroll 16
    for (int c = 0; c < kTile; ++c) sums[first + c] = tile[c];
  }
}

// Neighbouring columns, while steps are taken in them.
struct Stretch {
  int count;
  const float* gram;  // Of its first column with itself.
  const float* inverses;  // The reciprocals of the Gram matrix's diagonal.
  F* slopes;
  F* errors;

  F Gram(int j, int k) const { return F::Set(gram[j * kRefinedStride + k]); }
  // The error of column j grows by so much. Only the columns from `next` on still need their slopes.
  void Add(int j, F error, int next) const {
    errors[j] = errors[j] + error;
    for (int k = next; k < count; ++k) slopes[k] = Fma(error, Gram(j, k), slopes[k]);
  }
};

class RunDescent {
 public:
  explicit RunDescent(const DescentRequest& request)
      : request_(request), columns_(static_cast<int>(request.columns)), p_(request.format) {
    for (int c = 0; c < columns_; ++c) {
      const float diagonal = request.gram[c * kRefinedStride + c];
      // A column without any weight takes no step.
      inverses_[c] = diagonal > 0x1p-60f ? 1.0f / diagonal : 0.0f;
    }
  }

  // Takes the rows from `first` on. Lanes without a row repeat the last one.
  void Run(size_t first) {
    const int rows = request_.rows - first < W ? static_cast<int>(request_.rows - first) : W;
    const float* values[W];
    uint8_t* blocks[W];
    for (int l = 0; l < W; ++l) {
      const size_t row = first + static_cast<size_t>(l < rows ? l : rows - 1);
      values[l] = request_.values + row * request_.value_stride;
      blocks[l] = request_.blocks + row * request_.row_bytes;
    }
    LoadElements<W>(values, 0, columns_, values_);
    int32_t* const kept = request_.kept + first * kKeptWords;
    if (request_.pass == 0) {
      ReadBlocks(blocks);
    } else {
      Restore(kept);
    }
    float* const strip = request_.strip + first;
    for (int c = 0; c < columns_; ++c) slopes_[c] = F::Load(strip + c * kStripRows);
    const int sub = p_.ranges.sub_block;
    const bool is_forward = request_.pass % 2 == 0;
    for (int done = 0; done < columns_; done += sub) {
      const int at = is_forward ? done : columns_ - sub - done;
      FindSlopes(at, is_forward ? 0 : at + sub, done);
      StepSubBlock(at);
    }
    for (int c = 0; c < columns_; ++c) errors_[c].Store(strip + c * kStripRows);
    if (request_.is_last_pass) return WriteBlocks(blocks, rows);
    Keep(kept);
  }

 private:
  void ReadBlocks(uint8_t* const* blocks) {
    for (int l = 0; l < W; ++l) p_.Read(blocks[l], columns_, l, rows_.of[l]);
    rows_.Load(columns_, p_.level);
    for (int c = 0; c < columns_; ++c) ahead_[c] = Zero();
  }

  void WriteBlocks(uint8_t* const* blocks, int rows) {
    rows_.Store(p_.level, columns_);
    for (int l = 0; l < rows; ++l) p_.Write(blocks[l], columns_, l, rows_.of[l]);
  }

  // A column's word has two bfloat16 numbers: its slope from the columns ahead, and its level, which is exact.
  void Keep(int32_t* kept) const {
    for (int c = 0; c < columns_; ++c) {
      const I slope = (Bits(WithoutPayload(ahead_[c])) + I::Set(0x8000)) & I::Set(-0x10000);
      (slope | ShiftRight<16>(Bits(p_.level[c]))).Store(kept + c * W);
    }
    memcpy(kept + kRun * W, &p_.scales, sizeof p_.scales);
  }

  void Restore(const int32_t* kept) {
    for (int c = 0; c < columns_; ++c) {
      const I word = I::Load(kept + c * W);
      ahead_[c] = FromBits(word & I::Set(-0x10000));
      p_.level[c] = FromBits(ShiftLeft<16>(word));
    }
    memcpy(&p_.scales, kept + kRun * W, sizeof p_.scales);
  }

  // Completes the slopes of the sub-block at `at`. This pass has left `done` columns behind, from `behind` on.
  void FindSlopes(int at, int behind, int done) {
    const int count = p_.ranges.sub_block;
    const float* const gram = request_.gram + at * kRefinedStride;
    AddProduct(gram + behind, errors_ + behind, done, count, slopes_ + at);
    const Fit fit = FitAt(at);
    for (int j = at; j < at + count; ++j) {
      errors_[j] = values_[j] - Fma(fit.Factor(), p_.level[j], fit.Offset());
      // The columns that are behind now will be ahead in the next pass.
      const F from_ahead = ahead_[j];
      ahead_[j] = slopes_[j];
      slopes_[j] = slopes_[j] + from_ahead;
    }
    for (int j = at; j < at + count && request_.pulls != nullptr; ++j) {
      slopes_[j] = Fma(F::Set(request_.pulls[j]), values_[j], slopes_[j]);
    }
    AddProduct(gram + at, errors_ + at, count, count, slopes_ + at);
  }

  Fit FitAt(int at) const {
    const int block = at / p_.block;
    const int sub = at / p_.ranges.sub_block;
    return {p_.scales.d[block], p_.scales.scale[sub], p_.scales.m[block], p_.scales.minimum[sub]};
  }

  void StepSubBlock(int at) {
    const Ranges& r = p_.ranges;
    const int count = r.sub_block;
    const float* const gram = request_.gram + at * kRefinedStride + at;
    const Stretch stretch = {count, gram, inverses_ + at, slopes_ + at, errors_ + at};
    F& scale = p_.scales.scale[at / count];
    const bool is_grid = r.levels == Levels::kGrid;
    // A refit in the passes between these would gain little.
    if (!is_grid && (request_.pass == 0 || request_.is_last_pass)) RefitSubBlock(stretch, at);
    if (p_.block == count) {
      StepBlock(stretch, at);
    } else if (is_grid) {
      for (int j = 0; j < count; ++j) u_[j] = p_.scales.d[0] * p_.level[at + j];
      Step(stretch, scale, [&](F to) { return NearestStep(to, r.scale_low, r.scale_high); });
    }
    const F factor = p_.scales.d[at / p_.block] * scale;
    if (is_grid && IsIq2(p_.format)) {
      for (int j = 0; j < count; j += 8) StepPoint<8>(stretch, j, factor, p_.level + at + j);
    } else if (is_grid) {
      for (int j = 0; j < count; j += 4) StepPoint<4>(stretch, j, factor, p_.level + at + j);
    } else if (r.levels == Levels::kCurve) {
      StepCodes<Levels::kCurve>(stretch, factor, p_.level + at);
    } else {
      StepCodes<Levels::kEven>(stretch, factor, p_.level + at);
    }
  }

  // Quantizes the weights that the slopes ask for, and keeps the result if it lowers the error.
  void RefitSubBlock(const Stretch& s, int at) {
    F& d = p_.scales.d[at / p_.block];
    F& m = p_.scales.m[at / p_.block];
    F& scale = p_.scales.scale[at / s.count];
    F& minimum = p_.scales.minimum[at / s.count];
    F* const levels = p_.level + at;
    const Fit from = FitAt(at);
    F current[kSubBlockMax];
    F wanted[kSubBlockMax];
    F importance[kSubBlockMax];
    FindFreeSteps(s, wanted);
    for (int j = 0; j < s.count; ++j) {
      current[j] = Fma(from.Factor(), levels[j], from.Offset());
      wanted[j] = current[j] + wanted[j];
      importance[j] = s.Gram(j, j);
    }
    const Reach reach = request_.pass == 0 ? kFirstReach : kLastReach;
    F found[kSubBlockMax];
    const Fit to = p_.ranges.levels == Levels::kCurve
                       ? Refit<Levels::kCurve>(p_, wanted, importance).Search(from, reach, found)
                       : Refit<Levels::kEven>(p_, wanted, importance).Search(from, reach, found);
    for (int j = 0; j < s.count; ++j) {
      u_[j] = Fma(to.Factor(), found[j], to.Offset()) - current[j];
      y_[j] = Zero();
    }
    AddProduct(s.gram, u_, s.count, s.count, y_);
    F gain = Zero();
    for (int j = 0; j < s.count; ++j) gain = Fma(u_[j], s.slopes[j] + s.slopes[j] - y_[j], gain);
    const Mask<W> gains = gain > Zero();
    d = Select(gains, to.d, d);
    m = Select(gains, to.m, m);
    scale = Select(gains, to.scale, scale);
    minimum = Select(gains, to.minimum, minimum);
    for (int j = 0; j < s.count; ++j) {
      levels[j] = Select(gains, found[j], levels[j]);
      s.slopes[j] = s.slopes[j] - Select(gains, y_[j], Zero());
      s.errors[j] = s.errors[j] - Select(gains, u_[j], Zero());
    }
  }

  // The steps that the weights would take if they could have any value: one sweep of Gauss-Seidel.
  static void FindFreeSteps(const Stretch& s, F* steps) {
    for (int first = 0; first < s.count; first += kTile) {
      F taken[kTile] = {};
      AddProduct(s.gram + first * kRefinedStride, steps, first, kTile, taken);
#pragma GCC unroll 16
      for (int i = 0; i < kTile; ++i) {
        const int j = first + i;
        steps[j] = (s.slopes[j] - taken[i]) * F::Set(s.inverses[j]);
#pragma GCC unroll 16
        for (int k = i + 1; k < kTile; ++k) taken[k] = Fma(steps[j], s.Gram(j, first + k), taken[k]);
      }
    }
  }

  // Of the block that starts at `at`.
  void StepBlock(const Stretch& block, int at) {
    const int sub = p_.ranges.sub_block;
    for (int j = 0; j < block.count; ++j) u_[j] = p_.scales.scale[(at + j) / sub] * p_.level[at + j];
    Step(block, p_.scales.d[at / p_.block], NearestHalf);
    if (!p_.has_m) return;
    for (int j = 0; j < block.count; ++j) u_[j] = p_.scales.minimum[(at + j) / sub];
    Step(block, p_.scales.m[at / p_.block], NearestHalf);
  }

  // Of a number that the weights grow with by u_.
  template <typename Nearest>
  void Step(const Stretch& s, F& value, const Nearest& nearest) {
    for (int j = 0; j < s.count; ++j) y_[j] = Zero();
    AddProduct(s.gram, u_, s.count, s.count, y_);
    F slope = Zero();
    F curve = Zero();
    for (int j = 0; j < s.count; ++j) {
      slope = Fma(u_[j], s.slopes[j], slope);
      curve = Fma(u_[j], y_[j], curve);
    }
    const F to = nearest(value + slope / curve);
    const F step = to - value;
    const Mask<W> gains = (curve > Zero()) & (step * (slope + slope - step * curve) > Zero());
    value = Select(gains, to, value);
    const F taken = Select(gains, step, Zero());
    for (int j = 0; j < s.count; ++j) {
      s.slopes[j] = s.slopes[j] - taken * y_[j];
      s.errors[j] = s.errors[j] - taken * u_[j];
    }
  }

  // Moves each level to the one that is nearest to its optimum, which never raises the error.
  template <Levels kLevels>
  void StepCodes(const Stretch& s, F factor, F* levels) const {
    const LevelRounder<kLevels> rounder(p_.ranges);
    const F inverse = Select(factor == Zero(), Zero(), F::Set(1.0f) / factor);
    F added[kSubBlockMax];
    for (int first = 0; first < s.count; first += kTile) {
      F slopes[kTile];
#pragma GCC unroll 16
      for (int i = 0; i < kTile; ++i) slopes[i] = s.slopes[first + i];
      AddProduct(s.gram + first * kRefinedStride, added, first, kTile, slopes);
#pragma GCC unroll 16
      for (int i = 0; i < kTile; ++i) {
        const int j = first + i;
        const F to = rounder.Nearest(Fma(slopes[i], inverse * F::Set(s.inverses[j]), levels[j]));
        added[j] = factor * (levels[j] - to);
        levels[j] = to;
        s.errors[j] = s.errors[j] + added[j];
#pragma GCC unroll 16
        for (int k = i + 1; k < kTile; ++k) slopes[k] = Fma(added[j], s.Gram(j, first + k), slopes[k]);
      }
    }
  }

  // The N columns from j on, which are one point of a grid.
  template <int N>
  void StepPoint(const Stretch& s, int j, F factor, F* levels) const {
    constexpr int kBits = N == 4 ? 3 : 2;
    constexpr int kTop = N == 4 ? 7 : 2;
    F wanted[N];
    for (int i = 0; i < N; ++i) {
      wanted[i] = levels[i] + s.slopes[j + i] / (factor * s.Gram(j + i, j + i));
    }
    if (p_.grid.has_parity) KeepParity<N>(s, j, levels, wanted);
    I code = I::Set(0);
    for (int i = N - 1; i >= 0; --i) {
      const F steps = Magnitude(wanted[i]) * F::Set(N == 4 ? 0.25f : 0.24f);
      code = ShiftLeft<kBits>(code) | Truncate(Min(steps, F::Set(float{kTop})));
    }
    alignas(64) int32_t near[kNeighbourBatch][W];
    ListNear(code, near);
    const F largest = F::Set(p_.grid.largest);
    F best[N];
    for (int i = 0; i < N; ++i) best[i] = levels[i];
    F most = Zero();
    for (const auto& codes : near) {
      F to[N];
      F step[N];
      F gain = Zero();
      code = I::Load(codes);
      for (int i = 0; i < N; ++i, code = ShiftRight<kBits>(code)) {
        const I bits = code & I::Set((1 << kBits) - 1);
        const F lower = ToFloat(bits) * F::Set(N == 4 ? 4.0f : 4.25f) + F::Set(2.0f);
        const F size = Select(bits == I::Set(kTop), largest, lower);
        to[i] = Select(wanted[i] < Zero(), Zero() - size, size);
        step[i] = factor * (to[i] - levels[i]);
        F slope = s.slopes[j + i];
        for (int k = 0; k < i; ++k) slope = Fma(Negate(step[k]), s.Gram(j + k, j + i), slope);
        gain = gain + step[i] * (slope + slope - step[i] * s.Gram(j + i, j + i));
      }
      const Mask<W> gains = gain > most;
      most = Select(gains, gain, most);
      for (int i = 0; i < N; ++i) best[i] = Select(gains, to[i], best[i]);
    }
    for (int i = 0; i < N; ++i) {
      s.Add(j + i, factor * (levels[i] - best[i]), j + N);
      levels[i] = best[i];
    }
  }

  // Where an odd number of signs would flip, the cheapest column goes to its other side.
  template <int N>
  static void KeepParity(const Stretch& s, int j, const F* levels, F* wanted) {
    Mask<W> is_odd = Zero() < Zero();
    F least = F::Set(__builtin_inff());
    I cheapest = I::Set(0);
    for (int i = 0; i < N; ++i) {
      for (const Mask<W> minus : {wanted[i] < Zero(), levels[i] < Zero()}) {
        is_odd = (is_odd | minus) & ~(is_odd & minus);
      }
      const F cost = Magnitude(wanted[i]) * s.Gram(j + i, j + i);
      cheapest = Select(cost < least, I::Set(i), cheapest);
      least = Min(cost, least);
    }
    for (int i = 0; i < N; ++i) {
      const F other = Select(wanted[i] < Zero(), F::Set(1.0f), F::Set(-1.0f));
      wanted[i] = Select(is_odd & (cheapest == I::Set(i)), other, wanted[i]);
    }
  }

  // The code itself if the grid has it, else its nearest points there.
  void ListNear(I code, int32_t (&near)[kNeighbourBatch][W]) const {
    for (auto& codes : near) code.Store(codes);
    for (int l = 0; l < W; ++l) {
      const Neighbours list = p_.grid.book->NeighboursOf(static_cast<uint32_t>(near[0][l]));
      if (list.count == 0) continue;
      for (uint32_t n = 0; n < kNeighbourBatch; ++n) near[n][l] = list.codes[n];
    }
  }

  const DescentRequest request_;
  const int columns_;
  Parts<W> p_;
  Rows<W> rows_;
  F slopes_[kRun];
  F values_[kRun];
  F errors_[kRun];
  F ahead_[kRun];  // The slopes from the columns ahead.
  float inverses_[kRun];  // The reciprocals of the Gram matrix's diagonal.
  F u_[kSubBlockMax];
  F y_[kSubBlockMax];
};

}  // namespace

void Descend(const DescentRequest& request) {
  RunDescent descent(request);
  for (size_t first = 0; first < request.rows; first += W) descent.Run(first);
}

void ScaleGramRow(const uint8_t* __restrict from, float factor, const float* __restrict factors,
                  size_t count, float* __restrict into) {
  for (size_t c = 0; c < count; ++c) into[c] = ScaleGramEntry(LoadU16(from + 2 * c), factor, factors[c]);
}

}  // namespace quantd::QUANTD_ISA
