// The kernels of backward.h for one instruction set, DET-1.md §19.
#include "cpu/backward/backward.h"
#include "math/forward/forward-lanes.h"
#include "math/forward/ops.h"

namespace quantd::QUANTD_ISA {
namespace {

constexpr int kTileVectors = kWidth == 8 ? 2 : 4;
constexpr size_t kTileColumns = static_cast<size_t>(kTileVectors) * kWidth;
constexpr size_t kPanelDepth = 256;
// Smaller probabilities would make subnormal products, which are slow.
constexpr float kLogitRangeMax = 30;

QUANTD_LANE size_t Smaller(size_t a, size_t b) { return a < b ? a : b; }

// Continues the chains of kRows rows and kTileColumns columns.
template <int kRows>
QUANTD_LANE void AddTile(MatrixView left, const float* panel, size_t depth, float* into,
                         size_t stride) {
  using F = Float<kWidth>;
  F sums[kRows][kTileVectors];
#pragma GCC unroll 8
  for (int r = 0; r < kRows; ++r) {
#pragma GCC unroll 4
    for (int v = 0; v < kTileVectors; ++v) {
      sums[r][v] = F::Load(into + r * stride + v * kWidth);
      __builtin_prefetch(into + (r + kRows) * stride + v * kWidth);
    }
  }
  for (size_t k = 0; k < depth; ++k) {
    F columns[kTileVectors];
#pragma GCC unroll 4
    for (int v = 0; v < kTileVectors; ++v) columns[v] = F::Load(panel + k * kTileColumns + v * kWidth);
#pragma GCC unroll 8
    for (int r = 0; r < kRows; ++r) {
      const F factor = F::Set(left.numbers[r * left.stride + k * left.step]);
#pragma GCC unroll 4
      for (int v = 0; v < kTileVectors; ++v) sums[r][v] = Fma(factor, columns[v], sums[r][v]);
    }
  }
#pragma GCC unroll 8
  for (int r = 0; r < kRows; ++r) {
#pragma GCC unroll 4
    for (int v = 0; v < kTileVectors; ++v) sums[r][v].Store(into + r * stride + v * kWidth);
  }
}

// Copies at most a tile's columns, and fills the tile up with zeros.
QUANTD_LANE void FillTileRow(const float* from, size_t columns, float* into) {
  if (columns == kTileColumns) return static_cast<void>(memcpy(into, from, kTileColumns * sizeof(float)));
  for (size_t c = 0; c < kTileColumns; ++c) into[c] = c < columns ? from[c] : 0.0f;
}

// As many whole tiles as there are from `row` on; returns the row after them.
template <int kRows>
size_t AddTiles(const MatrixProduct& part, const float* panel, size_t row) {
  for (; row + kRows <= part.rows; row += kRows) {
    const MatrixView left = {part.left.numbers + row * part.left.stride, part.left.stride,
                             part.left.step};
    float* const into = part.into + row * part.into_stride;
    if (part.columns == kTileColumns) {
      AddTile<kRows>(left, panel, part.depth, into, part.into_stride);
      continue;
    }
    float tile[2 * kRows * kTileColumns];  // AddTile prefetches the next rows.
    for (int r = 0; r < kRows; ++r) {
      FillTileRow(into + r * part.into_stride, part.columns, tile + r * kTileColumns);
    }
    AddTile<kRows>(left, panel, part.depth, tile, kTileColumns);
    for (int r = 0; r < kRows; ++r) {
      memcpy(into + r * part.into_stride, tile + r * kTileColumns, part.columns * sizeof(float));
    }
  }
  return row;
}

void AddMatrixProduct(const MatrixProduct& product) {
  alignas(64) float panel[kPanelDepth * kTileColumns];
  for (size_t first = 0; first < product.depth; first += kPanelDepth) {
    for (size_t column = 0; column < product.columns; column += kTileColumns) {
      MatrixProduct part = product;
      part.left.numbers += first * product.left.step;
      part.into += column;
      part.depth = Smaller(kPanelDepth, product.depth - first);
      part.columns = Smaller(kTileColumns, product.columns - column);
      for (size_t k = 0; k < part.depth; ++k) {
        FillTileRow(product.right + (first + k) * product.right_stride + column, part.columns,
                    panel + k * kTileColumns);
      }
      AddTiles<1>(part, panel, AddTiles<2>(part, panel, AddTiles<6>(part, panel, 0)));
    }
  }
}

void AddProducts(const float* left, const float* right, size_t count, float* sum) {
  ForColumns(count, [=]<int W>(Width<W>, size_t i) {
    Fma(Float<W>::Load(left + i), Float<W>::Load(right + i), Float<W>::Load(sum + i)).Store(sum + i);
  });
}

void Softmax(float* logits, size_t count) {
  const float largest = LargestColumn(logits, count);
  const float total = SumColumns(count, [=]<int W>(Float<W> sum, size_t i) {
    using F = Float<W>;
    const F below = F::Load(logits + i) - F::Set(largest);
    const F e = Select(below < F::Set(-kLogitRangeMax), F::Set(0.0f), Exp(below));
    e.Store(logits + i);
    return sum + e;
  });
  Scale(1.0f / total, count, logits);
}

template <Activation kActivation>
void AddGateGradients(const GateAdjoint& adjoint) {
  ForColumns(adjoint.count, [&]<int W>(Width<W>, size_t i) {
    using F = Float<W>;
    const F one = F::Set(1.0f);
    const F x = F::Load(adjoint.gate + i);
    F value, slope;
    if constexpr (kActivation == Activation::kSigmoid) {
      value = Sigmoid(x);
      slope = value * (one - value);
    } else {
      // Both are x · sigmoid(a); `rise` is x times the derivative of a.
      F a = x, rise = x;
      if constexpr (kActivation == Activation::kGelu) {
        a = F::Set(1.59576912f) * (x * Fma(F::Set(0.044715f), x * x, one));
        rise = F::Set(1.59576912f) * (x * Fma(F::Set(0.134145f), x * x, one));
      }
      const F s = Select(a < F::Set(-kLogitRangeMax), F::Set(0.0f), Sigmoid(a));
      value = x * s;
      slope = s * Fma(rise, one - s, one);
    }
    const F g = F::Load(adjoint.gradient + i);
    Fma(g * F::Load(adjoint.up + i), slope, F::Load(adjoint.gate_gradient + i))
        .Store(adjoint.gate_gradient + i);
    Fma(g, value, F::Load(adjoint.up_gradient + i)).Store(adjoint.up_gradient + i);
  });
}

void DifferentiateGate(const GateAdjoint& adjoint) {
  if (adjoint.activation == Activation::kGelu) return AddGateGradients<Activation::kGelu>(adjoint);
  if (adjoint.activation == Activation::kSilu) return AddGateGradients<Activation::kSilu>(adjoint);
  AddGateGradients<Activation::kSigmoid>(adjoint);
}

// What one position of the delta rule computes before it changes the state.
struct DeltaPosition {
  const float* query;
  const float* key;
  float kept;                       // γ
  float strength;                   // β
  float read[kDeltaWidthMax];       // t
  float surprise[kDeltaWidthMax];   // v − γ t
  float news[kDeltaWidthMax];       // u

