// Runs one chunk through a layer whose weights have trainable factors, forward or backward.
//
//   state + factors ──▶ forward, with every version of every register kept (tape.h) ──▶ state
//   gradients of the state after the layer ──▶ the adjoints, last step first ──▶ those before it
//
// DET-1.md §19. A backward pass repeats the forward pass, so a caller keeps only the layer's input.
#ifndef QUANTD_CPU_BACKWARD_TUNED_LAYER_H_
#define QUANTD_CPU_BACKWARD_TUNED_LAYER_H_

#include "cpu/backward/backward.h"
#include "cpu/backward/buffers.h"
#include "cpu/executor/executor.h"

namespace quantd {

// One for each row of a matrix, or for each number of a norm or a router.
struct Factors {
  size_t count = 0;  // 0 if the weight has none.
  const float* values = nullptr;
  float* gradients = nullptr;  // Of a backward pass, which adds to them.
};

struct TunedRequest {
  size_t positions;
  std::vector<float*> state;      // As in UbatchRequest; a backward pass leaves it as it is.
  std::vector<float*> gradients;  // One for each of `state`, replaced in place; none in a forward pass.
  std::vector<Factors> factors;   // By weight.
};

// An empty string, or why the layer cannot be run with these factors.
std::string CheckTuned(const PreparedLayer& layer, const std::vector<Factors>& factors);

// Numbers that are not finite pass through; the caller finds them in the results.
void RunTunedLayer(const PreparedLayer& layer, const ForwardKernels& forward,
                   const BackwardKernels& backward, Team& team, BufferPool& pool,
                   const TunedRequest& request, const std::atomic<bool>& stop);

}  // namespace quantd

#endif
