// Finds the largest magnitude in a block. Internal linkage for the reason given in rounding.h.
#ifndef QUANTD_MATH_QUANTIZE_ABS_MAX_H_
#define QUANTD_MATH_QUANTIZE_ABS_MAX_H_

#include "math/simd/rounding.h"

namespace quantd {
namespace {

// The bits of the largest magnitude among x (kCount): bits are in the order of the numbers, and the
// largest of them is the same in any order, so the compiler can vectorize the loop.
template <int kCount>
inline uint32_t LargestMagnitude(const float* x) {
  uint32_t most = 0;
  for (int i = 0; i < kCount; ++i) {
    const uint32_t bits = BitsOf(x[i]) & 0x7FFFFFFFu;
    most = bits > most ? bits : most;
  }
  return most;
}

}  // namespace
}  // namespace quantd

#endif
