#include "gpu/device/tokens.h"

#include "gpu/device/operations.h"

QUANTD_BEGIN_MATH
#include "math/forward/integer-rounding.h"
QUANTD_END_MATH

namespace quantd::gpu {
namespace {

float Gated(GateFunction function, float gate, float up) {
  float result = 0;
  if (function.limit == 0) {
    scalar::Gate(function.activation, &gate, &up, 1, &result);
  } else {
    scalar::LimitedGate(function.limit, &gate, &up, 1, &result);
  }
  return result;
}

}  // namespace

QUANTD_GROUP_KERNEL(Norm, NormRows) {
  const auto squares = [&](uint32_t row, int lane) {
    const float* const x = a.from + size_t{row} * a.width;
    return DotLane(x, x, a.width, lane);
  };
  JoinRows(item, a.rows, squares, kSum, [&](uint32_t row, int lane, float sum) {
    const float factor = NormFactor(sum, a.width, a.epsilon);
    const size_t at = size_t{row} * a.width;
    for (uint32_t i = lane; i < a.width; i += kSumLanes) {
      const float scaled = a.from[at + i] * factor;
      a.into[at + i] = a.weight == nullptr ? scaled : scaled * a.weight[i];
    }
  });
}

QUANTD_GROUP_KERNEL(Dot, DotRows) {
  const auto products = [&](uint32_t row, int lane) {
    const size_t at = size_t{row} * a.stride;
    return DotLane(a.left + at, a.right + at, a.width, lane);
  };
  JoinRows(item, a.rows, products, kSum, [&](uint32_t row, int lane, float sum) {
    if (lane == 0) a.into[row] = sum;
  });
}

QUANTD_ITEM_KERNEL(Scale, ScaleNumbers) { scalar::Scale(a.factor, 1, a.values + item); }

QUANTD_ITEM_KERNEL(Multiply, MultiplyNumbers) {
  scalar::Multiply(a.weights + item % a.period, 1, a.values + item);
}

QUANTD_ITEM_KERNEL(Add, AddNumbers) {
  scalar::Add(a.left + item, a.right + item % a.period, 1, a.into + item);
}

QUANTD_ITEM_KERNEL(Gate, GateNumbers) {
  a.into[item] = Gated(a.function, a.gate[item / a.run], a.up[item]);
}

QUANTD_ITEM_KERNEL(Apply, ApplyFunction) { scalar::Apply(a.function, 1, a.values + item); }

QUANTD_ITEM_KERNEL(Rope, RotatePairs) {
  const uint32_t head = item / a.pairs;
  const uint32_t pair = item % a.pairs;
  const uint32_t angle = head / a.heads_per_token % a.positions * a.pairs + pair;
  float* const at = a.heads + size_t{head} * a.width + pair * a.step;
  Rotate(Number::Load(a.cosine + angle), Number::Load(a.sine + angle), at + a.first, at + a.second);
}

QUANTD_ITEM_KERNEL(Unpair, UnpairHeads) {
  const uint32_t i = item % a.width;
  a.into[item - i + i % 2 * (a.width / 2) + i / 2] = a.from[item];
}

QUANTD_ITEM_KERNEL(Copy, CopyRuns) {
  const size_t run = item / a.width;
  a.into[run * a.into_stride + item % a.width] = a.from[run * a.from_stride + item % a.width];
}

QUANTD_ITEM_KERNEL(Mix, MixStreams) {
  const size_t token = item / a.width / a.results;
  const uint32_t result = item / a.width % a.results;
  float sum = 0.0f;
  for (size_t source = token * a.sources; source < (token + 1) * a.sources; ++source) {
    const float share = a.shares == nullptr ? 1.0f : a.shares[source * a.results + result];
    scalar::AddWeighted(a.from + source * a.width + item % a.width, share, 1, &sum);
  }
  a.into[item] = sum;
}

QUANTD_ITEM_KERNEL(Route, RouteTokens) {
  uint32_t chosen[kUsedMax];
  float weights[kUsedMax];
  scalar::Route(a.logits + size_t{item} * a.experts, a.experts, a.used, a.scales, chosen, weights);
  StoreRouting(a.used, chosen, weights, a.routing + size_t{item} * 2 * a.used);
}

QUANTD_ITEM_KERNEL(Choose, ChooseExperts) {
  uint32_t chosen[kUsedMax];
  float weights[kUsedMax];
  const float* const scores = a.scores + item * a.router.experts;
  scalar::ChooseAmong<kChosenAmongMax>(a.router, scores, chosen);
  scalar::Weigh(a.router, scores, chosen, weights);
  for (size_t i = 0; i < a.router.used && a.scales != nullptr; ++i) weights[i] *= a.scales[chosen[i]];
  StoreRouting(a.router.used, chosen, weights, a.routing + size_t{item} * 2 * a.router.used);
}

QUANTD_ITEM_KERNEL(GateOfExperts, GateExperts) {
  const size_t row = item / a.inner;
  const uint32_t column = item % a.inner;
  const size_t expert = a.expert_of[row];
  const auto read = [&](int part) {
    float value = a.both[(2 * row + part) * a.inner + column];
    if (a.scales[part] != nullptr) value = value * a.scales[part][expert];
    return a.biases[part] == nullptr ? value : value + a.biases[part][expert * a.inner + column];
  };
  a.into[item] = Gated(a.function, read(0), read(1));
}

QUANTD_ITEM_KERNEL(BiasOfExperts, BiasExperts) {
  const float* const bias = a.biases + size_t{a.expert_of[item / a.width]} * a.width;
  scalar::Add(a.rows + item, bias + item % a.width, 1, a.rows + item);
}

QUANTD_ITEM_KERNEL(Combine, CombineExperts) {
  const size_t token = item / a.width;
  float sum = 0.0f;
  for (size_t at = token * a.used; at < (token + 1) * a.used; ++at) {
    const float* const row = a.rows + size_t{a.row_of[at]} * a.width;
    scalar::AddWeighted(row + item % a.width, a.routing[2 * at + 1], 1, &sum);
  }
  a.into[item] = sum;
}

QUANTD_ITEM_KERNEL(RoundInput, RoundInputs) {
  const uint32_t blocks = (a.columns + a.block - 1) / a.block;
  const size_t token = item / blocks;
  const uint32_t first = item % blocks * a.block;
  const float* const from = a.from + (a.order == nullptr ? token : a.order[token]) * a.stride;
  RoundToEightBits(from + first, Least(a.block, a.columns - first), a.block,
                   a.into + token * a.columns + first);
}

}  // namespace quantd::gpu
