// The kernels for the operations of a layer that need no matmul. DET-1.md defines them.
//
// Unless a comment names it, an item is one number of the result.
#ifndef QUANTD_GPU_DEVICE_TOKENS_H_
#define QUANTD_GPU_DEVICE_TOKENS_H_

#include "gpu/device/launch.h"
#include "math/forward/forward.h"

namespace quantd::gpu {

// Of a router that chooses by scores, whose ranks are on a thread's stack.
inline constexpr size_t kChosenAmongMax = 1024;

// An item is kGroupRows rows.
struct NormRows {
  QUANTD_KERNEL_OF("tokens", Norm, kGroups);
  const float* from;
  float* into;
  const float* weight;  // Or null.
  uint32_t rows;
  uint32_t width;
  float epsilon;
};

// An item is kGroupRows rows.
struct DotRows {
  QUANTD_KERNEL_OF("tokens", Dot, kGroups);
  const float* left;
  const float* right;
  float* into;
  uint32_t rows;
  uint32_t width;
  uint32_t stride;
};

struct ScaleNumbers {
  QUANTD_KERNEL_OF("tokens", Scale, kItems);
  float* values;
  float factor;
};

struct MultiplyNumbers {
  QUANTD_KERNEL_OF("tokens", Multiply, kItems);
  float* values;
  const float* weights;
  uint32_t period;  // Of the weights.
};

struct AddNumbers {
  QUANTD_KERNEL_OF("tokens", Add, kItems);
  const float* left;
  const float* right;
  float* into;
  uint32_t period;  // Of `right`.
};

struct GateFunction {
  Activation activation;
  float limit;
};

struct GateNumbers {
  QUANTD_KERNEL_OF("tokens", Gate, kItems);
  GateFunction function;
  const float* gate;
  const float* up;
  float* into;
  uint32_t run;  // Numbers that share a gate.
};

struct ApplyFunction {
  QUANTD_KERNEL_OF("tokens", Apply, kItems);
  Function function;
  float* values;
};

// An item is a pair. Pair i of a head has the numbers first + i · step and second + i · step.
struct RotatePairs {
  QUANTD_KERNEL_OF("tokens", Rope, kItems);
  float* heads;
  const float* cosine;
  const float* sine;
  uint32_t heads_per_token;
  uint32_t positions;
  uint32_t width;
  uint32_t pairs;
  uint32_t first;
  uint32_t second;
  uint32_t step;
};

struct UnpairHeads {
  QUANTD_KERNEL_OF("tokens", Unpair, kItems);
  const float* from;
  float* into;
  uint32_t width;
};

struct CopyRuns {
  QUANTD_KERNEL_OF("tokens", Copy, kItems);
  const float* from;
  float* into;
  uint32_t width;
  uint32_t from_stride;
  uint32_t into_stride;
};

struct MixStreams {
  QUANTD_KERNEL_OF("tokens", Mix, kItems);
  const float* from;
  const float* shares;  // Or null.
  float* into;
  uint32_t width;
  uint32_t sources;
  uint32_t results;
};

// An item is a token.
struct RouteTokens {
  QUANTD_KERNEL_OF("tokens", Route, kLongItems);
  float* logits;
  float* routing;
  const float* scales;  // Or null.
  uint32_t experts;
  uint32_t used;
};

// An item is a token.
struct ChooseExperts {
  QUANTD_KERNEL_OF("tokens", Choose, kLongItems);
  Router router;
  const float* scores;
  float* routing;
  const float* scales;  // Or null.
};

// Each of the scales and biases may be null.
struct GateExperts {
  QUANTD_KERNEL_OF("tokens", GateOfExperts, kItems);
  GateFunction function;
  const float* both;  // (rows, 2 · inner)
  float* into;
  const uint32_t* expert_of;  // By row.
  uint32_t inner;
  const float* scales[2];  // Of gate and up.
  const float* biases[2];
};

struct BiasExperts {
  QUANTD_KERNEL_OF("tokens", BiasOfExperts, kItems);
  float* rows;
  const float* biases;
  const uint32_t* expert_of;
  uint32_t width;
};

struct CombineExperts {
  QUANTD_KERNEL_OF("tokens", Combine, kItems);
  const float* rows;
  const float* routing;
  const uint32_t* row_of;  // As in ExpertOrder.
  float* into;
  uint32_t width;
  uint32_t used;
};

// An item is a block of a token.
struct RoundInputs {
  QUANTD_KERNEL_OF("tokens", RoundInput, kItems);
  const float* from;
  const uint32_t* order;  // The row of `from` for each token, or null.
  float* into;
  uint32_t stride;
  uint32_t columns;
  uint32_t block;
};

// An item is a column of the positions of a chunk that are `dilation` apart.
struct ConvolveChunks {
  QUANTD_KERNEL_OF("sequences", Convolve, kLongItems);
  float* rows;
  const float* weights;
  uint32_t width;
  uint32_t taps;
  uint32_t positions;
  uint32_t dilation;
  bool is_linear;
};

// An item is a column of a head in a chunk.
struct Recurrence {
  float* values;
  const float* queries;
  const float* keys;
  const float* steps;  // The decays of the delta rule.
  const float* rates;
  uint32_t positions;
  uint32_t heads;
  uint32_t key_heads;
  uint32_t width;    // Of a key.
  uint32_t columns;  // Of a head.
  bool is_grouped;
};

struct DeltaColumns {
  QUANTD_KERNEL_OF("sequences", Delta, kLongItems);
  Recurrence of;
  const float* strengths;
};

struct ScanColumns {
  QUANTD_KERNEL_OF("sequences", Scan, kLongItems);
  Recurrence of;
  const float* skips;
};

}  // namespace quantd::gpu

#endif