  DeltaPosition(const DeltaHead& head, size_t position, const float* state)
      : query(head.queries + position * head.key_stride), key(head.keys + position * head.key_stride) {
    const size_t width = head.width;
    const size_t at = position * head.gate_stride;
    kept = Exp(Float<1>{head.rate} * Softplus(Float<1>{head.decays[at]})).v;
    strength = Sigmoid(Float<1>{head.strengths[at]}).v;
    memset(read, 0, width * sizeof(float));
    for (size_t i = 0; i < width; ++i) AddWeighted(state + i * width, key[i], width, read);
    memcpy(surprise, head.values + position * head.value_stride, width * sizeof(float));
    AddWeighted(read, -kept, width, surprise);
    for (size_t c = 0; c < width; ++c) news[c] = strength * surprise[c];
  }
};

// into[i][c] = fma(left[i], right[c], kept · from[i][c]); `into` may be `from`.
void DecayAndAdd(const float* from, float kept, const float* left, const float* right, size_t width,
                 float* into) {
  for (size_t i = 0; i < width; ++i) {
    ForColumns(width, [=]<int W>(Width<W>, size_t c) {
      using F = Float<W>;
      Fma(F::Set(left[i]), F::Load(right + c), F::Set(kept) * F::Load(from + i * width + c))
          .Store(into + i * width + c);
    });
  }
}

void AdvanceState(const DeltaHead& head, size_t position, const float* before, float* after) {
  const DeltaPosition step(head, position, before);
  DecayAndAdd(before, step.kept, step.key, step.news, head.width, after);
}

// `carry` is the gradient of the state after the position, and becomes that of the state before it.
void DifferentiatePosition(const DeltaHead& head, const DeltaGradients& gradients, size_t position,
                           const float* before, const float* after, float* carry) {
  const size_t width = head.width;
  const size_t at = position * head.value_stride;
  const DeltaPosition step(head, position, before);
  const float* const output = gradients.output + at;
  float of_news[kDeltaWidthMax] = {};
  for (size_t i = 0; i < width; ++i) {
    AddWeighted(output, step.query[i], width, carry + i * width);
    AddWeighted(carry + i * width, step.key[i], width, of_news);
  }
  float of_read[kDeltaWidthMax];
  for (size_t c = 0; c < width; ++c) of_read[c] = -(step.kept * step.strength) * of_news[c];
  for (size_t i = 0; i < width; ++i) {
    gradients.queries[at + i] += Dot(after + i * width, output, width);
    gradients.keys[at + i] +=
        Dot(carry + i * width, step.news, width) + Dot(before + i * width, of_read, width);
  }
  AddWeighted(of_news, step.strength, width, gradients.values + at);
  const size_t gate = position * head.gate_stride;
  const float of_kept =
      Dot(carry, before, width * width) - step.strength * Dot(of_news, step.read, width);
  gradients.decays[gate] += of_kept * step.kept * head.rate * Sigmoid(Float<1>{head.decays[gate]}).v;
  gradients.strengths[gate] +=
      Dot(of_news, step.surprise, width) * step.strength * (1.0f - step.strength);
  DecayAndAdd(carry, step.kept, step.key, of_read, width, carry);
}

void DifferentiateDelta(const DeltaHead& head, const DeltaGradients& gradients, float* scratch) {
  const size_t numbers = head.width * head.width;
  const size_t segments = (head.positions + kDeltaSegment - 1) / kDeltaSegment;
  float* const carry = scratch;
  float* const states = carry + numbers;  // Before each position of a segment, and after its last.
  float* const starts = states + (kDeltaSegment + 1) * numbers;
  memset(carry, 0, numbers * sizeof(float));
  memset(starts, 0, numbers * sizeof(float));
  for (size_t position = 0; position < (segments - 1) * kDeltaSegment; ++position) {
    float* const next = starts + (position / kDeltaSegment + 1) * numbers;
    AdvanceState(head, position, position % kDeltaSegment == 0 ? next - numbers : next, next);
  }
  for (size_t segment = segments; segment-- > 0;) {
    const size_t first = segment * kDeltaSegment;
    const size_t count = Smaller(kDeltaSegment, head.positions - first);
    memcpy(states, starts + segment * numbers, numbers * sizeof(float));
    for (size_t p = 0; p < count; ++p) {
      AdvanceState(head, first + p, states + p * numbers, states + (p + 1) * numbers);
    }
    for (size_t p = count; p-- > 0;) {
      DifferentiatePosition(head, gradients, first + p, states + p * numbers,
                            states + (p + 1) * numbers, carry);
    }
  }
}

}  // namespace

// Constant, so that no code of this instruction set runs before it is asked for.
constinit const BackwardKernels kBackward = {
    .add_matrix_product = AddMatrixProduct,
    .add_products = AddProducts,
    .softmax = Softmax,
    .gate = DifferentiateGate,
    .delta = DifferentiateDelta,
};

}  // namespace quantd::QUANTD_ISA
