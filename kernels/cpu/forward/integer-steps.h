// The instructions with which each instruction set multiplies integers, DET-1.md §18.
//
//   Start(word) ──▶ Add(sum, weights, token), word after word ──▶ Finish ──▶ 32 bits a lane
//
// A word is 32 bits: four columns in I8, otherwise two. A lane is a row of the weight, and a token's
// word is broadcast, or on Arm read from a lane. Every step gives the exact sum, so the choice changes
// no bit.
#ifndef QUANTD_CPU_FORWARD_INTEGER_STEPS_H_
#define QUANTD_CPU_FORWARD_INTEGER_STEPS_H_

#include "math/simd/lanes.h"
#if defined(__AMX_INT8__)
#include "cpu/forward/amx-tiles.h"
#endif

namespace quantd {
namespace {

using Words = Int<kWidth>;

// A tile is as many tokens by vectors of rows as leave registers for the operands.
// One block of a panel of tokens and their sums with kIntegerRows rows stay in the L1 cache.
#if defined(__AMX_INT8__)
constexpr int kTileTokens = 2 * kSide;
constexpr size_t kPanelTokens = kTileTokens;
#else
constexpr int kTileTokens = 6;
constexpr size_t kPanelTokens = 4 * kTileTokens;
#endif
constexpr int kTileVectors = kWidth == 16 ? 4 : 2;

// What a step has unless it says otherwise.
struct WideStep {
  using Sum = Words;
  // Whether sums have 16 bits, and so must be finished after every 64 columns.
  static constexpr bool kIsNarrow = false;
  // Whether weights are stored plus 128, for an instruction with one unsigned operand. Sums then
  // start at -128 times the sum of the token's numbers.
  static constexpr bool kIsUnsigned = false;
  // Whether 64 columns of 16-bit numbers are stored as their low bytes, followed by their high bytes.
  static constexpr bool kIsSplit = false;
  // Whether Add<kLane> takes four words of a token and multiplies by one of them. This saves the
  // broadcast, which occupies a vector unit on Apple's cores.
  static constexpr bool kIsByLane = false;
  // A thread holds this while it multiplies.
  struct Registers {};
  // Puts a vector of weights into the order in which Add reads it.
  QUANTD_LANE static Words Arrange(Words weights) { return weights; }
  QUANTD_LANE static Sum Start(Words start) { return start; }
  QUANTD_LANE static Words Finish(Sum sum) { return sum; }
};

#if QUANTD_WIDTH(QUANTD_ISA) == 1

// The plain reading of §18, which relies on none of its bounds.
template <typename Number>
struct ScalarStep : WideStep {
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    for (size_t shift = 0; shift < 32; shift += 8 * sizeof(Number)) {
      const int32_t w = static_cast<Number>(weights.v >> shift);
      sum = sum + Words{w * static_cast<Number>(token.v >> shift)};
    }
    return sum;
  }
};
using ByteStep = ScalarStep<int8_t>;
using ShortStep = ScalarStep<int16_t>;

#elif defined(__AMX_INT8__)

// integer-tile-amx.h has the instructions.
struct ByteStep : WideStep {
  using Registers = TileRegisters;
};

struct ShortStep : ByteStep {
  static constexpr bool kIsSplit = true;
};

#elif defined(__AVX2__)

#if defined(__AVX512F__)
#define QUANTD_X86(name) _mm512_##name
#else
#define QUANTD_X86(name) _mm256_##name
#endif

#if defined(__AVX512VNNI__) || defined(__AVXVNNI__)

// Keeps the compiler from regrouping integer additions, for which it would run out of registers.
QUANTD_LANE Words Pinned(Words sum) {
  __asm__ volatile("" : "+v"(sum.v));
  return sum;
}

#if defined(__AVX512VNNI__)
#define QUANTD_VNNI(name) _mm512_##name##_epi32
#else
#define QUANTD_VNNI(name) _mm256_##name##_avx_epi32
#endif

struct ByteStep : WideStep {
  static constexpr bool kIsUnsigned = true;
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    return Pinned({QUANTD_VNNI(dpbusd)(sum.v, weights.v, token.v)});
  }
};

struct ShortStep : WideStep {
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    return Pinned({QUANTD_VNNI(dpwssd)(sum.v, weights.v, token.v)});
  }
};

#else

// The additions are in assembly, which keeps each sum in its register: a tile needs all 16.
//
// §18 bounds each pair of a token, so vpmaddubsw never saturates. The sums may wrap on the way,
// but §18 also bounds the norms of their 32 columns, so the finished ones fit.
struct ByteStep : WideStep {
  static constexpr bool kIsNarrow = true;
  static constexpr bool kIsUnsigned = true;
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    const auto product = QUANTD_X86(maddubs_epi16)(weights.v, token.v);
    __asm__ volatile("vpaddw %1, %0, %0" : "+v"(sum.v) : "v"(product));
    return sum;
  }
  QUANTD_LANE static Words Finish(Sum sum) {
    return {QUANTD_X86(madd_epi16)(sum.v, QUANTD_X86(set1_epi16)(1))};
  }
};

struct ShortStep : WideStep {
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    const auto product = QUANTD_X86(madd_epi16)(weights.v, token.v);
    __asm__ volatile("vpaddd %1, %0, %0" : "+v"(sum.v) : "v"(product));
    return sum;
  }
};

#endif

#else

#if defined(__ARM_FEATURE_DOTPROD)
struct ByteStep : WideStep {
  static constexpr bool kIsByLane = true;
  template <int kLane>
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    const int8x16_t w = vreinterpretq_s8_s32(weights.v);
    const int8x16_t x = vreinterpretq_s8_s32(token.v);
    return {vdotq_laneq_s32(sum.v, w, x, kLane)};
  }
};
#else
// Each column of a word has a sum of 16 bits, which the bound on norms in §18 keeps from overflowing.
struct ByteStep : WideStep {
  struct Sum {
    int16x8_t low;
    int16x8_t high;
  };
  static constexpr bool kIsNarrow = true;
  QUANTD_LANE static Sum Start(Words) { return {vdupq_n_s16(0), vdupq_n_s16(0)}; }
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    const int8x16_t w = vreinterpretq_s8_s32(weights.v);
    const int8x16_t x = vreinterpretq_s8_s32(token.v);
    return {vmlal_s8(sum.low, vget_low_s8(w), vget_low_s8(x)), vmlal_high_s8(sum.high, w, x)};
  }
  QUANTD_LANE static Words Finish(Sum sum) {
    return {vpaddq_s32(vpaddlq_s16(sum.low), vpaddlq_s16(sum.high))};
  }
};
#endif

struct ShortStep : WideStep {
  static constexpr bool kIsByLane = true;
  // The first column of all four rows comes before the second.
  QUANTD_LANE static Words Arrange(Words weights) {
    const uint8x16_t order = {0, 1, 4, 5, 8, 9, 12, 13, 2, 3, 6, 7, 10, 11, 14, 15};
    return {vreinterpretq_s32_u8(vqtbl1q_u8(vreinterpretq_u8_s32(weights.v), order))};
  }
  template <int kLane>
  QUANTD_LANE static Sum Add(Sum sum, Words weights, Words token) {
    const int16x8_t w = vreinterpretq_s16_s32(weights.v);
    const int16x8_t x = vreinterpretq_s16_s32(token.v);
    const int32x4_t first = vmlal_laneq_s16(sum.v, vget_low_s16(w), x, 2 * kLane);
    return {vmlal_high_laneq_s16(first, w, x, 2 * kLane + 1)};
  }
};

#endif

}  // namespace
}  // namespace quantd

#endif
