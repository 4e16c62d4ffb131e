#include "cpu/executor/compare-logits.h"

#include <algorithm>

#include "cpu/executor/linear.h"

namespace quantd {
namespace {

// Tokens per round, at most; each round reads and decodes the whole vocabulary.
constexpr size_t kRoundTokens = 256;
constexpr size_t kWorkItemTokens = 4;

// Equal rounds. They take their tokens from several chunks if those are short.
struct Rounds {
  size_t tokens;
  // If each thread can have rounds of its own, no thread ever waits. Otherwise the team shares each round.
  size_t at_once;
};

Rounds PlanRounds(const Ubatch& ubatch, const CompareStep& step) {
  const size_t tokens = ubatch.chunks * (ubatch.positions - step.FirstCompared(ubatch.positions));
  const size_t at_once = 2 * tokens >= ubatch.members * kRoundTokens ? ubatch.members : 1;
  return {CeilDivide(tokens, at_once * CeilDivide(tokens, at_once * kRoundTokens)), at_once};
}

// One of the two models in a round. It holds a block of logits for each thread.
class Side {
 public:
  Side(Arena& arena, const Ubatch& ubatch, const Logits& of, size_t tokens, size_t threads)
      : of_(of),
        weight_(ubatch.Weight(of.weight)),
        matmuls_(ubatch.MatmulFor(weight_)),
        tokens_(tokens),
        blocks_(threads),
        packed_(arena.Take<uint8_t>(matmuls_.packed_bytes(tokens, weight_.columns))),
        logits_(arena.Take<float>(blocks_ * tokens * kLogitBlock)) {}

  void Pack(const RunningUbatch& ubatch, Team& team, const size_t* places) {
    const float* rows[kRoundTokens];
    for (size_t t = 0; t < tokens_; ++t) rows[t] = ubatch.Rows(of_.from) + places[t] * weight_.columns;
    const size_t piece = PieceTokens(matmuls_);
    team.ForEach(CeilDivide(tokens_, piece), ubatch.stop, [&](size_t index, size_t) {
      const size_t first = index * piece;
      PackInput(matmuls_, weight_, rows + first, std::min(piece, tokens_ - first),
                packed_ + matmuls_.packed_bytes(first, weight_.columns));
    });
  }

  void Multiply(size_t row, size_t count) {
    MultiplyRows(matmuls_, weight_, row, count, packed_, tokens_, Block(0, row), kLogitBlock);
  }

  LogitBlock BlockOf(size_t t, size_t row, size_t count) const {
    return {Block(t, row), row, count, of_.softcap};
  }

 private:
  float* Block(size_t t, size_t row) const {
    return logits_ + (row / kLogitBlock % blocks_ * tokens_ + t) * kLogitBlock;
  }

  const Logits& of_;
  const LoadedWeight& weight_;
  const MatmulKernel& matmuls_;
  const size_t tokens_;
  const size_t blocks_;
  uint8_t* const packed_;
  float* const logits_;  // (blocks, tokens, kLogitBlock)
};

// `places` are the indexes of the tokens in the micro-batch.
void CompareTokens(const RunningUbatch& ubatch, Team& team, const CompareStep& step,
                   const size_t* places, size_t tokens, Arena arena) {
  Side source(arena, ubatch, step.source, tokens, team.size());
  Side file(arena, ubatch, step.file, tokens, team.size());
  source.Pack(ubatch, team, places);
  file.Pack(ubatch, team, places);
  const float* const targets = ubatch.Rows(step.targets);
  const size_t rows = ubatch.layer.spec.weights[step.file.weight].rows;
  Comparison so_far[kRoundTokens];
  const auto add_block = [&](size_t t, size_t row) {
    const size_t count = std::min(kLogitBlock, rows - row);
    so_far[t].Fold(ubatch.forward, source.BlockOf(t, row, count), file.BlockOf(t, row, count),
                   targets[places[t]]);
  };
  // Threads share the matmul by rows, so that each weight is decoded once, and the softmax by tokens.
  for (size_t top = 0; top < rows; top += team.size() * kLogitBlock) {
    const size_t blocks = std::min<size_t>(team.size(), CeilDivide(rows - top, kLogitBlock));
    team.ForEach(2 * blocks, ubatch.stop, [&](size_t index, size_t) {
      const size_t row = top + index % blocks * kLogitBlock;
      (index < blocks ? file : source).Multiply(row, std::min(kLogitBlock, rows - row));
    });
    team.ForEach(CeilDivide(tokens, kWorkItemTokens), ubatch.stop, [&](size_t index, size_t) {
      const size_t first = index * kWorkItemTokens;
      for (size_t t = first; t < std::min(tokens, first + kWorkItemTokens); ++t) {
        for (size_t block = 0; block < blocks; ++block) add_block(t, top + block * kLogitBlock);
      }
    });
  }
  for (size_t t = 0; t < tokens; ++t) {
    so_far[t].Finish(ubatch.Rows(step.into) + places[t] * kCompareNumbers);
  }
}

size_t RoundBytes(const Ubatch& ubatch, const CompareStep& step, const Rounds& rounds) {
  Arena counted(nullptr);
  const size_t threads = ubatch.members / rounds.at_once;
  const Side source(counted, ubatch, step.source, rounds.tokens, threads);
  const Side file(counted, ubatch, step.file, rounds.tokens, threads);
  return counted.used();
}

}  // namespace

CompareSteps::CompareSteps(Arena& arena, const Ubatch& ubatch) {
  size_t bytes = 0;
  for (const Step& step : ubatch.layer.spec.steps) {
    const auto* const compare = std::get_if<CompareStep>(&step);
    if (compare == nullptr) continue;
    // The same memory must also serve fewer chunks, whose rounds can be longer.
    const size_t tokens = ubatch.chunks * (ubatch.positions - compare->FirstCompared(ubatch.positions));
    const Rounds longest = {std::min(tokens, kRoundTokens), PlanRounds(ubatch, *compare).at_once};
    bytes = std::max(bytes, longest.at_once * RoundBytes(ubatch, *compare, longest));
  }
  memory_ = arena.Take<uint8_t>(bytes);
}

void CompareSteps::Run(RunningUbatch& ubatch, const CompareStep& step) const {
  std::fill_n(ubatch.Rows(step.into), ubatch.tokens * kCompareNumbers, 0.0f);
  const size_t first = step.FirstCompared(ubatch.positions);
  const size_t compared = ubatch.positions - first;  // Of each chunk.
  const Rounds rounds = PlanRounds(ubatch, step);
  const auto run_round = [&](size_t index, Team& team, uint8_t* memory) {
    const size_t tokens = std::min(rounds.tokens, ubatch.chunks * compared - index * rounds.tokens);
    size_t places[kRoundTokens];
    for (size_t t = 0, at = index * rounds.tokens; t < tokens; ++t, ++at) {
      places[t] = at / compared * ubatch.positions + first + at % compared;
    }
    CompareTokens(ubatch, team, step, places, tokens, Arena(memory));
  };
  const size_t count = CeilDivide(ubatch.chunks * compared, rounds.tokens);
  if (rounds.at_once == 1) {
    for (size_t index = 0; index < count; ++index) run_round(index, ubatch.team, memory_);
    return;
  }
  const size_t bytes = RoundBytes(ubatch, step, rounds);
  ubatch.ForEach(count, [&](size_t index, size_t member) {
    Team alone(1);
    run_round(index, alone, memory_ + member * bytes);
  });
}

}  // namespace quantd
