// Accumulates the Gram matrix Σ x xᵀ of an input, for refining. docs/internals/refine.md.
//
//   rows of one chunk ──▶ weighted, transposed (as tokens and as weights) ──▶ matmul ──▶ triangle
//
// Chunks are added one by one in their order, so that neither micro-batches nor threads change a
// bit.
#ifndef QUANTD_EXECUTOR_GRAM_H_
#define QUANTD_EXECUTOR_GRAM_H_

#include "executor/micro-batch.h"

namespace quantd {

class GramSteps {
 public:
  // Memory for all Gram matrices of the layer.
  GramSteps(Arena& arena, const Ubatch& ubatch);

  void Run(RunningUbatch& ubatch, const GramStep& step);

  // Adds `count` rows of one chunk to a Gram matrix. weigh(row) is Weight of its token.
  template <typename Weigh>
  void Add(RunningUbatch& ubatch, Index statistic, size_t matrix, const float* rows, size_t count,
           const Weigh& weigh) {
    ubatch.ForEach(CeilDivide(count, kWeighedRows), [&](size_t index, size_t) {
      const size_t first = index * kWeighedRows;
      for (size_t t = first; t < count && t < first + kWeighedRows; ++t) weights_[t] = weigh(t);
    });
    AddWeighted(ubatch, statistic, matrix, rows, count);
  }

  // Of a token whose hidden state is `hidden`, with `share` times `branch`, if there is one, in
  // each of its streams of `width` numbers.
  static float Weight(const float* hidden, size_t width, size_t streams = 1,
                      const float* branch = nullptr, float share = 0);

 private:
  static constexpr size_t kWeighedRows = 64;

  void AddWeighted(RunningUbatch& ubatch, Index statistic, size_t matrix, const float* rows,
                   size_t count);
  void AddSpan(RunningUbatch& ubatch, const float* rows, size_t stride, size_t count, size_t width,
               float* triangle);
  void AddInIntegers(RunningUbatch& ubatch, const GramChunk& chunk, float* triangle) const;

  size_t strip_bytes_ = 0;  // Packed.
  size_t numbers_ = 0;      // A member.
  float* weights_ = nullptr;    // (positions)
  uint8_t* packed_ = nullptr;   // By strip.
  const GramKernel* integers_ = nullptr;  // If set, the following are not needed.
  float* own_ = nullptr;        // (members, numbers)
  uint8_t* rounded_ = nullptr;  // (columns, rows) of bfloat16.
};

}  // namespace quantd

#endif
