// Finds blocks whose scales are infinite or NaN.
#ifndef QUANTD_MATH_QUANTIZE_BAD_BLOCKS_H_
#define QUANTD_MATH_QUANTIZE_BAD_BLOCKS_H_

#include "math/formats.h"
#include "math/simd/rounding.h"

namespace quantd {
namespace {

// Whether the scale that is spread over the top nibbles of four words is infinite or NaN.
inline bool IsBadSpreadHalf(const uint8_t* words) {
  uint32_t bits = 0;
  for (int i = 0; i < 4; ++i) bits |= (LoadU16(words + 2 * i) >> 12 & 15u) << 4 * i;
  return (bits & kHalfExponent) == kHalfExponent;
}

inline bool IsBadBlock(const Format& format, const uint8_t* block) {
  const uint8_t* at = block + format.check_at[0];
  if (format.check == Check::kFourNibbles) return IsBadSpreadHalf(at);
  if (format.check == Check::kPowerOfTwo) return *at == 0xFF;
  for (uint32_t i = 0; i < format.checked; ++i) {
    if ((LoadU16(block + format.check_at[i]) & kHalfExponent) == kHalfExponent) return true;
  }
  return false;
}

}  // namespace
}  // namespace quantd

#endif
