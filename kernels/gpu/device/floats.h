// The kernels that multiply in binary32: the matmul of DET-1.md §6, and attention, §8.
#ifndef QUANTD_GPU_DEVICE_FLOATS_H_
#define QUANTD_GPU_DEVICE_FLOATS_H_

#include "gpu/device/launch.h"

namespace quantd::gpu {

// An item of a matmul is a tile of this many rows and columns.
inline constexpr uint32_t kFloatTile = 64;

constexpr uint32_t CountFloatTiles(size_t count) {
  return static_cast<uint32_t>((count + kFloatTile - 1) / kFloatTile);
}

struct FloatProduct {
  QUANTD_KERNEL_OF("floats", MultiplyFloats, kGroups);
  const float* tokens;
  const uint32_t* order;  // The row of `tokens` for each token, or null.
  const float* weights;
  float* into;
  uint32_t token_count;
  uint32_t row_count;
  uint32_t columns;
  uint32_t token_stride;
  uint32_t into_stride;
};

// Some of the heads of all chunks, counted through.
struct AttentionHeads {
  const float* queries;
  const float* keys;
  const float* values;
  float* into;
  const float* sinks;  // Or null.
  float* scores;       // (count, positions, positions)
  float* totals;       // (count, positions)
  uint32_t first;
  uint32_t count;
  uint32_t heads;
  uint32_t key_heads;
  uint32_t width;
  uint32_t positions;
  uint32_t window;
  float scale;
};

inline constexpr Kernel kScoreKeys = {"floats", "ScoreKeys", Layout::kGroups};
// An item is kGroupRows queries.
inline constexpr Kernel kWeighKeys = {"floats", "WeighKeys", Layout::kGroups};
inline constexpr Kernel kSumValues = {"floats", "SumValues", Layout::kGroups};

}  // namespace quantd::gpu

#endif
