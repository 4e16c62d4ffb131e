// The chunks of a call that pass a layer on the card together, and the steps that they take there.
#ifndef QUANTD_GPU_SLICE_H_
#define QUANTD_GPU_SLICE_H_

#include "gpu/device/statistics.h"
#include "gpu/weights.h"

namespace quantd::gpu {

// The sums of a layer, which stay on the card for all slices.
struct Sums {
  struct Rows {
    Index statistic;
    size_t matrix;
    size_t count;
  };

  uint8_t* memory = nullptr;  // Null where nothing is collected.
  // The host knows how many rows each sum and each Gram matrix has got, and adds those numbers itself.
  std::vector<Rows> counted;
  std::vector<Rows> counted_in_gram;
};

struct Slice {
  Work& work;
  const LayerSpec& layer;
  Weights& weights;
  Sums& sums;
  uint32_t* is_bad;  // On the card. The CPU finds out which chunks are.
  size_t spare_bytes;  // What a step that works in batches should take at most.
  size_t chunks;
  size_t positions;
  std::vector<float*> registers = {};

  size_t Tokens() const { return chunks * positions; }
  size_t Width(Index index) const { return layer.registers[index].width; }
  size_t Numbers(Index index) const { return Tokens() * Width(index); }
  float* Rows(Index index) const { return registers[index]; }
};

// Whether the card has kernels for all steps of the layer.
bool CanRun(const LayerSpec& layer);

// Checks `stop` between steps.
void RunSteps(Slice& slice, const std::atomic<bool>& stop);

// attention.cpp
void Run(Slice& slice, const AttentionStep& step);
void Run(Slice& slice, const HeadGramStep& step);
// experts.cpp
void Run(Slice& slice, const ExpertsStep& step);
// logits.cpp
void Run(Slice& slice, const LossStep& step);
void Run(Slice& slice, const CompareStep& step);
// sums.cpp
void Run(Slice& slice, const CollectStep& step);
void Run(Slice& slice, const GramStep& step);
// The parts are sorted by matrix and chunk. `order` has the row of `from` for each of their rows, or is null.
void Collect(Slice& slice, Index statistic, const float* from, size_t stride, const uint32_t* order,
             const std::vector<ChunkRows>& parts);
void AddGram(Slice& slice, Index statistic, const float* from, const float* factors,
             const std::vector<ChunkRows>& parts);

}  // namespace quantd::gpu

#endif
