// Gives a block of columns its scale and its integers, DET-1.md §18, and rounds inputs to 8 bits, §6.
//
// A lane is a row. Lanes never interact, so their number changes no bit.
#ifndef QUANTD_MATH_FORWARD_INTEGER_ROUNDING_H_
#define QUANTD_MATH_FORWARD_INTEGER_ROUNDING_H_

#include "math/formats.h"
#include "math/forward/forward-lanes.h"
#include "math/forward/forward.h"

namespace quantd {
namespace {

// Adding it leaves the nearest integer in the lowest bits.
constexpr float kWhole = 12582912.0f;

[[maybe_unused]] inline void RoundToEightBits(const float* from, size_t columns, size_t block,
                                              float* into) {
  for (size_t first = 0; first < columns; first += block) {
    const size_t end = first + block < columns ? first + block : columns;
    float largest = 0;
    for (size_t c = first; c < end; ++c) {
      largest = largest < Magnitude(from[c]) ? Magnitude(from[c]) : largest;
    }
    const float step = largest / 127;
    const bool is_half = block == kFormats[kQ8_0].block_elements;
    const float stored = is_half ? FloatFromHalf(HalfFromFloat(step)) : step;
    for (size_t c = first; c < end; ++c) {
      into[c] = step == 0 ? from[c] : ((from[c] / step + kWhole) - kWhole) * stored;
    }
  }
}

// ---- the Hadamard transform ----

// The Rudin-Shapiro sequence. Without it a constant row would become one large number.
constexpr bool IsNegated(size_t column) { return __builtin_parityll(column & column >> 1) != 0; }

struct HadamardSigns {
  float of[kBlockColumns] = {};
  constexpr HadamardSigns() {
    for (size_t i = 0; i < kBlockColumns; ++i) of[i] = IsNegated(i) ? -0.0f : 0.0f;
  }
};
[[maybe_unused]] constexpr HadamardSigns kHadamardSigns;

template <int W, size_t N, size_t kHalf = 1>
QUANTD_LANE void Butterflies(Float<W> (&y)[N]) {
#pragma GCC unroll 4
  for (size_t pair = 0; pair < N / 2; ++pair) {
    const size_t i = pair / kHalf * 2 * kHalf + pair % kHalf;
    const Float<W> sum = y[i] + y[i + kHalf];
    y[i + kHalf] = y[i] - y[i + kHalf];
    y[i] = sum;
  }
  if constexpr (2 * kHalf < N) Butterflies<W, N, 2 * kHalf>(y);
}

// The stages that combine N numbers which are kApart from each other, from column `first` on. With a copy
// of the struct in place of `v`, GCC would keep them on the stack.
template <size_t N, size_t kApart, int W>
QUANTD_LANE void TransformColumns(Float<W>* block, size_t first) {
  Float<W>* const at = block + first;
  Float<W> y[N];
#pragma GCC unroll 8
  for (size_t i = 0; i < N; ++i) {
    y[i].v = at[i * kApart].v;
    if constexpr (kApart == 1) {
      y[i] = FromBits(Bits(y[i]) ^ Bits(Float<W>::Set(kHadamardSigns.of[first + i])));
    }
  }
  Butterflies(y);
#pragma GCC unroll 8
  for (size_t i = 0; i < N; ++i) at[i * kApart].v = y[i].v;
}

// ---- scales ----

// By their bits, so that a NaN wins wherever it stands.
template <int W>
QUANTD_LANE Float<W> Larger(Float<W> a, Float<W> b) {
  return FromBits(Max(Bits(a), Bits(b)));
}

template <int W>
Float<W> ScaleInI8(const Float<W>* y, size_t length) {
  using F = Float<W>;
  F pairs = F::Set(0.0f);
  F squares = F::Set(0.0f);
  for (const F* run = y; run < y + length; run += kRunColumns) {
    F s[4] = {};
    for (const F* word = run; word < run + kRunColumns; word += 4) {
#pragma GCC unroll 4
      for (int i = 0; i < 4; ++i) s[i] = Fma(word[i], word[i], s[i]);
      pairs = Larger(pairs, Larger(Magnitude(word[0]) + Magnitude(word[1]),
                                   Magnitude(word[2]) + Magnitude(word[3])));
    }
    squares = Larger(squares, Larger(Magnitude(s[0] + s[1]), Magnitude(s[2] + s[3])));
  }
  return Larger(pairs / F::Set(127.0f), Sqrt(squares) / F::Set(178.0f));
}

// The norm bounds the integers and their sums. The transform would not change it.
template <int W>
Float<W> ScaleInI16(const Float<W>* y, size_t length) {
  Float<W> s[4] = {};
  for (const Float<W>* four = y; four < y + length; four += 4) {
#pragma GCC unroll 4
    for (int i = 0; i < 4; ++i) s[i] = Fma(four[i], four[i], s[i]);
  }
  return Sqrt((s[0] + s[1]) + (s[2] + s[3])) / Float<W>::Set(32750.0f);
}

template <int W>
QUANTD_LANE Float<W> InverseScale(Float<W> scale) {
  using F = Float<W>;
  return Select(scale < F::Set(0x1p-60f), F::Set(0.0f), F::Set(1.0f) / scale);
}

// An infinite scale becomes NaN, which makes the integers irrelevant.
template <int W>
QUANTD_LANE Float<W> ScaleOfToken(Float<W> scale) {
  return scale + (scale - scale);
}

// The scale of a row of weights also undoes what the transform multiplies a product by.
template <int W>
QUANTD_LANE Float<W> ScaleOfRow(Float<W> of_token, bool is_transformed, size_t length) {
  return of_token / Float<W>::Set(is_transformed ? static_cast<float>(length) : 1.0f);
}

// The lowest 22 bits are the integer in two's complement.
template <int W>
QUANTD_LANE Int<W> IntegerBits(Float<W> y, Float<W> inverse) {
  return Bits(Fma(y, inverse, Float<W>::Set(kWhole)));
}

// Adds the exact sum of a block to an output.
template <int W>
QUANTD_LANE Float<W> AddBlockSum(Int<W> sum, Float<W> of_token, Float<W> of_row, Float<W> output) {
  return Fma(ToFloat(sum), of_token * of_row, output);
}

}  // namespace
}  // namespace quantd

#endif
