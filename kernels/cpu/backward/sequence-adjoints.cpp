// The adjoints of the steps that go along the positions: attention, convolution and the delta rule.
// DET-1.md §19.
#include "cpu/backward/tape.h"

namespace quantd {
namespace {

constexpr size_t kQueryBlock = 48;

// Each head has a gradient of its own for what it shares with others. They are added in ascending order.
template <typename SharedOf>
void AddHeads(Tape& tape, const float* own, size_t heads, size_t width, Index shared,
              const SharedOf& shared_of) {
  float* const into = tape.Gradient(shared);
  const size_t stride = tape.ubatch.Width(shared);
  tape.ForEachToken(heads * width, [&](size_t token) {
    for (size_t head = 0; head < heads; ++head) {
      float* const sum = into + token * stride + shared_of(head) * width;
      tape.ubatch.forward.add(sum, own + (token * heads + head) * width, width, sum);
    }
  });
}

// Of one head; all have the stride of the queries.
struct AttentionGradients {
  const float* output;
  float* queries;
  float* keys;
  float* values;
};

void DifferentiateHead(const Tape& tape, const AttentionHead& head, const AttentionGradients& of) {
  const ForwardKernels& forward = tape.ubatch.forward;
  const auto add_product = tape.backward.add_matrix_product;
  const size_t positions = head.positions, width = head.width, stride = head.query_stride;
  std::vector<float> keys(width * positions), values(width * positions), shares, scores;
  Transpose(head.keys, head.key_stride, positions, width, keys.data());
  Transpose(head.values, head.key_stride, positions, width, values.data());
  const auto oldest_key = [&](size_t query) {
    return head.window != 0 && query >= head.window ? query - head.window + 1 : 0;
  };
  for (size_t first = 0; first < positions && !tape.ubatch.stop.load(); first += kQueryBlock) {
    const size_t count = std::min(kQueryBlock, positions - first);
    const size_t start = oldest_key(first);
    const size_t seen = first + count - start;
    const float* const queries = head.queries + first * stride;
    const float* const output = of.output + first * stride;
    // `shares` become the attention weights, and `scores` the gradient of the scores.
    shares.assign(count * seen, 0.0f);
    scores.assign(count * seen, 0.0f);
    add_product({{queries, stride}, &keys[start], positions, shares.data(), seen, count, width, seen});
    add_product({{output, stride}, &values[start], positions, scores.data(), seen, count, width, seen});
    for (size_t q = 0; q < count; ++q) {
      const size_t begin = oldest_key(first + q) - start;
      const size_t end = first + q + 1 - start;
      for (float* const row : {&shares[q * seen], &scores[q * seen]}) {
        std::fill(row, row + begin, 0.0f);
        std::fill(row + end, row + seen, 0.0f);
      }
      float* const p = &shares[q * seen + begin];
      float* const g = &scores[q * seen + begin];
      forward.scale(head.scale, end - begin, p);
      tape.backward.softmax(p, end - begin);
      const float mean = forward.dot(p, g, end - begin);
      forward.multiply(p, end - begin, g);
      forward.add_weighted(p, -mean, end - begin, g);
      forward.scale(head.scale, end - begin, g);
    }
    const MatrixView of_scores = {scores.data(), seen};
    add_product({of_scores, head.keys + start * head.key_stride, head.key_stride,
                 of.queries + first * stride, stride, count, seen, width});
    add_product({of_scores.Transposed(), queries, stride, of.keys + start * stride, stride, seen, count,
                 width});
    add_product({MatrixView{shares.data(), seen}.Transposed(), output, stride,
                 of.values + start * stride, stride, seen, count, width});
  }
}

}  // namespace

void Differentiate(Tape& tape, TapeEntry& entry, const AttentionStep& step) {
  const Buffer output = tape.TakeGradient(step.into);
  float* const queries = tape.Gradient(step.queries);
  const Buffer keys = tape.pool.Zeros(tape.ubatch.team, tape.Numbers(step.into));
  const Buffer values = tape.pool.Zeros(tape.ubatch.team, tape.Numbers(step.into));
  const auto key_head = [&](size_t head) { return head / (step.heads / step.key_heads); };
  tape.ubatch.ForEach(step.heads, [&](size_t head, size_t) {
    const size_t at = head * step.width;
    const AttentionHead of = {
        .queries = entry.before[step.queries] + at,
        .query_stride = step.heads * step.width,
        .keys = entry.before[step.keys] + key_head(head) * step.width,
        .values = entry.before[step.values] + key_head(head) * step.width,
        .key_stride = step.key_heads * step.width,
        .into = nullptr,
        .into_stride = 0,
        .positions = tape.ubatch.positions,
        .width = step.width,
        .window = step.window,
        .scale = step.scale,
    };
    DifferentiateHead(tape, of, {&output[at], queries + at, &keys[at], &values[at]});
  });
  AddHeads(tape, keys.get(), step.heads, step.width, step.keys, key_head);
  AddHeads(tape, values.get(), step.heads, step.width, step.values, key_head);
}

void Differentiate(Tape& tape, TapeEntry& entry, const ConvolveStep& step) {
  const LoadedWeight& weight = tape.ubatch.Weight(step.weight);
  const size_t taps = weight.columns, width = tape.ubatch.Width(step.into);
  const size_t positions = tape.ubatch.positions;
  const auto add_products = tape.backward.add_products;
  std::vector<float> by_tap(taps * width);
  Transpose(weight.Values(), taps, width, taps, by_tap.data());
  const std::vector<float> ones(width, 1.0f);
  const Buffer output = tape.TakeGradient(step.into);
  const Buffer of_sums = tape.pool.Zeros(tape.ubatch.team, positions * width);
  tape.ForEachToken(taps * width, [&](size_t position) {
    std::vector<float> sums(width), unused(width);
    for (size_t j = position + 1 < taps ? taps - position - 1 : 0; j < taps; ++j) {
      const float* const input = entry.before[step.into] + (position + 1 + j - taps) * width;
      add_products(&by_tap[j * width], input, width, sums.data());
    }
    tape.backward.gate({Activation::kSilu, sums.data(), ones.data(), &output[position * width], width,
                        &of_sums[position * width], unused.data()});
  });
  float* const into = tape.Gradient(step.into);
  tape.ForEachToken(taps * width, [&](size_t position) {
    for (size_t later = 0; later < taps && position + later < positions; ++later) {
      add_products(&by_tap[(taps - 1 - later) * width], &of_sums[(position + later) * width], width,
                   into + position * width);
    }
  });
}

void Differentiate(Tape& tape, TapeEntry& entry, const DeltaStep& step) {
  const size_t heads = tape.ubatch.Width(step.strengths);
  const size_t key_stride = tape.ubatch.Width(step.keys);
  const size_t key_heads = key_stride / step.width;
  const auto key_head = [&](size_t head) {
    return step.is_grouped ? head / (heads / key_heads) : head % key_heads;
  };
  const Buffer output = tape.TakeGradient(step.into);
  const Buffer queries = tape.pool.Zeros(tape.ubatch.team, tape.Numbers(step.into));
  const Buffer keys = tape.pool.Zeros(tape.ubatch.team, tape.Numbers(step.into));
  float* const values = tape.Gradient(step.into);
  float* const decays = tape.Gradient(step.decays);
  float* const strengths = tape.Gradient(step.strengths);
  const size_t scratch_numbers = DeltaScratchNumbers(tape.ubatch.positions, step.width);
  const Buffer scratch = tape.pool.Take(tape.ubatch.members * scratch_numbers);
  tape.ubatch.ForEach(heads, [&](size_t head, size_t member) {
    const size_t at = head * step.width;
    const DeltaHead of = {
        .queries = entry.before[step.queries] + key_head(head) * step.width,
        .keys = entry.before[step.keys] + key_head(head) * step.width,
        .key_stride = key_stride,
        .values = entry.before[step.into] + at,
        .value_stride = heads * step.width,
        .decays = entry.before[step.decays] + head,
        .strengths = entry.before[step.strengths] + head,
        .gate_stride = heads,
        .positions = tape.ubatch.positions,
        .width = step.width,
        .rate = tape.ubatch.Weight(step.weight).Values()[head],
    };
    tape.backward.delta(
        of, {&output[at], &queries[at], &keys[at], values + at, decays + head, strengths + head},
        &scratch[member * scratch_numbers]);
  });
  AddHeads(tape, queries.get(), heads, step.width, step.queries, key_head);
  AddHeads(tape, keys.get(), heads, step.width, step.keys, key_head);
}

}  // namespace quantd
