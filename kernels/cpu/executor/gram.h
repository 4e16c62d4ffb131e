// Accumulates the Gram matrix Σ x xᵀ of an input, for refining. docs/internals/refine.md.
//
//   rows of one chunk ──▶ weighted, transposed (as tokens and as weights) ──▶ matmul ──▶ triangle
//
// Each entry gets its chunks in their order, so that neither micro-batches nor threads change a
// bit.
#ifndef QUANTD_CPU_EXECUTOR_GRAM_H_
#define QUANTD_CPU_EXECUTOR_GRAM_H_

#include <span>

#include "cpu/executor/micro-batch.h"

namespace quantd {

class GramSteps {
 public:
  // Memory for all Gram matrices of the layer.
  GramSteps(Arena& arena, const Ubatch& ubatch);

  void Run(RunningUbatch& ubatch, const GramStep& step);

  // The rows that one chunk adds to one matrix of a statistic.
  struct Part {
    size_t matrix;
    size_t first;
    size_t count;
  };

  // The parts cover `rows` without gaps, sorted by matrix and chunk. weigh(row) is its token's factor.
  template <typename Weigh>
  void Add(RunningUbatch& ubatch, Index statistic, const float* rows, const std::vector<Part>& parts,
           const Weigh& weigh) {
    const size_t count = parts.back().first + parts.back().count;
    weights_.resize(count);
    ubatch.ForEach(CeilDivide(count, kWeighedRows), [&](size_t index, size_t) {
      const size_t first = index * kWeighedRows;
      for (size_t t = first; t < count && t < first + kWeighedRows; ++t) weights_[t] = weigh(t);
    });
    AddWeighted(ubatch, statistic, rows, parts);
  }

 private:
  static constexpr size_t kWeighedRows = 64;

  // One span of a part's columns, and where it is added.
  struct Term {
    GramChunk chunk;
    float* triangle;
  };

  void AddWeighted(RunningUbatch& ubatch, Index statistic, const float* rows,
                   const std::vector<Part>& parts);
  void AddTerms(RunningUbatch& ubatch, std::span<Term> terms) const;
  void AddBatch(RunningUbatch& ubatch, std::span<const Term> terms) const;

  std::vector<float> weights_;  // One for each row.
  size_t packed_bytes_ = 0;
  uint8_t* packed_ = nullptr;   // By strip.
  const GramKernel* integers_ = nullptr;
};

}  // namespace quantd

#endif
