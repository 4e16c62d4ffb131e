// The kernels that turn stored rows into numbers, and that move or check rows.
//
// Unless a comment names it, an item is one number.
#ifndef QUANTD_GPU_DEVICE_ROWS_H_
#define QUANTD_GPU_DEVICE_ROWS_H_

#include "gpu/device/launch.h"

namespace quantd::gpu {

// For the formats that store each number by itself.
struct WidenNumbers {
  QUANTD_KERNEL_OF("rows", Widen, kItems);
  uint32_t format;
  const uint8_t* from;
  float* into;
};

// An item is a block.
struct DecodeBlocks {
  QUANTD_KERNEL_OF("rows", Decode, kItems);
  uint32_t format;
  const uint8_t* blocks;
  float* into;
};

// To Q4_0 and back, DET-1.md §11. An item is a block.
struct RoundForProbe {
  QUANTD_KERNEL_OF("rows", Probe, kItems);
  float* values;
  uint32_t gain;
};

// To bfloat16 and back.
struct NarrowNumbers {
  QUANTD_KERNEL_OF("rows", Narrow, kItems);
  float* values;
};

// Later kernels may assume finite numbers, so it replaces the others with 0.
struct CheckNumbers {
  QUANTD_KERNEL_OF("rows", Check, kItems);
  float* values;
  uint32_t* is_bad;
};

struct GatherRows {
  QUANTD_KERNEL_OF("rows", Gather, kItems);
  const float* from;
  const uint32_t* order;  // The row of `from` for each row.
  const float* factors;   // Or null: one for each column, then for each row of the result.
  float* into;
  uint32_t columns;
};

// An item is a byte.
struct ScatterRows {
  QUANTD_KERNEL_OF("rows", Scatter, kItems);
  const uint8_t* from;
  const uint32_t* order;  // The row of `into` for each row.
  uint8_t* into;
  uint32_t row_bytes;
};

}  // namespace quantd::gpu

#endif
