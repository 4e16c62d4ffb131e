// Reads the fields of a block, at any alignment.
#ifndef QUANTD_MATH_DEQUANTIZE_FIELDS_H_
#define QUANTD_MATH_DEQUANTIZE_FIELDS_H_

#include "math/simd/rounding.h"

namespace quantd {
namespace {

[[maybe_unused]] inline float HalfAt(const uint8_t* from) { return FloatFromHalf(LoadU16(from)); }

[[maybe_unused]] inline uint32_t WordAt(const uint8_t* from) {
  uint32_t word;
  memcpy(&word, from, sizeof word);
  return word;
}

}  // namespace
}  // namespace quantd

#endif
