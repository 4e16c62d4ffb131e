// Runs the operations of one layer over a micro-batch, on a team of threads.
//
//   PreparedLayer + micro-batch ──▶ RunLayer ──▶ activations in place, sums, bad chunks
//
// Order, memory and threads are here; arithmetic is in the kernels (forward.h). A micro-batch's
// memory is all provided by the caller; nothing that grows with the micro-batch is allocated. Read
// next: micro-batch.h, which the parts share, then executor.cpp, linear.h, moe.h.
#ifndef QUANTD_CPU_EXECUTOR_EXECUTOR_H_
#define QUANTD_CPU_EXECUTOR_EXECUTOR_H_

#include <vector>

#include "cpu/executor/weights.h"

namespace quantd {

struct PreparedLayer {
  LayerSpec spec;  // Has passed CheckLayer.
  LoadedWeights loaded;
};

struct UbatchRequest {
  size_t chunks;
  size_t positions;  // Of a chunk; chunks * positions <= kTokensMax.
  // (tokens, width) of each register that holds activations, in the order of the registers.
  std::vector<float*> state;
  // Of ScratchBytes, at any alignment.
  uint8_t* scratch;
  // Of SumsBytes, at any alignment; null where nothing is collected.
  uint8_t* sums;
  // Indexes of the weights that this micro-batch multiplies by as Q4_0 would hold them.
  std::vector<size_t> rounded = {};
  // Whether the sums are still zeros, which a graphics card then need not upload.
  bool are_sums_empty = false;
};

struct UbatchReply {
  bool stopped = false;
  bool file_shrunk = false;
  // Chunks with a number that is not finite, ascending. DET-1.md §12.
  std::vector<uint32_t> bad;
};

size_t ScratchBytes(const PreparedLayer& layer, const ForwardKernels& forward, size_t threads,
                    size_t chunks, size_t positions);

// Checks `stop` between work items of a few milliseconds; after a stop, activations and sums are
// invalid.
UbatchReply RunLayer(const PreparedLayer& layer, const Kernels& kernels,
                   const ForwardKernels& forward, Team& team, const UbatchRequest& request,
                   const std::atomic<bool>& stop);

}  // namespace quantd

#endif
