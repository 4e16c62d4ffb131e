// A correctly rounded fused multiply-add in software, for fmaf.cpp.
#ifndef QUANTD_SYSTEM_EXACT_FMA_H_
#define QUANTD_SYSTEM_EXACT_FMA_H_

#include <stdint.h>
#include <string.h>

namespace quantd {

// The product is exact in binary64. The sum is rounded to odd, after which rounding to binary32
// gives the same result as rounding once (Boldo and Melquiond, 2008).
inline float ExactFma(float a, float b, float c) {
  const double product = static_cast<double>(a) * b;
  double sum = product + c;
  // Knuth's TwoSum. The error is NaN if the sum is not finite.
  const double added = sum - product;
  const double error = (product - (sum - added)) + (c - added);
  if (error < 0 || error > 0) {
    uint64_t bits;
    memcpy(&bits, &sum, sizeof bits);
    const bool was_rounded_away_from_zero = (error < 0) != (sum < 0);
    bits = (bits - was_rounded_away_from_zero) | 1;
    memcpy(&sum, &bits, sizeof sum);
  }
  return static_cast<float>(sum);
}

}  // namespace quantd

#endif
