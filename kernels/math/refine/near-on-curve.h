// Finds a level of IQ4_NL near a number, in half the time that the nearest one takes on AVX2.
//
// A polynomial gives the level's index. It is wrong only within 4 % of a step of a midpoint, where
// both levels are almost equally far. Part of coordinate-descent.cpp, split out for length.
#ifndef QUANTD_MATH_REFINE_NEAR_ON_CURVE_H_
#define QUANTD_MATH_REFINE_NEAR_ON_CURVE_H_

#include "math/forward/forward-lanes.h"
#include "math/quantize/iq4-nearest.h"
#include "math/quantize/level-tables.h"

namespace quantd {
namespace {

// Each of these reads the index from the lowest four bits; the next four are zeros.
QUANTD_LANE Float<1> LookUpLevel(Int<1> index) { return {kNonlinear[index.v & 15]}; }

#if defined(__AVX512F__)
QUANTD_LANE Float<16> LookUpLevel(Int<16> index) {
  return {_mm512_permutexvar_ps(index.v, _mm512_loadu_ps(kNonlinear))};
}
#elif defined(__AVX2__)
QUANTD_LANE Float<8> LookUpLevel(Int<8> index) {
  const __m256i levels =
      _mm256_broadcastsi128_si256(_mm_loadu_si128(reinterpret_cast<const __m128i*>(kCurveLevels)));
  // The lowest byte is the level, and the shifts extend its sign.
  const __m256i bytes = _mm256_shuffle_epi8(levels, index.v);
  return {_mm256_cvtepi32_ps(_mm256_srai_epi32(_mm256_slli_epi32(bytes, 24), 24))};
}
#elif QUANTD_WIDTH(QUANTD_ISA) == 4
QUANTD_LANE Float<4> LookUpLevel(Int<4> index) {
  const int8x16_t bytes = vqtbl1q_s8(vld1q_s8(kCurveLevels), vreinterpretq_u8_s32(index.v));
  return {vcvtq_f32_s32(vshrq_n_s32(vshlq_n_s32(vreinterpretq_s32_s8(bytes), 24), 24))};
}
#endif

// `value` must lie between the lowest and the highest level.
template <int W>
QUANTD_LANE Float<W> NearOnCurve(Float<W> value) {
  using F = Float<W>;
  constexpr float kCoefficients[] = {8.4685e-11f, 3.2275e-11f, -2.7552e-6f,
                                     -4.7578e-6f, 0.085212f,   7.8874f};
  F index = F::Set(kCoefficients[0]);
#pragma GCC unroll 5
  for (int i = 1; i < 6; ++i) index = Fma(index, value, F::Set(kCoefficients[i]));
  return LookUpLevel(Bits(index + F::Set(12582912.0f)));
}

}  // namespace
}  // namespace quantd

#endif
