#include "math/refine/keep-grid.h"

#include "math/formats.h"
#include "math/simd/rounding.h"

namespace quantd {
namespace {

constexpr size_t kElements = kFormats[kQ4_0].block_elements;
// In steps. Rounding to bfloat16 moves a weight, and the one that gives the step, by up to 1/32 each.
constexpr float kTolerance = 1.0f / 16;

float Size(float value) { return value < 0 ? -value : value; }

// Whether every value is near a multiple of `step`; none is larger than 8 steps.
bool FindLevels(const float* values, float step, float* levels) {
  for (size_t i = 0; i < kElements; ++i) {
    const float steps = values[i] / step;
    levels[i] = (steps + 12582912.0f) - 12582912.0f;
    if (!(Size(steps - levels[i]) <= kTolerance && levels[i] <= 7)) return false;
  }
  return true;
}

void KeepBlock(const float* values, uint8_t* block) {
  float largest = 0;
  for (size_t i = 0; i < kElements; ++i) {
    if (Size(values[i]) > Size(largest)) largest = values[i];
  }
  // A grid of fewer than 4 steps is part of that of 6.
  for (int steps = 8; steps >= 4 && largest != 0; --steps) {
    float levels[kElements];
    if (!FindLevels(values, largest / static_cast<float>(-steps), levels)) continue;
    float along = 0;
    float squares = 0;
    for (size_t i = 0; i < kElements; ++i) {
      along = along + levels[i] * values[i];
      squares = squares + levels[i] * levels[i];
    }
    const uint16_t scale = HalfFromFloat(along / squares);
    if ((scale & kHalfExponent) == kHalfExponent) return;
    StoreU16(block, scale);
    for (size_t i = 0; i < kElements / 2; ++i) {
      const auto code = [&](size_t at) { return static_cast<int>(levels[at]) + 8; };
      block[2 + i] = static_cast<uint8_t>(code(i) | code(i + kElements / 2) << 4);
    }
    return;
  }
}

}  // namespace

void KeepGrid(const float* values, size_t count, uint8_t* blocks) {
  for (size_t at = 0; at < count; at += kElements, blocks += kFormats[kQ4_0].block_bytes) {
    KeepBlock(values + at, blocks);
  }
}

}  // namespace quantd
