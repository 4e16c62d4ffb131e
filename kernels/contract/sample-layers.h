// Layers with seeded weights in memory, for the self-test of a back end and for its benchmark.
#ifndef QUANTD_CONTRACT_SAMPLE_LAYERS_H_
#define QUANTD_CONTRACT_SAMPLE_LAYERS_H_

#include "cpu/executor/executor.h"

namespace quantd {

struct SampleLayer {
  std::shared_ptr<PreparedLayer> layer;
  std::vector<size_t> rounded;  // As in UbatchRequest.
};

// It has every operation that a graphics card has, and widths that are no whole tiles or blocks.
SampleLayer MakeMixedLayer(Precision precision, size_t positions);

// It has nothing but `matmuls` matmuls with a square matrix.
SampleLayer MakeMatmulLayer(Precision precision, size_t width, size_t matmuls);

// Numbers for each state of a layer. The targets of a mixed layer are rows of its vocabulary.
std::vector<std::vector<float>> MakeSampleState(const LayerSpec& layer, size_t tokens);

}  // namespace quantd

#endif
