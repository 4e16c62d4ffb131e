// What the adjoints of a layer's steps share: the registers before and after each step, and gradients.
//
// Steps overwrite registers. So a step gets new memory for what it writes, and the old version stays.
// A register has one gradient, that of its current version: the adjoint of a step takes the gradient
// of its output away, which leaves zeros, and then adds to the gradients of its inputs.
#ifndef QUANTD_CPU_BACKWARD_TAPE_H_
#define QUANTD_CPU_BACKWARD_TAPE_H_

#include "cpu/backward/tuned-layer.h"
#include "cpu/executor/micro-batch.h"

namespace quantd {

// What a step keeps for its adjoint, beside the registers.
struct TapeEntry {
  std::vector<float*> before;
  std::vector<float*> after;
  std::vector<Buffer> written;
  Buffer weight;      // Of a router: with its factors.
  Buffer gate_and_up; // Of experts: a row for each token of each expert.
  Buffer outputs;     // The same.
};

struct Tape {
  RunningUbatch& ubatch;  // One chunk.
  const BackwardKernels& backward;
  BufferPool& pool;
  const std::vector<Factors>& factors;
  std::vector<Buffer> gradients;  // By register; null stands for zeros.

  size_t Numbers(Index index) const { return ubatch.tokens * ubatch.Width(index); }

  float* Gradient(Index index) {
    if (gradients[index] == nullptr) gradients[index] = pool.Zeros(ubatch.team, Numbers(index));
    return gradients[index].get();
  }

  Buffer TakeGradient(Index index) {
    Gradient(index);
    return std::move(gradients[index]);
  }

  // work(token) for every token; each has some `width` numbers.
  template <typename Work>
  void ForEachToken(size_t width, const Work& work) const {
    ubatch.ForTokens(width, [&](size_t first, size_t count) {
      for (size_t token = first; token < first + count; ++token) work(token);
    });
  }
};

// matrices.cpp. Each shares its work among `team`, which within a work item is one of a single thread.

// Rows [first, first + count) of a weight.
struct WeightRows {
  const LoadedWeight& weight;
  size_t first;
  size_t count;
};

// into (inputs, count) = the inputs times those rows, in the weight's precision.
void Multiply(const Tape& tape, Team& team, const WeightRows& rows,
              const std::vector<const float*>& inputs, float* into);
// Its adjoint: into (tokens, columns) += gradient (tokens, count) · those rows.
void AddInputGradient(const Tape& tape, Team& team, const WeightRows& rows, const float* gradient,
                      size_t tokens, float* into);
// Multiplies each of `runs` runs of numbers by the factors.
void ApplyFactors(const Tape& tape, Team& team, const Factors& factors, size_t runs, float* numbers);
// Its adjoint, in place on `gradient`.
void DifferentiateFactors(const Tape& tape, Team& team, const Factors& factors, size_t runs,
                          const float* outputs, float* gradient);
// into (columns, rows)
void Transpose(const float* from, size_t stride, size_t rows, size_t columns, float* into);
// Where each of `count` rows of this width starts.
std::vector<const float*> ListRows(const float* numbers, size_t count, size_t width);

// tuned-experts.cpp
void RunExperts(Tape& tape, TapeEntry& entry, const ExpertsStep& step);
void Differentiate(Tape& tape, TapeEntry& entry, const ExpertsStep& step);

// sequence-adjoints.cpp
void Differentiate(Tape& tape, TapeEntry& entry, const AttentionStep& step);
void Differentiate(Tape& tape, TapeEntry& entry, const ConvolveStep& step);
void Differentiate(Tape& tape, TapeEntry& entry, const DeltaStep& step);

}  // namespace quantd

#endif
