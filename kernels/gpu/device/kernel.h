// What every module of kernels starts with: its device, and helpers for groups of threads.
#ifndef QUANTD_GPU_DEVICE_KERNEL_H_
#define QUANTD_GPU_DEVICE_KERNEL_H_

#ifdef QUANTD_EMULATED
#include "gpu/emulator/emulated.h"
#else
#include "gpu/device/nvidia.h"
#endif

QUANTD_BEGIN_MATH
#include "math/forward/forward-lanes.h"
QUANTD_END_MATH

namespace quantd::gpu {
namespace {

using Number = Float<1>;

template <typename Value>
constexpr Value Least(Value a, Value b) {
  return a < b ? a : b;
}

// The last of `count` ranges whose `first_item` is at most `item`.
template <typename Range>
const Range& FindRange(const Range* ranges, uint32_t count, uint32_t item) {
  uint32_t low = 0;
  for (uint32_t high = count; high - low > 1;) {
    const uint32_t middle = (low + high) / 2;
    (ranges[middle].first_item <= item ? low : high) = middle;
  }
  return ranges[low];
}

// A group takes kGroupRows rows, with a thread for each lane of DET-1.md §4.
static_assert(kGroupRows * kSumLanes == kGroupThreads);

// of_lane(row, lane) runs down one lane; then use(row, lane, result) gets the row's joined lanes.
template <typename OfLane, typename Join, typename Use>
void JoinRows(uint32_t group, uint32_t rows, const OfLane& of_lane, const Join& join, const Use& use) {
  struct Lanes {
    float of[kGroupRows][kSumLanes];
  };
  auto& lanes = Shared<Lanes>().of;
  const auto for_lanes = [&](const auto& visit) {
    ForThreads([&](int thread) {
      const uint32_t row = group * kGroupRows + thread / kSumLanes;
      if (row < rows) visit(row, thread % kSumLanes, lanes[thread / kSumLanes]);
    });
  };
  for_lanes([&](uint32_t row, int lane, float* all) { all[lane] = of_lane(row, lane); });
  for_lanes([&](uint32_t row, int lane, const float* all) {
    float own[kSumLanes];
    for (int l = 0; l < kSumLanes; ++l) own[l] = all[l];
    use(row, lane, JoinLanes(own, join));
  });
}

constexpr auto kSum = [](float a, float b) { return a + b; };

// One lane of a dot product.
[[maybe_unused]] inline float DotLane(const float* left, const float* right, uint32_t count, int lane) {
  Number sum = Number::Set(0.0f);
  // Many loads are under way at once, since each takes hundreds of cycles.
#pragma GCC unroll 16
  for (uint32_t i = lane; i < count; i += kSumLanes) {
    sum = Fma(Number::Load(left + i), Number::Load(right + i), sum);
  }
  return sum.v;
}

}  // namespace
}  // namespace quantd::gpu

#endif
