// The formulas of a layer's statistics: sums in fixed point, whose order does not matter (DET-1.md §12),
// and the factors of tokens in a Gram matrix (docs/internals/refine.md).
#ifndef QUANTD_MATH_FORWARD_STATISTICS_H_
#define QUANTD_MATH_FORWARD_STATISTICS_H_

#include <stddef.h>

#include "math/simd/lanes.h"

namespace quantd {

// An integer of 128 bits, little-endian two's complement: 64 of them are the fraction.
inline constexpr size_t kFixedPointBytes = 16;

namespace {

// The product of two binary32 numbers is exact in binary64: one rounding, fused or not.
QUANTD_LANE double AddSquare(double sum, float x) {
  const double wide = x;
  return sum + wide * wide;
}

__extension__ using Wide = unsigned __int128;

// Of the magnitude, rounded to nearest even.
QUANTD_LANE Wide FixedPoint(double sum) {
  constexpr int kMantissaBits = 52;
  constexpr int kExponentMask = 0x7FF;
  // A double is mantissa * 2^(exponent - 1075); 64 bits of fraction are to be kept.
  constexpr int kExponentOfOne = 1075 - 64;
  uint64_t bits;
  memcpy(&bits, &sum, sizeof bits);
  const int exponent = static_cast<int>(bits >> kMantissaBits) & kExponentMask;
  const uint64_t fraction = bits & ((uint64_t{1} << kMantissaBits) - 1);
  // Subnormal numbers, whose exponent is 1, are far below the last bit.
  if (exponent == 0) return 0;
  const uint64_t mantissa = fraction | uint64_t{1} << kMantissaBits;
  const int shift = exponent - kExponentOfOne;
  if (shift >= 0) return static_cast<Wide>(mantissa) << shift;
  // Less than half of the last bit.
  if (shift < -kMantissaBits - 1) return 0;
  const uint64_t whole = mantissa >> -shift;
  const uint64_t rest = mantissa & ((uint64_t{1} << -shift) - 1);
  const uint64_t half = uint64_t{1} << (-shift - 1);
  return whole + (rest > half || (rest == half && (whole & 1) != 0) ? 1 : 0);
}

// Adds sums of either sign, below 2^62 in magnitude, to as many accumulators at any alignment.
[[maybe_unused]] inline void AddSignedFixedPoint(const double* sums, size_t count,
                                                 uint8_t* accumulators) {
  for (size_t i = 0; i < count; ++i) {
    Wide total;
    memcpy(&total, accumulators + i * kFixedPointBytes, sizeof total);
    const Wide size = FixedPoint(sums[i]);
    total += sums[i] < 0.0 ? -size : size;
    memcpy(accumulators + i * kFixedPointBytes, &total, sizeof total);
  }
}

// Adds nothing and returns false if one is not a sum of squares below 2^62: the chunk is bad.
[[maybe_unused]] inline bool AddFixedPoint(const double* sums, size_t count, uint8_t* accumulators) {
  for (size_t i = 0; i < count; ++i) {
    // Written so that NaN fails too.
    if (!(sums[i] >= 0.0 && sums[i] < 0x1p62)) return false;
  }
  AddSignedFixedPoint(sums, count, accumulators);
  return true;
}

// Of a token whose hidden state is `hidden`, with `share` times `branch`, if there is one, in each of
// its streams of `width` numbers.
[[maybe_unused]] inline float TokenFactor(const float* hidden, size_t width, size_t streams = 1,
                                          const float* branch = nullptr, float share = 0) {
  // Keeps the factor of a hidden state of zeros finite.
  constexpr double kEpsilon = 0x1p-20;
  double sum = 0;
  for (const float* own = hidden; own < hidden + streams * width; own += width) {
    for (size_t c = 0; c < width; ++c) {
      sum = AddSquare(sum, branch == nullptr ? own[c] : own[c] + share * branch[c]);
    }
  }
  const double mean = sum / static_cast<double>(streams * width);
  return static_cast<float>(1 / __builtin_sqrt(mean + kEpsilon));
}

// From the squared norms of a chunk's first token and of all its others. A first token that is larger
// than the average counts less, or it would set the damping.
QUANTD_LANE float FirstTokenFactor(float first, float others, size_t positions) {
  // The first token is the attention sink, which all others read. It counts as this share of its chunk.
  constexpr float kShare = 100.0f / 512;
  const float mean = others / static_cast<float>(positions - 1);
  const float factor = __builtin_sqrtf(kShare * static_cast<float>(positions));
  return first > mean ? factor * __builtin_sqrtf(mean / first) : factor;
}

}  // namespace
}  // namespace quantd

#endif
