// Runs matmul steps (a register times the rows of a weight), and computes the loss from the logits.
//
//   register ──Pack──▶ panels, kept while the register stays as it is ──Multiply──▶ register
//
// A work item is some rows of the weight times some spans of tokens: the rows stay in the L2 cache of
// the thread, the panels in a cache that threads share.
#ifndef QUANTD_CPU_EXECUTOR_LINEAR_H_
#define QUANTD_CPU_EXECUTOR_LINEAR_H_

#include "cpu/executor/micro-batch.h"

namespace quantd {

// With fewer rows, the widest integer tiles would have idle lanes.
inline constexpr size_t kIntegerRowsMin = 64;

// Tokens that are packed together, in whole panels: enough that what a kernel does to a row before
// it multiplies by it is amortized.
size_t SpanTokens(const MatmulKernel& matmuls);

// The tokens that one work item packs. Such pieces of a span, back to back, are the packed span.
size_t PieceTokens(const MatmulKernel& matmuls);

struct WorkItemSize {
  size_t rows;
  size_t spans;
};

// Where `spans` spans of this many tokens wait for all `rows` of a weight: at most what the matmul
// kernels ask for, less if work items would be too long or too few for the team.
WorkItemSize SizeWorkItems(const MatmulKernel& matmuls, size_t columns, size_t rows, size_t span,
                           size_t spans, size_t members);

// Packs the inputs of `tokens` tokens as the weight takes them. It may change the pointers in `rows`.
void PackInput(const MatmulKernel& matmuls, const LoadedWeight& weight, const float** rows,
               size_t tokens, uint8_t* into);

// Rows [first, first + count) of a weight times `tokens` packed ones, into (tokens, stride) where
// the first of those rows has its column.
void MultiplyRows(const MatmulKernel& matmuls, const LoadedWeight& weight, size_t first,
                  size_t count, const uint8_t* packed, size_t tokens, float* into, size_t stride);

class MatmulSteps {
 public:
  // Memory for every matmul and loss of the layer.
  MatmulSteps(Arena& arena, const Ubatch& ubatch);

  void Run(RunningUbatch& ubatch, const MatmulStep& step);
  void Run(RunningUbatch& ubatch, const LossStep& step);
  // Another step has written the register.
  void Forget(Index written);

 private:
  struct Shape {
    size_t span;        // Tokens.
    size_t spans;       // Of a micro-batch.
    size_t span_bytes;  // Packed.
  };
  static Shape ShapeOf(const Ubatch& ubatch, const LoadedWeight& weight);
  void Reserve(const Ubatch& ubatch, const LoadedWeight& weight);
  // One run of the register, unless it is there already.
  void Pack(RunningUbatch& ubatch, Index from, const LoadedWeight& weight, size_t run = 0);
  void MultiplyRun(RunningUbatch& ubatch, const MatmulStep& step, size_t run);
  void LossOfSpan(RunningUbatch& ubatch, const LossStep& step, size_t first_row, size_t span,
                  float* logits) const;

  size_t packed_bytes_ = 0;
  size_t span_max_ = 0;
  size_t logits_ = 0;  // Numbers a member.
  const float** rows_ = nullptr;  // (members, span_max)
  uint8_t* packed_ = nullptr;
  float* logits_at_ = nullptr;  // (members, logits)
  // What is currently packed, and for which weights.
  Index packed_of_ = kNone;
  const MatmulKernel* packed_for_ = nullptr;
  size_t packed_block_ = 0;
};

}  // namespace quantd

#endif
