// Linear attention: the convolution and recurrence along a chunk, DET-1.md §13.
//
// Lanes are columns in both operations, and no column sees another.
#include "forward/forward-lanes.h"
#include "forward/ops.h"

namespace quantd::QUANTD_ISA {
namespace {

// Vectors of columns whose state goes through a chunk together: it stays in the L1 cache, and their
// chains hide each other's latency.
constexpr int kTileVectors = 4;
constexpr size_t kLineFloats = 16;

// One position: `state` is (width, kVectors), and its values become its outputs.
template <int W, int kVectors>
QUANTD_LANE void StepTile(const DeltaHead& head, size_t position, Float<W>* state, float* values) {
  using F = Float<W>;
  const size_t width = head.width;
  const float* const query = head.queries + position * head.key_stride;
  const float* const key = head.keys + position * head.key_stride;
  const size_t at = position * head.gate_stride;
  const F kept = F::Set(Exp(Float<1>{head.rate} * Softplus(Float<1>{head.decays[at]})).v);
  const F strength = F::Set(Sigmoid(Float<1>{head.strengths[at]}).v);
  F sums[kVectors];
  F news[kVectors];
  for (int v = 0; v < kVectors; ++v) sums[v] = F::Set(0.0f);
  for (size_t i = 0; i < width; ++i) {
    const F k = F::Set(key[i]);
    for (int v = 0; v < kVectors; ++v) sums[v] = Fma(state[i * kVectors + v], k, sums[v]);
  }
  for (int v = 0; v < kVectors; ++v) {
    news[v] = strength * Fma(Negate(kept), sums[v], F::Load(values + v * W));
    sums[v] = F::Set(0.0f);
  }
  for (size_t i = 0; i < width; ++i) {
    const F k = F::Set(key[i]);
    const F q = F::Set(query[i]);
    for (int v = 0; v < kVectors; ++v) {
      const F next = Fma(k, news[v], kept * state[i * kVectors + v]);
      state[i * kVectors + v] = next;
      sums[v] = Fma(next, q, sums[v]);
    }
  }
  for (int v = 0; v < kVectors; ++v) sums[v].Store(values + v * W);
}

// As many whole tiles as there are from `column` on; returns the column after them.
template <int W, int kVectors>
size_t RunTiles(const DeltaHead& head, size_t column) {
  Float<W> state[kDeltaWidthMax * kVectors];
  for (; column + W * kVectors <= head.width; column += W * kVectors) {
    for (size_t i = 0; i < head.width * kVectors; ++i) state[i] = Float<W>::Set(0.0f);
    for (size_t p = 0; p < head.positions; ++p) {
      // Positions are pages apart, where hardware prefetchers do not follow.
      const size_t next = p + 1 < head.positions ? p + 1 : p;
      for (size_t i = 0; i < head.width; i += kLineFloats) {
        __builtin_prefetch(head.keys + next * head.key_stride + i);
        __builtin_prefetch(head.queries + next * head.key_stride + i);
      }
      __builtin_prefetch(head.values + next * head.value_stride + column);
      StepTile<W, kVectors>(head, p, state, head.values + p * head.value_stride + column);
    }
  }
  return column;
}

}  // namespace

void Convolve(const float* weights, size_t taps, size_t positions, size_t columns, float* rows,
              size_t stride) {
  float by_tap[kTapsMax][kConvolvedColumns];
  for (size_t c = 0; c < columns; ++c) {
    for (size_t j = 0; j < taps; ++j) by_tap[j][c] = weights[c * taps + j];
  }
  // From the last position, so that none is overwritten before all have read it.
  for (size_t end = positions; end > 0; --end) {
    ForColumns(columns, [&]<int W>(Width<W>, size_t c) {
      using F = Float<W>;
      F sum = F::Set(0.0f);
      for (size_t j = end < taps ? taps - end : 0; j < taps; ++j) {
        sum = Fma(F::Load(by_tap[j] + c), F::Load(rows + (end + j - taps) * stride + c), sum);
      }
      Silu(sum).Store(rows + (end - 1) * stride + c);
    });
  }
}

void Delta(const DeltaHead& head) {
  const size_t tiled = RunTiles<kWidth, kTileVectors>(head, 0);
  RunTiles<1, 1>(head, RunTiles<kWidth, 1>(head, tiled));
}

}  // namespace quantd::QUANTD_ISA
