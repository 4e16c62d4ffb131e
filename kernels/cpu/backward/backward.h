// The kernel table of one instruction set for what only a backward pass needs, DET-1.md §19.
//
//   tuned-layer.h (order, memory, threads) ──▶ BackwardKernels ──▶ backward-ops.cpp
//
// As in forward.h, kernels are single-threaded, check nothing and allocate nothing.
#ifndef QUANTD_CPU_BACKWARD_BACKWARD_H_
#define QUANTD_CPU_BACKWARD_BACKWARD_H_

#include "math/forward/forward.h"

namespace quantd {

// Element (row, column) is at numbers[row * stride + column * step].
struct MatrixView {
  const float* numbers;
  size_t stride;
  size_t step = 1;
  MatrixView Transposed() const { return {numbers, step, stride}; }
};

// into (rows, columns) += left (rows, depth) · right (depth, columns)
struct MatrixProduct {
  MatrixView left;
  const float* right;
  size_t right_stride;
  float* into;
  size_t into_stride;
  size_t rows;
  size_t depth;
  size_t columns;
};

// The kernels add to the gradients of the inputs, which may be the same numbers.
struct GateAdjoint {
  Activation activation;  // Gelu, silu or sigmoid.
  const float* gate;
  const float* up;
  const float* gradient;
  size_t count;
  float* gate_gradient;
  float* up_gradient;
};

// Each has the strides of its counterpart in the head, except queries and keys: a head has its own,
// `value_stride` apart. The kernel adds to all but `output`.
struct DeltaGradients {
  const float* output;
  float* queries;
  float* keys;
  float* values;
  float* decays;
  float* strengths;
};

// The adjoint of the delta rule keeps the state of every so many positions, and recomputes the rest.
inline constexpr size_t kDeltaSegment = 32;

constexpr size_t DeltaScratchNumbers(size_t positions, size_t width) {
  return (positions / kDeltaSegment + kDeltaSegment + 3) * width * width;
}

struct BackwardKernels {
  void (*add_matrix_product)(const MatrixProduct& product);
  // sum[i] = fma(left[i], right[i], sum[i]).
  void (*add_products)(const float* left, const float* right, size_t count, float* sum);
  // Logits become probabilities.
  void (*softmax)(float* logits, size_t count);
  void (*gate)(const GateAdjoint& adjoint);
  // The head's values are its inputs, and stay as they are.
  void (*delta)(const DeltaHead& head, const DeltaGradients& gradients, float* scratch);
};

namespace scalar {
extern const BackwardKernels kBackward;
}
namespace avx2 {
extern const BackwardKernels kBackward;
}
namespace avx512 {
extern const BackwardKernels kBackward;
}
namespace neon {
extern const BackwardKernels kBackward;
}

// The table that goes with a forward table that runs here.
const BackwardKernels* PickBackward(const ForwardKernels& forward);

// Null, or the name of a kernel whose vectors give other bits than single numbers do.
const char* RunBackwardSelfTest(const BackwardKernels& backward);

}  // namespace quantd

#endif
