// Generates the inputs with which check-forward.cpp tests the matmuls.
#ifndef QUANTD_CHECKS_MATMUL_SAMPLES_H_
#define QUANTD_CHECKS_MATMUL_SAMPLES_H_

#include <string.h>

#include "math/forward/forward.h"
#include "math/simd/rounding.h"

namespace quantd {
namespace {

uint64_t Scramble(uint64_t& state) {
  state += 0x9E3779B97F4A7C15u;
  uint64_t z = state;
  z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9u;
  z = (z ^ (z >> 27)) * 0x94D049BB133111EBu;
  return z ^ (z >> 31);
}

// An integer of 12 bits from the sum of four of 10, so that every machine has the same.
float Bell(uint64_t bits) {
  const int sum = static_cast<int>((bits & 1023) + (bits >> 10 & 1023) + (bits >> 20 & 1023) +
                                   (bits >> 30 & 1023));
  return static_cast<float>(sum - 2046) * 0x1p-10f + static_cast<float>(bits >> 40) * 0x1p-36f;
}

constexpr uint32_t kMatmulSampleKinds = 5;

// Fills a row with finite numbers: bell-shaped, subnormal, around 1e30, around 2^-55, or with many zeros.
void FillMatmulSample(uint32_t kind, uint64_t seed, size_t count, float* values) {
  uint64_t state = seed * kMatmulSampleKinds + kind;
  for (size_t i = 0; i < count; ++i) {
    const uint64_t bits = Scramble(state);
    const float bell = Bell(bits);
    // Of the same sign, some steps of the last places around 2^-55 = 0x24000000.
    const uint32_t sign = static_cast<uint32_t>(bits >> 32) & 0x80000000u;
    const uint32_t near = 0x23FF0000u + (static_cast<uint32_t>(bits) & 0x1FFFFu);
    switch (kind) {
      case 0: values[i] = bell; break;
      case 1: values[i] = FloatOf(sign | (static_cast<uint32_t>(bits) & 0x7FFFFFu)); break;
      case 2: values[i] = bell * 1e30f; break;
      case 3: values[i] = FloatOf(sign | near); break;
      default: values[i] = bits % 4 != 0 ? FloatOf(sign) : bell * 0x1p-30f; break;
    }
  }
}

size_t WeightBytes(WeightType type) { return type == WeightType::kF32 ? 4 : 2; }

const char* WeightName(WeightType type) {
  constexpr const char* kNames[kWeightTypes] = {"F32", "F16", "BF16"};
  return kNames[static_cast<uint32_t>(type)];
}

void StoreWeights(WeightType type, const float* values, size_t count, uint8_t* into) {
  for (size_t i = 0; i < count; ++i) {
    if (type == WeightType::kF32) memcpy(into + 4 * i, values + i, 4);
    if (type == WeightType::kF16) StoreU16(into + 2 * i, HalfFromFloat(values[i]));
    if (type == WeightType::kBF16) StoreU16(into + 2 * i, Bfloat16FromFloat(values[i]));
  }
}

}  // namespace
}  // namespace quantd

#endif
