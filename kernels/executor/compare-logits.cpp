#include "executor/compare-logits.h"

#include <algorithm>

#include "executor/linear.h"

namespace quantd {
namespace {

// Tokens per round, at most; each round reads and decodes the whole vocabulary.
constexpr size_t kWorkItemTokens = 256;
constexpr size_t kWorkItemTokensMin = 32;
constexpr size_t kLogitBlock = 256;

size_t FirstCompared(const Ubatch& ubatch, const CompareStep& step) {
  return step.first == 0 ? ubatch.positions / 2 : std::min(step.first, ubatch.positions / 2);
}

// Equal rounds, as many for each thread. They take their tokens from several chunks if those are short.
size_t RoundTokens(const Ubatch& ubatch, const CompareStep& step) {
  const size_t tokens = ubatch.chunks * (ubatch.positions - FirstCompared(ubatch, step));
  const size_t rounds = ubatch.members * CeilDivide(tokens, ubatch.members * kWorkItemTokens);
  return std::max(CeilDivide(tokens, rounds), std::min(tokens, kWorkItemTokensMin));
}

// One model's running softmax state for one token.
struct Softmax {
  float largest = -__builtin_inff();
  float target = 0;
  size_t top = 0;
  double sum = 0;  // Of exp(logit - largest).
};

// One of the two models in a round.
class Side {
 public:
  Side(Arena& arena, const Ubatch& ubatch, const Logits& of, size_t tokens)
      : of_(of),
        weight_(ubatch.Weight(of.weight)),
        matmuls_(ubatch.MatmulFor(weight_)),
        packed_(arena.Take<uint8_t>(matmuls_.packed_bytes(tokens, weight_.columns))),
        logits_(arena.Take<float>(tokens * kLogitBlock)) {}

  void Pack(const RunningUbatch& ubatch, const size_t* places, size_t tokens) {
    const float* rows[kWorkItemTokens];
    for (size_t t = 0; t < tokens; ++t) rows[t] = ubatch.Rows(of_.from) + places[t] * weight_.columns;
    PackInput(matmuls_, weight_, rows, tokens, packed_);
  }

  void Multiply(size_t row, size_t count, size_t tokens) {
    MultiplyRows(matmuls_, weight_, row, count, packed_, tokens, logits_, kLogitBlock);
  }

  // Softcaps the block of token t and adds it. Returns the factor of what was summed before.
  double Add(const ForwardKernels& forward, size_t t, size_t row, size_t count, float target) {
    float* const z = Block(t);
    Softmax& all = so_far[t];
    float largest = 0;
    float sum = 0;
    forward.log_sum_block(z, count, of_.softcap, &largest, &sum);
    double kept = 1;
    if (largest > all.largest) {
      kept = forward.exp(all.largest - largest);
      all.largest = largest;
      all.top = row + static_cast<size_t>(std::find(z, z + count, largest) - z);
    }
    all.sum = all.sum * kept + double{sum} * double{forward.exp(largest - all.largest)};
    if (target >= static_cast<float>(row) && target < static_cast<float>(row + count)) {
      all.target = z[static_cast<size_t>(target) - row];
    }
    return kept;
  }

  float* Block(size_t t) const { return logits_ + t * kLogitBlock; }

  Softmax so_far[kWorkItemTokens];

 private:
  const Logits& of_;
  const LoadedWeight& weight_;
  const MatmulKernel& matmuls_;
  uint8_t* const packed_;
  float* const logits_;  // (tokens of a round, kLogitBlock)
};

// `places` are the indexes of the tokens in the micro-batch.
void CompareTokens(const RunningUbatch& ubatch, const CompareStep& step, const size_t* places,
                   size_t tokens, Arena arena) {
  Side source(arena, ubatch, step.source, tokens);
  Side file(arena, ubatch, step.file, tokens);
  source.Pack(ubatch, places, tokens);
  file.Pack(ubatch, places, tokens);
  const float* const targets = ubatch.Rows(step.targets);
  const size_t rows = ubatch.layer.spec.weights[step.file.weight].rows;
  double differences[kWorkItemTokens] = {};
  for (size_t row = 0; row < rows && !ubatch.stop.load(); row += kLogitBlock) {
    const size_t count = std::min(kLogitBlock, rows - row);
    source.Multiply(row, count, tokens);
    file.Multiply(row, count, tokens);
    for (size_t t = 0; t < tokens; ++t) {
      const float target = targets[places[t]];
      file.Add(ubatch.forward, t, row, count, target);
      double sum = differences[t] * source.Add(ubatch.forward, t, row, count, target);
      const float* const z = source.Block(t);
      const float* const other = file.Block(t);
      float shares[kLogitBlock];
      ubatch.forward.exp_block(z, count, source.so_far[t].largest, shares);
      for (size_t i = 0; i < count; ++i) sum += double{shares[i]} * double{z[i] - other[i]};
      differences[t] = sum;
    }
  }
  for (size_t t = 0; t < tokens; ++t) {
    const Softmax& p = source.so_far[t];
    const Softmax& q = file.so_far[t];
    const double shift = double{q.largest} - double{p.largest};
    float* const into = ubatch.Rows(step.into) + places[t] * kCompareNumbers;
    into[0] = static_cast<float>(q.sum / p.sum);
    into[1] = static_cast<float>(differences[t] / p.sum + shift);
    into[2] = static_cast<float>(double{p.target} - double{q.target} + shift);
    into[3] = p.top == q.top ? 1.0f : 0.0f;
  }
}

}  // namespace

CompareSteps::CompareSteps(Arena& arena, const Ubatch& ubatch) {
  for (const Step& step : ubatch.layer.spec.steps) {
    const auto* const compare = std::get_if<CompareStep>(&step);
    if (compare == nullptr) continue;
    Arena counted(nullptr);
    const size_t tokens = RoundTokens(ubatch, *compare);
    const Side source(counted, ubatch, compare->source, tokens);
    const Side file(counted, ubatch, compare->file, tokens);
    member_bytes_ = std::max(member_bytes_, counted.used());
  }
  memory_ = arena.Take<uint8_t>(ubatch.members * member_bytes_);
}

void CompareSteps::Run(RunningUbatch& ubatch, const CompareStep& step) const {
  std::fill_n(ubatch.Rows(step.into), ubatch.tokens * kCompareNumbers, 0.0f);
  const size_t first = FirstCompared(ubatch, step);
  const size_t compared = ubatch.positions - first;  // Of each chunk.
  const size_t round = RoundTokens(ubatch, step);
  ubatch.ForEach(CeilDivide(ubatch.chunks * compared, round), [&](size_t index, size_t member) {
    const size_t tokens = std::min(round, ubatch.chunks * compared - index * round);
    size_t places[kWorkItemTokens];
    for (size_t t = 0, at = index * round; t < tokens; ++t, ++at) {
      places[t] = at / compared * ubatch.positions + first + at % compared;
    }
    CompareTokens(ubatch, step, places, tokens, Arena(memory_ + member * member_bytes_));
  });
}

}  // namespace quantd
