// Activation functions and other operations with an exponential: DET-1.md §3, §9, §15, §16 and the
// perplexity of §11.
#include "math/forward/forward-lanes.h"
#include "math/forward/ops.h"

namespace quantd::QUANTD_ISA {
namespace {

template <int W>
QUANTD_LANE Float<W> Gelu(Float<W> x) {
  using F = Float<W>;
  const F one = F::Set(1.0f);
  const F cubic = x * Fma(F::Set(0.044715f), x * x, one);
  return x / (one + Exp(F::Set(-1.59576912f) * cubic));
}

template <int W>
QUANTD_LANE Float<W> Clamped(Float<W> gate, Float<W> up) {
  using F = Float<W>;
  const F one = F::Set(1.0f);
  const F limit = F::Set(7.0f);
  const F g = Select(gate > limit, limit, gate);
  const F u = Select(up > limit, limit, Select(up < Negate(limit), Negate(limit), up));
  return g / (one + Exp(F::Set(-1.702f) * g)) * (u + one);
}

// Near 0 the quotient would lose its digits, so a series takes its place.
template <int W>
QUANTD_LANE Float<W> Tanh(Float<W> x) {
  using F = Float<W>;
  const F one = F::Set(1.0f);
  const F two = F::Set(2.0f);
  const F square = x * x;
  F p = Fma(F::Set(62.0f / 2835.0f), square, F::Set(-17.0f / 315.0f));
  p = Fma(p, square, F::Set(2.0f / 15.0f));
  p = Fma(p, square, F::Set(-1.0f / 3.0f));
  p = Fma(p, square, one);
  return Select(Magnitude(x) < F::Set(0.25f), p * x, one - two / (one + Exp(two * x)));
}

template <int W>
QUANTD_LANE Float<W> Relu2(Float<W> x) {
  const Float<W> zero = Float<W>::Set(0.0f);
  return Select(x < zero, zero, x * x);
}

// A NaN stays a NaN.
template <int W>
QUANTD_LANE Float<W> SignedRoot(Float<W> x) {
  using F = Float<W>;
  const F zero = F::Set(0.0f);
  const F size = Select(x < zero, Negate(x), x);
  const F root = Sqrt(Select(size < F::Set(1e-6f), F::Set(1e-6f), size));
  return Select(x > zero, root, Select(x < zero, Negate(root), x));
}

// values become exp(value - largest); returns their sum.
QUANTD_LANE float ExpSum(float* values, size_t count, float largest) {
  return SumColumns(count, [=]<int W>(Float<W> sum, size_t i) {
    const Float<W> e = Exp(Float<W>::Load(values + i) - Float<W>::Set(largest));
    e.Store(values + i);
    return sum + e;
  });
}

// The expert that follows `last` when all are sorted, the largest first and the lower index first
// among equals; `experts` if there is none, as with NaN.
QUANTD_LANE size_t NextChoice(const float* probabilities, size_t experts, size_t last) {
  size_t best = experts;
  for (size_t i = 0; i < experts; ++i) {
    const bool follows = last == experts || probabilities[i] < probabilities[last] ||
                         (probabilities[i] == probabilities[last] && i > last);
    if (follows && (best == experts || probabilities[i] > probabilities[best])) best = i;
  }
  return best;
}

// Puts an expert where it belongs among `count` in ascending order.
QUANTD_LANE void Insert(uint32_t expert, float weight, size_t count, uint32_t* chosen,
                        float* weights) {
  size_t at = count;
  for (; at > 0 && chosen[at - 1] > expert; --at) {
    chosen[at] = chosen[at - 1];
    weights[at] = weights[at - 1];
  }
  chosen[at] = expert;
  weights[at] = weight;
}

// The experts of all groups but the best get the lowest rank.
template <size_t kExpertsMax>
QUANTD_LANE void DropGroups(const Router& router, float* ranks) {
  const size_t size = router.experts / router.groups;
  float sums[kExpertsMax / 2];
  bool is_kept[kExpertsMax / 2];
  for (size_t g = 0; g < router.groups; ++g) {
    const float* const own = ranks + g * size;
    const size_t best = NextChoice(own, size, size);
    sums[g] = own[best] + own[NextChoice(own, size, best)];
    is_kept[g] = false;
  }
  size_t last = router.groups;
  for (size_t count = 0; count < router.groups_used; ++count) {
    last = NextChoice(sums, router.groups, last);
    is_kept[last] = true;
  }
  for (size_t i = 0; i < router.experts; ++i) {
    if (!is_kept[i / size]) ranks[i] = -__builtin_inff();
  }
}

template <size_t kExpertsMax>
void ChooseAmong(const Router& router, const float* scores, uint32_t* chosen) {
  float ranks[kExpertsMax];
  bool is_finite = true;
  for (size_t i = 0; i < router.experts; ++i) {
    ranks[i] = router.bias == nullptr ? scores[i] : scores[i] + router.bias[i];
    is_finite = is_finite && ranks[i] - ranks[i] == 0.0f;
  }
  if (!is_finite) {
    // The chunk is bad anyway: any will do, as long as they are different.
    for (uint32_t i = 0; i < router.used; ++i) chosen[i] = i;
    return;
  }
  if (router.groups > 1) DropGroups<kExpertsMax>(router, ranks);
  size_t last = router.experts;
  for (size_t count = 0; count < router.used; ++count) {
    last = NextChoice(ranks, router.experts, last);
    size_t at = count;
    for (; at > 0 && chosen[at - 1] > last; --at) chosen[at] = chosen[at - 1];
    chosen[at] = static_cast<uint32_t>(last);
  }
}

// Divides each of n lines, `apart` numbers apart, by the sum of its n numbers, `step` apart.
QUANTD_LANE void DivideLines(size_t n, size_t apart, size_t step, float epsilon, float* matrix) {
  for (size_t line = 0; line < n; ++line) {
    float* const own = matrix + line * apart;
    float sum = 0.0f;
    for (size_t i = 0; i < n; ++i) sum += own[i * step];
    for (size_t i = 0; i < n; ++i) own[i * step] = own[i * step] / (sum + epsilon);
  }
}

}  // namespace

void Gate(Activation activation, const float* gate, const float* up, size_t count, float* into) {
  const auto each = [=](auto gated) {
    ForColumns(count, [=]<int W>(Width<W>, size_t i) {
      gated(Float<W>::Load(gate + i), Float<W>::Load(up + i)).Store(into + i);
    });
  };
  switch (activation) {
    case Activation::kGelu:
      return each([](auto g, auto u) { return Gelu(g) * u; });
    case Activation::kSilu:
      return each([](auto g, auto u) { return Silu(g) * u; });
    case Activation::kSigmoid:
      return each([](auto g, auto u) { return Sigmoid(g) * u; });
    case Activation::kClamped:
      return each([](auto g, auto u) { return Clamped(g, u); });
    case Activation::kIdentity:
      return each([](auto g, auto u) { return g * u; });
    case Activation::kTanh:
      return each([](auto g, auto u) { return Tanh(g) * u; });
  }
}

void Route(float* logits, size_t experts, size_t used, const float* scales, uint32_t* chosen,
           float* weights) {
  const float sum = ExpSum(logits, experts, LargestColumn(logits, experts));
  ForColumns(experts, [=]<int W>(Width<W>, size_t i) {
    (Float<W>::Load(logits + i) / Float<W>::Set(sum)).Store(logits + i);
  });
  float total = 0.0f;
  size_t last = experts;
  for (size_t count = 0; count < used; ++count) {
    const size_t next = NextChoice(logits, experts, last);
    // One NaN makes all of them NaN: then any will do, as long as they are different.
    const size_t choice = next < experts && logits[next] == logits[next] ? next : count;
    total += logits[choice];
    Insert(static_cast<uint32_t>(choice), logits[choice], count, chosen, weights);
    last = choice;
  }
  const float divisor = total > 0x1p-14f ? total : 0x1p-14f;
  for (size_t i = 0; i < used; ++i) {
    weights[i] = weights[i] / divisor;
    if (scales != nullptr) weights[i] = weights[i] * scales[chosen[i]];
  }
}

void LimitedGate(float limit, const float* gate, const float* up, size_t count, float* into) {
  ForColumns(count, [=]<int W>(Width<W>, size_t i) {
    using F = Float<W>;
    const F high = F::Set(limit);
    const F low = F::Set(-limit);
    const F g = F::Load(gate + i);
    const F u = F::Load(up + i);
    const F clamped = Select(u > high, high, Select(u < low, low, u));
    (Silu(Select(g > high, high, g)) * clamped).Store(into + i);
  });
}

void SituGate(float gate_cap, float up_cap, const float* gate, const float* up, size_t count,
              float* into) {
  ForColumns(count, [=]<int W>(Width<W>, size_t i) {
    using F = Float<W>;
    const F g = F::Load(gate + i);
    const F capped_gate = F::Set(gate_cap) * Tanh(g / F::Set(gate_cap));
    const F capped_up = F::Set(up_cap) * Tanh(F::Load(up + i) / F::Set(up_cap));
    (capped_gate * Sigmoid(g) * capped_up).Store(into + i);
  });
}

void Apply(Function function, size_t count, float* values) {
  const auto each = [=](auto applied) {
    ForColumns(count, [=]<int W>(Width<W>, size_t i) {
      applied(Float<W>::Load(values + i)).Store(values + i);
    });
  };
  switch (function) {
    case Function::kSigmoid:
      return each([](auto x) { return Sigmoid(x); });
    case Function::kRootSoftplus:
      return each([](auto x) { return Sqrt(Softplus(x)); });
    case Function::kSignedRoot:
      return each([](auto x) { return SignedRoot(x); });
    case Function::kSilu:
      return each([](auto x) { return Silu(x); });
    case Function::kRelu2:
      return each([](auto x) { return Relu2(x); });
  }
}

void Choose(const Router& router, const float* scores, uint32_t* chosen) {
  ChooseAmong<kRankedMax>(router, scores, chosen);
}

void Weigh(const Router& router, const float* scores, const uint32_t* chosen, float* weights) {
  float total = 0.0f;
  for (size_t i = 0; i < router.used; ++i) total += scores[chosen[i]];
  const float divisor = !router.normalizes ? 1.0f : total > 0x1p-14f ? total : 0x1p-14f;
  for (size_t i = 0; i < router.used; ++i) weights[i] = scores[chosen[i]] / divisor * router.factor;
}

void Sinkhorn(size_t streams, size_t iterations, float epsilon, float* matrix) {
  for (float* row = matrix; row < matrix + streams * streams; row += streams) {
    const float sum = ExpSum(row, streams, LargestColumn(row, streams));
    for (size_t j = 0; j < streams; ++j) row[j] = row[j] / sum + epsilon;
  }
  for (size_t done = 0; done < iterations; ++done) {
    if (done > 0) DivideLines(streams, streams, 1, epsilon, matrix);
    DivideLines(streams, 1, streams, epsilon, matrix);
  }
}

void Pool(const PooledRow* rows, size_t count, size_t columns, float* into) {
  ForColumns(columns, [=]<int W>(Width<W>, size_t c) {
    using F = Float<W>;
    const auto logit = [=](size_t j) {
      return F::Load(rows[j].gates + c) + F::Load(rows[j].bias + c);
    };
    F most = F::Set(-__builtin_inff());
    for (size_t j = 0; j < count; ++j) most = Max(most, logit(j));
    F sum = F::Set(0.0f);
    F total = F::Set(0.0f);
    for (size_t j = 0; j < count; ++j) {
      const F e = Exp(logit(j) - most);
      total = total + e;
      sum = Fma(e, F::Load(rows[j].values + c), sum);
    }
    (sum / total).Store(into + c);
  });
}

void LogSumBlock(float* logits, size_t count, float softcap, float* largest, float* sum) {
  if (softcap != 0.0f) {
    ForColumns(count, [=]<int W>(Width<W>, size_t i) {
      using F = Float<W>;
      const F ratio = F::Load(logits + i) / F::Set(softcap);
      const F fraction = F::Set(2.0f) / (F::Set(1.0f) + Exp(F::Set(2.0f) * ratio));
      (F::Set(softcap) * (F::Set(1.0f) - fraction)).Store(logits + i);
    });
  }
  const float most = LargestColumn(logits, count);
  *largest = most;
  *sum = SumColumns(count, [=]<int W>(Float<W> so_far, size_t i) {
    return so_far + Exp(Float<W>::Load(logits + i) - Float<W>::Set(most));
  });
}

void ExpBlock(const float* logits, size_t count, float largest, float* into) {
  ForColumns(count, [=]<int W>(Width<W>, size_t i) {
    Exp(Float<W>::Load(logits + i) - Float<W>::Set(largest)).Store(into + i);
  });
}

float ExpOne(float x) { return Exp(Float<1>{x}).v; }

}  // namespace quantd::QUANTD_ISA
