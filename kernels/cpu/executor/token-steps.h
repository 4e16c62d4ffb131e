// Runs the steps that need no scratch memory and combine the numbers of a token or of a block of
// tokens: clipping, routing by scores, residual streams and pooling. DET-1.md §5, §9, §11, §15 and §16.
//
// Part of executor.cpp, split out for length.
#ifndef QUANTD_CPU_EXECUTOR_TOKEN_STEPS_H_
#define QUANTD_CPU_EXECUTOR_TOKEN_STEPS_H_

#include <string.h>

#include <algorithm>

#include "cpu/executor/micro-batch.h"

namespace quantd {
namespace {

// work(token) for every token; each has some `width` numbers.
template <typename Work>
void ForEachToken(RunningUbatch& ubatch, size_t width, const Work& work) {
  ubatch.ForTokens(width, [&](size_t first, size_t count) {
    for (size_t token = first; token < first + count; ++token) work(token);
  });
}

float* RowOf(const RunningUbatch& ubatch, Index index, size_t token) {
  return ubatch.Rows(index) + token * ubatch.Width(index);
}

// Sorts the experts that a table gives. Returns false if one of them does not exist.
bool ReadChosen(const Router& router, const float* given, uint32_t* chosen) {
  bool exist = true;
  for (size_t i = 0; i < router.used; ++i) {
    exist = exist && given[i] >= 0 && given[i] < static_cast<float>(router.experts);
    chosen[i] = exist ? static_cast<uint32_t>(given[i]) : 0;
  }
  std::sort(chosen, chosen + router.used);
  return exist;
}

void RunStep(RunningUbatch& ubatch, const PutStep& step) {
  const size_t runs = ubatch.Width(step.into) / step.run;
  const float* const from = ubatch.Rows(step.from);
  float* const into = ubatch.Rows(step.into) + step.first;
  ForEachToken(ubatch, ubatch.Width(step.from), [&](size_t token) {
    for (size_t run = token * runs; run < (token + 1) * runs; ++run) {
      std::copy_n(from + run * step.width, step.width, into + run * step.run);
    }
  });
}

// The natural logarithm of t >= 1, as the log scale of §11 takes it.
double Logarithm(double t) {
  double halvings = 0;
  for (; t >= 2; t /= 2) ++halvings;
  const double z = (t - 1) / (t + 1);
  double sum = 0;
  for (int k = 39; k >= 1; k -= 2) sum = 1.0 / k + sum * (z * z);
  return halvings * 0x1.62e42fefa39efp-1 + 2 * z * sum;
}

void RunStep(RunningUbatch& ubatch, const LogScaleStep& step) {
  if (ubatch.positions <= step.floor) return;
  const size_t width = ubatch.Width(step.into);
  ForEachToken(ubatch, width, [&](size_t token) {
    const size_t position = token % ubatch.positions;
    if (position < step.floor) return;
    const double ratio = static_cast<double>(position + 1) / static_cast<double>(step.floor);
    const double factor = 1 + static_cast<double>(step.rate) * Logarithm(ratio);
    ubatch.forward.scale(static_cast<float>(factor), width, RowOf(ubatch, step.into, token));
  });
}

void RunStep(RunningUbatch& ubatch, const ClipStep& step) {
  const size_t width = ubatch.Width(step.into);
  ForEachToken(ubatch, width, [&](size_t token) {
    float* const row = RowOf(ubatch, step.into, token);
    for (float* run = row; run < row + width; run += step.width) {
      const float length = __builtin_sqrtf(ubatch.forward.dot(run, run, step.width));
      const float factor = step.limit / (length + 1e-6f);
      if (factor < 1) ubatch.forward.scale(factor, step.width, run);
    }
  });
}

void RunStep(RunningUbatch& ubatch, const ChooseStep& step) {
  const Router router = {
      .experts = ubatch.Width(step.logits),
      .used = step.used,
      .groups = step.groups,
      .groups_used = step.groups_used,
      .bias = step.bias == kNone ? nullptr : ubatch.Weight(step.bias).Values(),
      .normalizes = step.normalizes,
      .factor = step.factor,
  };
  ForEachToken(ubatch, router.experts * step.used, [&](size_t token) {
    uint32_t chosen[kUsedMax] = {};
    float weights[kUsedMax] = {};
    float* const scores = RowOf(ubatch, step.logits, token);
    ubatch.forward.apply(step.scoring, router.experts, scores);
    if (step.chosen == kNone) {
      ubatch.forward.choose(router, scores, chosen);
    } else if (!ReadChosen(router, RowOf(ubatch, step.chosen, token), chosen)) {
      ubatch.ReportBad(token / ubatch.positions);
    }
    ubatch.forward.weigh(router, scores, chosen, weights);
    if (step.scales != kNone) {
      const float* const scales = ubatch.Weight(step.scales).Values();
      for (size_t i = 0; i < step.used; ++i) weights[i] *= scales[chosen[i]];
    }
    StoreRouting(step.used, chosen, weights, RowOf(ubatch, step.into, token));
  });
}

void RunStep(RunningUbatch& ubatch, const ApplyStep& step) {
  const size_t width = ubatch.Width(step.into);
  ubatch.ForTokens(width, [&](size_t first, size_t count) {
    ubatch.forward.apply(step.function, count * width, RowOf(ubatch, step.into, first));
  });
}

void RunStep(RunningUbatch& ubatch, const DotStep& step) {
  const size_t runs = ubatch.Width(step.into);
  const size_t width = ubatch.Width(step.left) / runs;
  ForEachToken(ubatch, runs * width, [&](size_t token) {
    for (size_t run = token * runs; run < (token + 1) * runs; ++run) {
      ubatch.Rows(step.into)[run] = ubatch.forward.dot(
          ubatch.Rows(step.left) + run * width, ubatch.Rows(step.right) + run * width, width);
    }
  });
}

void RunStep(RunningUbatch& ubatch, const MixStep& step) {
  const size_t sources = ubatch.Width(step.from) / step.width;
  const size_t results = ubatch.Width(step.into) / step.width;
  ForEachToken(ubatch, sources * results * step.width, [&](size_t token) {
    const float* const from = RowOf(ubatch, step.from, token);
    const float* const shares = step.shares == kNone ? nullptr : RowOf(ubatch, step.shares, token);
    for (size_t j = 0; j < results; ++j) {
      float* const sum = RowOf(ubatch, step.into, token) + j * step.width;
      std::fill_n(sum, step.width, 0.0f);
      for (size_t i = 0; i < sources; ++i) {
        const float share = shares == nullptr ? 1.0f : shares[i * results + j];
        ubatch.forward.add_weighted(from + i * step.width, share, step.width, sum);
      }
    }
  });
}

void RunStep(RunningUbatch& ubatch, const DepthAttentionStep& step) {
  const ForwardKernels& forward = ubatch.forward;
  const size_t width = ubatch.Width(step.into);
  const size_t count = ubatch.Width(step.from) / width;
  const float* const query = ubatch.Weight(step.weight).Values() + step.row * width;
  const float root = __builtin_sqrtf(static_cast<float>(width));
  ForEachToken(ubatch, count * width, [&](size_t token) {
    const float* const states = RowOf(ubatch, step.from, token);
    float shares[kDepthMax];
    float most = -__builtin_inff();
    for (size_t i = 0; i < count; ++i) {
      shares[i] = forward.dot(states + i * width, query, width) / root;
      most = most > shares[i] ? most : shares[i];
    }
    float total = 0.0f;
    for (size_t i = 0; i < count; ++i) {
      shares[i] = forward.exp(shares[i] - most);
      total += shares[i];
    }
    float* const sum = RowOf(ubatch, step.into, token);
    std::fill_n(sum, width, 0.0f);
    for (size_t i = 0; i < count; ++i) {
      forward.add_weighted(states + i * width, shares[i] / total, width, sum);
    }
  });
}

void RunStep(RunningUbatch& ubatch, const ConnectStep& step) {
  const ForwardKernels& forward = ubatch.forward;
  const size_t n = step.streams;
  const size_t width = ubatch.Width(step.into);
  const float* const scales = ubatch.Weight(step.scales).Values();
  const float* const bias = ubatch.Weight(step.bias).Values();
  ForEachToken(ubatch, width * (1 + step.iterations), [&](size_t token) {
    float* const z = RowOf(ubatch, step.into, token);
    for (size_t i = 0; i < width; ++i) z[i] = z[i] * scales[i < n ? 0 : i < 2 * n ? 1 : 2] + bias[i];
    forward.apply(Function::kSigmoid, std::min(width, 2 * n), z);
    for (size_t i = 0; i < n; ++i) z[i] = z[i] + step.epsilon;
    if (width == n) return;
    forward.scale(2.0f, n, z + n);
    forward.sinkhorn(n, step.iterations, step.epsilon, z + 2 * n);
  });
}

void RunStep(RunningUbatch& ubatch, const PoolStep& step) {
  const size_t ratio = ubatch.layer.spec.weights[step.weight].rows;
  const size_t width = ubatch.Width(step.into);
  const size_t stride = ubatch.Width(step.values);
  // Files quantize this weight, so a probe must see it rounded.
  std::vector<float> biases(ratio * stride);
  ubatch.Weight(step.weight).VisitRows(0, ratio, [&](const uint8_t* rows, size_t first, size_t count) {
    memcpy(biases.data() + first * stride, rows, count * stride * sizeof(float));
  });
  const float* const bias = biases.data();
  ForEachToken(ubatch, stride, [&](size_t token) {
    float* const into = RowOf(ubatch, step.into, token);
    const size_t position = token % ubatch.positions;
    if (position % ratio != 0 || position + ratio > ubatch.positions) {
      std::fill_n(into, width, 0.0f);
      return;
    }
    PooledRow rows[2 * kRatioMax];
    size_t count = 0;
    const auto add_block = [&](size_t first, size_t column) {
      for (size_t j = 0; j < ratio; ++j) {
        rows[count++] = {RowOf(ubatch, step.values, first + j) + column,
                         RowOf(ubatch, step.gate, first + j) + column, bias + j * stride + column};
      }
    };
    if (stride > width && position > 0) add_block(token - ratio, 0);
    add_block(token, stride - width);
    ubatch.forward.pool(rows, count, width, into);
  });
}

}  // namespace
}  // namespace quantd

#endif
