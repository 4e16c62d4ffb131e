// Linear attention: the convolution and the recurrences along a chunk, DET-1.md §13.
//
// Lanes are columns in all of them, and no column sees another.
#include "math/forward/forward-lanes.h"
#include "math/forward/ops.h"

namespace quantd::QUANTD_ISA {
namespace {

// Vectors of columns whose state goes through a chunk together: it stays in the L1 cache, and their
// chains hide each other's latency.
constexpr int kTileVectors = 4;
constexpr size_t kLineFloats = 16;

// Row i of the state decays by kept(i) and gets key[i] times `news`; `sums` is what the query reads.
template <int W, int kVectors, typename Kept>
QUANTD_LANE void UpdateTile(const float* key, const float* query, size_t width,
                            const Float<W>* news, Float<W>* state, Float<W>* sums, Kept kept) {
  using F = Float<W>;
  for (int v = 0; v < kVectors; ++v) sums[v] = F::Set(0.0f);
  for (size_t i = 0; i < width; ++i) {
    const F k = F::Set(key[i]);
    const F q = F::Set(query[i]);
    const F decay = F::Set(kept(i));
#pragma GCC unroll 4
    for (int v = 0; v < kVectors; ++v) {
      const F next = Fma(k, news[v], decay * state[i * kVectors + v]);
      state[i * kVectors + v] = next;
      sums[v] = Fma(next, q, sums[v]);
    }
  }
}

// One position: `state` is (width, kVectors), and its values become its outputs.
template <int W, int kVectors>
QUANTD_LANE void StepTile(const DeltaHead& head, size_t position, Float<W>* state, float* values) {
  using F = Float<W>;
  const size_t width = head.width;
  const float* const query = head.queries + position * head.key_stride;
  const float* const key = head.keys + position * head.key_stride;
  const size_t at = position * head.gate_stride;
  const float kept = Exp(Float<1>{head.rate} * Softplus(Float<1>{head.decays[at]})).v;
  const F strength = F::Set(Sigmoid(Float<1>{head.strengths[at]}).v);
  F sums[kVectors];
  F news[kVectors];
  for (int v = 0; v < kVectors; ++v) sums[v] = F::Set(0.0f);
  for (size_t i = 0; i < width; ++i) {
    const F k = F::Set(key[i]);
    for (int v = 0; v < kVectors; ++v) sums[v] = Fma(state[i * kVectors + v], k, sums[v]);
  }
  for (int v = 0; v < kVectors; ++v) {
    news[v] = strength * Fma(F::Set(-kept), sums[v], F::Load(values + v * W));
  }
  UpdateTile<W, kVectors>(key, query, width, news, state, sums, [=](size_t) { return kept; });
  for (int v = 0; v < kVectors; ++v) sums[v].Store(values + v * W);
}

// A head with a decay for each row of its state.
struct ChannelDeltaHead : DeltaHead {};

template <int W, int kVectors>
QUANTD_LANE void StepTile(const ChannelDeltaHead& head, size_t position, Float<W>* state,
                          float* values) {
  using F = Float<W>;
  const size_t width = head.width;
  const float* const query = head.queries + position * head.key_stride;
  const float* const key = head.keys + position * head.key_stride;
  const float* const decays = head.decays + position * head.value_stride;
  float kept[kDeltaWidthMax];
  ForColumns(width, [&]<int V>(Width<V>, size_t i) {
    const Float<V> share = Sigmoid(Float<V>::Set(-head.rate) * Float<V>::Load(decays + i));
    Exp(Float<V>::Set(head.lower_bound) * share).Store(kept + i);
  });
  const F strength = F::Set(Sigmoid(Float<1>{head.strengths[position * head.gate_stride]}).v);
  F sums[kVectors];
  F news[kVectors];
  for (int v = 0; v < kVectors; ++v) sums[v] = F::Set(0.0f);
  for (size_t i = 0; i < width; ++i) {
    const F k = F::Set(key[i]);
    const F decay = F::Set(kept[i]);
    for (int v = 0; v < kVectors; ++v) sums[v] = Fma(decay * state[i * kVectors + v], k, sums[v]);
  }
  for (int v = 0; v < kVectors; ++v) {
    news[v] = strength * (F::Load(values + v * W) - sums[v]);
  }
  UpdateTile<W, kVectors>(key, query, width, news, state, sums, [&](size_t i) { return kept[i]; });
  for (int v = 0; v < kVectors; ++v) sums[v].Store(values + v * W);
}

template <int W, int kVectors>
QUANTD_LANE void StepTile(const ScanHead& head, size_t position, Float<W>* state, float* values) {
  using F = Float<W>;
  const Float<1> step = Softplus(Float<1>{head.steps[position * head.step_stride]});
  const float kept = Exp(Float<1>{head.rate} * step).v;
  F sums[kVectors];
  F news[kVectors];
  for (int v = 0; v < kVectors; ++v) news[v] = F::Set(step.v) * F::Load(values + v * W);
  const size_t at = position * head.key_stride;
  UpdateTile<W, kVectors>(head.keys + at, head.queries + at, head.width, news, state, sums,
                          [=](size_t) { return kept; });
  for (int v = 0; v < kVectors; ++v) {
    Fma(F::Set(head.skip), F::Load(values + v * W), sums[v]).Store(values + v * W);
  }
}

// As many whole tiles as there are in [column, end); returns the column after them.
template <int W, int kVectors, size_t kRowsMax = kDeltaWidthMax, typename Head>
size_t RunTiles(const Head& head, size_t column, size_t end) {
  Float<W> state[kRowsMax * kVectors];
  for (; column + W * kVectors <= end; column += W * kVectors) {
    for (size_t i = 0; i < head.width * kVectors; ++i) state[i] = Float<W>::Set(0.0f);
    for (size_t p = 0; p < head.positions; ++p) {
      // Positions are pages apart, where hardware prefetchers do not follow.
      const size_t next = p + 1 < head.positions ? p + 1 : p;
      for (size_t i = 0; i < head.width; i += kLineFloats) {
        __builtin_prefetch(head.keys + next * head.key_stride + i);
        __builtin_prefetch(head.queries + next * head.key_stride + i);
      }
      for (size_t i = 0; i < W * kVectors; i += kLineFloats) {
        __builtin_prefetch(head.values + next * head.value_stride + column + i);
      }
      StepTile<W, kVectors>(head, p, state, head.values + p * head.value_stride + column);
    }
  }
  return column;
}

template <typename Head>
void RunHead(const Head& head, size_t columns) {
  const size_t tiled = RunTiles<kWidth, kTileVectors>(head, 0, columns);
  RunTiles<1, 1>(head, RunTiles<kWidth, 1>(head, tiled, columns), columns);
}

// Replaces position `end` − 1 of the columns from `c` on; tap(j) has their weights.
template <int W, typename Tap>
QUANTD_LANE void ConvolveColumns(const Convolution& of, size_t end, size_t c, Tap tap) {
  using F = Float<W>;
  F sum = F::Set(0.0f);
  for (size_t j = end < of.taps ? of.taps - end : 0; j < of.taps; ++j) {
    sum = Fma(tap(j), F::Load(of.rows + (end + j - of.taps) * of.stride + c), sum);
  }
  (of.is_linear ? sum : Silu(sum)).Store(of.rows + (end - 1) * of.stride + c);
}

}  // namespace

void Convolve(const Convolution& given) {
  // Vector stores may alias anything, so the fields of a reference would be read again after each.
  const Convolution convolution = given;
  const size_t taps = convolution.taps;
  float by_tap[kTapsMax][kConvolvedColumns];
  for (size_t c = 0; c < convolution.columns; ++c) {
    for (size_t j = 0; j < taps; ++j) by_tap[j][c] = convolution.weights[c * taps + j];
  }
  // From the last position, so that none is overwritten before all have read it.
  for (size_t end = convolution.positions; end > 0; --end) {
    const float* own = convolution.token_taps;
    if (own != nullptr) own += (end - 1) * convolution.token_stride;
    ForColumns(convolution.columns, [&]<int W>(Width<W>, size_t c) {
      ConvolveColumns<W>(convolution, end, c, [&](size_t j) {
        const Float<W> tap = Float<W>::Load(by_tap[j] + c);
        return own == nullptr ? tap : tap + Float<W>::Set(own[taps - 1 - j]);
      });
    });
  }
}

void Delta(const DeltaHead& head) {
  if (head.lower_bound == 0) return RunHead(head, head.width);
  RunHead(ChannelDeltaHead{head}, head.width);
}

void Scan(const ScanHead& head) { RunHead(head, head.columns); }

}  // namespace quantd::QUANTD_ISA
