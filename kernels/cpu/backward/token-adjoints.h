// The adjoints of the steps that work on each token alone. DET-1.md §19.
//
// Part of tuned-layer.cpp, split out for length.
#ifndef QUANTD_CPU_BACKWARD_TOKEN_ADJOINTS_H_
#define QUANTD_CPU_BACKWARD_TOKEN_ADJOINTS_H_

#include "cpu/backward/tape.h"

namespace quantd {
namespace {

// Of each of the two models at a time: 128 MiB.
constexpr size_t kLogitsMax = 1 << 25;

// Whether each number of the weight has a factor, and not each row.
bool HasNumberFactors(const Tape& tape, const MatmulStep& step) {
  return tape.factors[step.weight].count > tape.ubatch.Width(step.into);
}

Buffer ReadMatrix(Tape& tape, Index index, size_t rows) {
  const LoadedWeight& weight = tape.ubatch.Weight(index);
  Buffer matrix = tape.pool.Take(rows * weight.columns);
  weight.VisitRows(0, rows, [&](const uint8_t* bytes, size_t first, size_t count) {
    memcpy(&matrix[first * weight.columns], bytes, count * weight.row_bytes);
  });
  return matrix;
}

void Differentiate(Tape& tape, TapeEntry& entry, const MatmulStep& step) {
  RunningUbatch& ubatch = tape.ubatch;
  const size_t rows = ubatch.Width(step.into), columns = ubatch.Width(step.from);
  const Factors& factors = tape.factors[step.weight];
  const Buffer output = tape.TakeGradient(step.into);
  float* const input = tape.Gradient(step.from);
  if (!HasNumberFactors(tape, step)) {
    DifferentiateFactors(tape, ubatch.team, factors, ubatch.tokens, entry.after[step.into], output.get());
    return AddInputGradient(tape, ubatch.team, {ubatch.Weight(step.weight), 0, rows}, output.get(),
                            ubatch.tokens, input);
  }
  const MatrixView of_output = {output.get(), rows};
  tape.backward.add_matrix_product(
      {of_output, entry.weight.get(), columns, input, columns, ubatch.tokens, rows, columns});
  const Buffer of_weight = tape.pool.Zeros(tape.ubatch.team, factors.count);
  tape.backward.add_matrix_product({of_output.Transposed(), entry.before[step.from], columns,
                                    of_weight.get(), columns, rows, ubatch.tokens, columns});
  tape.backward.add_products(of_weight.get(), ReadMatrix(tape, step.weight, rows).get(), factors.count,
                             factors.gradients);
}

void Differentiate(Tape& tape, TapeEntry& entry, const NormStep& step) {
  RunningUbatch& ubatch = tape.ubatch;
  const ForwardKernels& forward = ubatch.forward;
  const size_t all = ubatch.Width(step.into), width = step.width;
  const Buffer output = tape.TakeGradient(step.into);
  if (step.weight != kNone) {
    DifferentiateFactors(tape, ubatch.team, tape.factors[step.weight], tape.Numbers(step.into) / width,
                         entry.after[step.into], output.get());
  }
  float* const input = tape.Gradient(step.from);
  tape.ForEachToken(all, [&](size_t token) {
    for (size_t at = token * all; at < (token + 1) * all; at += width) {
      const float* const x = entry.before[step.from] + at;
      float* const g = &output[at];
      if (step.weight != kNone) forward.multiply(ubatch.Weight(step.weight).Values(), width, g);
      const auto count = static_cast<float>(width);
      const float mean = forward.dot(x, x, width) / count + step.epsilon;
      forward.add_weighted(x, -(forward.dot(g, x, width) / count / mean), width, g);
      forward.add_weighted(g, 1.0f / __builtin_sqrtf(mean), width, input + at);
    }
  });
}

void Differentiate(Tape& tape, TapeEntry&, const ScaleStep& step) {
  const size_t width = tape.ubatch.Width(step.into);
  float* const gradient = tape.Gradient(step.into);
  tape.ForEachToken(width, [&](size_t token) {
    tape.ubatch.forward.scale(step.factor, width, gradient + token * width);
  });
}

void Differentiate(Tape& tape, TapeEntry& entry, const MultiplyStep& step) {
  const WeightSpec& spec = tape.ubatch.layer.spec.weights[step.weight];
  const float* const weight = tape.ubatch.Weight(step.weight).Values();
  const size_t count = spec.columns * spec.rows * spec.matrices;
  if (count == 1) return Differentiate(tape, entry, ScaleStep{step.into, weight[0]});
  ApplyFactors(tape, tape.ubatch.team, {count, weight}, tape.ubatch.tokens, tape.Gradient(step.into));
}

void Differentiate(Tape&, TapeEntry&, const BiasStep&) {}
void Differentiate(Tape&, TapeEntry&, const CollectStep&) {}

void Differentiate(Tape& tape, TapeEntry&, const AddStep& step) {
  const size_t width = tape.ubatch.Width(step.into);
  const Buffer output = tape.TakeGradient(step.into);
  for (float* const input : {tape.Gradient(step.left), tape.Gradient(step.right)}) {
    tape.ForEachToken(width, [&](size_t token) {
      tape.ubatch.forward.add(input + token * width, &output[token * width], width, input + token * width);
    });
  }
}

void Differentiate(Tape& tape, TapeEntry&, const RopeStep& step) {
  const TableSpec& table = tape.ubatch.layer.spec.tables[step.table];
  const size_t width = tape.ubatch.Width(step.into);
  std::vector<float> sine = table.sine;
  tape.ubatch.forward.scale(-1.0f, sine.size(), sine.data());
  float* const gradient = tape.Gradient(step.into);
  tape.ForEachToken(width, [&](size_t token) {
    for (size_t head = token * width; head < (token + 1) * width; head += step.width) {
      tape.ubatch.forward.rope(gradient + head, 1, 2 * table.pairs, &table.cosine[token * table.pairs],
                               &sine[token * table.pairs]);
    }
  });
}

void Differentiate(Tape& tape, TapeEntry&, const UnpairStep& step) {
  const size_t width = tape.ubatch.Width(step.into), half = step.width / 2;
  const Buffer output = tape.TakeGradient(step.into);
  float* const input = tape.Gradient(step.from);
  tape.ForEachToken(width, [&](size_t token) {
    for (size_t head = token * width; head < (token + 1) * width; head += step.width) {
      for (size_t i = 0; i < half; ++i) {
        input[head + 2 * i] += output[head + i];
        input[head + 2 * i + 1] += output[head + half + i];
      }
    }
  });
}

void Differentiate(Tape& tape, TapeEntry&, const TakeStep& step) {
  const size_t runs = tape.ubatch.Width(step.from) / step.run;
  const Buffer output = tape.TakeGradient(step.into);
  float* const input = tape.Gradient(step.from) + step.first;
  tape.ForEachToken(runs * step.width, [&](size_t token) {
    for (size_t run = token * runs; run < (token + 1) * runs; ++run) {
      float* const sum = input + run * step.run;
      tape.ubatch.forward.add(sum, &output[run * step.width], step.width, sum);
    }
  });
}

// The numbers that the step has left alone keep their gradient.
void Differentiate(Tape& tape, TapeEntry&, const PutStep& step) {
  const size_t runs = tape.ubatch.Width(step.into) / step.run;
  float* const output = tape.Gradient(step.into) + step.first;
  float* const input = tape.Gradient(step.from);
  tape.ForEachToken(runs * step.width, [&](size_t token) {
    for (size_t run = token * runs; run < (token + 1) * runs; ++run) {
      float* const sum = input + run * step.width;
      tape.ubatch.forward.add(sum, output + run * step.run, step.width, sum);
      std::fill_n(output + run * step.run, step.width, 0.0f);
    }
  });
}

void Differentiate(Tape& tape, TapeEntry& entry, const GateStep& step) {
  const size_t width = tape.ubatch.Width(step.into), runs = tape.ubatch.Width(step.gate);
  const float* const gate = entry.before[step.gate];
  const float* const up = entry.before[step.up];
  const Buffer output = tape.TakeGradient(step.into);
  float* const of_gate = tape.Gradient(step.gate);
  float* const of_up = tape.Gradient(step.up);
  tape.ForEachToken(width, [&](size_t token) {
    if (runs == width) {
      const size_t at = token * width;
      return tape.backward.gate(
          {step.activation, gate + at, up + at, &output[at], width, of_gate + at, of_up + at});
    }
    // A run of `up` shares one gate.
    const size_t count = width / runs;
    for (size_t run = token * runs; run < (token + 1) * runs; ++run) {
      const size_t at = run * count;
      const float sum = tape.ubatch.forward.dot(&output[at], up + at, count);
      const float one = 1;
      float value = 0;
      tape.backward.gate({step.activation, gate + run, &sum, &one, 1, of_gate + run, &value});
      tape.ubatch.forward.add_weighted(&output[at], value, count, of_up + at);
    }
  });
}

// The choice is fixed. The weights are a softmax over the chosen logits, times their scales.
void Differentiate(Tape& tape, TapeEntry& entry, const RouteStep& step) {
  const size_t experts = tape.ubatch.Width(step.logits);
  const Buffer output = tape.TakeGradient(step.into);
  tape.TakeGradient(step.logits);
  float* const input = tape.Gradient(step.logits);
  tape.ForEachToken(experts, [&](size_t token) {
    const float* const pairs = entry.after[step.into] + token * 2 * step.used;
    const float* const of_pairs = &output[token * 2 * step.used];
    const auto place = [&](size_t i) { return token * experts + static_cast<size_t>(pairs[2 * i]); };
    const float* const probabilities = entry.after[step.logits];
    float total = 0, mean = 0;
    for (size_t i = 0; i < step.used; ++i) {
      total += probabilities[place(i)];
      mean += pairs[2 * i + 1] * of_pairs[2 * i + 1];
    }
    for (size_t i = 0; i < step.used; ++i) {
      input[place(i)] = pairs[2 * i + 1] * of_pairs[2 * i + 1] - probabilities[place(i)] / total * mean;
    }
  });
}

// `logits` become the gradient of the token's KL divergence; `wanted` are those of the source.
void DifferentiateDivergence(const Tape& tape, const CompareStep& step, size_t count, float* logits,
                             float* wanted) {
  const ForwardKernels& forward = tape.ubatch.forward;
  float largest = 0, sum = 0;
  std::vector<float> slopes;
  if (step.source.softcap != 0) forward.log_sum_block(wanted, count, step.source.softcap, &largest, &sum);
  if (step.file.softcap != 0) {
    forward.log_sum_block(logits, count, step.file.softcap, &largest, &sum);
    slopes.assign(logits, logits + count);
    for (float& z : slopes) z = 1.0f - (z / step.file.softcap) * (z / step.file.softcap);
  }
  tape.backward.softmax(wanted, count);
  tape.backward.softmax(logits, count);
  forward.add_weighted(wanted, -1.0f, count, logits);
  forward.multiply(slopes.data(), slopes.size(), logits);
}

// The loss is the sum of the divergences of the compared positions, without the last.
void Differentiate(Tape& tape, TapeEntry& entry, const CompareStep& step) {
  RunningUbatch& ubatch = tape.ubatch;
  const size_t vocabulary = ubatch.layer.spec.weights[step.file.weight].rows;
  const size_t middle = ubatch.positions / 2, end = ubatch.positions - 1;
  const size_t span = std::min(ubatch.positions, CeilDivide(kLogitsMax, vocabulary));
  const Buffer logits = tape.pool.Take(span * vocabulary);
  const Buffer wanted = tape.pool.Take(span * vocabulary);
  float* const input = tape.Gradient(step.file.from);
  for (size_t first = step.first == 0 ? middle : std::min(step.first, middle); first < end; first += span) {
    const size_t tokens = std::min(span, end - first);
    const auto multiply = [&](const Logits& of, float* into) {
      const size_t width = ubatch.Width(of.from);
      Multiply(tape, ubatch.team, {ubatch.Weight(of.weight), 0, vocabulary},
               ListRows(entry.before[of.from] + first * width, tokens, width), into);
    };
    multiply(step.file, logits.get());
    multiply(step.source, wanted.get());
    ubatch.ForEach(tokens, [&](size_t t, size_t) {
      DifferentiateDivergence(tape, step, vocabulary, &logits[t * vocabulary], &wanted[t * vocabulary]);
    });
    AddInputGradient(tape, ubatch.team, {ubatch.Weight(step.file.weight), 0, vocabulary}, logits.get(),
                     tokens, input + first * ubatch.Width(step.file.from));
  }
}

}  // namespace
}  // namespace quantd

#endif
