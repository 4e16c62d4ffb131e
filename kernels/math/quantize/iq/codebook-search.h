// IQ1, IQ2, IQ3: finds the codebook point nearest to a group of elements, among the neighbours of
// the rounded point.
//
//   values, weights, scale, list of neighbours ──▶ NearestNeighbour ──▶ code
//   the same for a range of scales ──▶ FindContenders ──▶ NearestAtScales ──▶ codes
//
// Here the lanes are candidates, not blocks: each candidate's distance is a sum of its own, in
// ascending order of the elements, and ties go to the first in the list. An element has few levels,
// so its term of the sum is computed once for each level and looked up by the candidates.
#ifndef QUANTD_MATH_QUANTIZE_IQ_CODEBOOK_SEARCH_H_
#define QUANTD_MATH_QUANTIZE_IQ_CODEBOOK_SEARCH_H_

#include <float.h>

#include "math/quantize/iq/codebooks.h"
#include "math/simd/lanes.h"

namespace quantd {
namespace {

// Codes have 16 bits, so this is not a valid code.
[[maybe_unused]] constexpr uint32_t kNoCode = 0xFFFFFFFFu;

// What a level stands for: 2 * level + 1 in IQ2 and IQ3, shifted thirds in IQ1. Level 3 of a
// codebook with three levels is never looked up.
template <int kLevelBits>
struct LevelValues {
  alignas(32) float value[1 << kLevelBits];
};

template <int kLevelBits>
constexpr int kGroupElements = kLevelBits == 2 ? 8 : 4;

// How many candidates are measured at once.
constexpr int kCandidates = kWidth;
using Distances = Float<kCandidates>;
using Codes = Int<kCandidates>;

// On x86, a table is a vector that repeats one value for each level, and a look-up ignores the bits of
// an index above its level. Elsewhere a table is an array, in which LookUpElement finds element i.
#if defined(__AVX512F__)

QUANTD_LANE Codes LoadCodes(const uint16_t* from) {
  return {_mm512_cvtepu16_epi32(_mm256_loadu_si256(reinterpret_cast<const __m256i*>(from)))};
}
QUANTD_LANE Distances TableOf(const LevelValues<2>& levels) {
  return {_mm512_broadcast_f32x4(_mm_load_ps(levels.value))};
}
QUANTD_LANE Distances TableOf(const LevelValues<3>& levels) {
  return {_mm512_broadcast_f32x8(_mm256_load_ps(levels.value))};
}
template <int kLevelBits>
QUANTD_LANE Distances LookUp(Distances table, Codes index) {
  if constexpr (kLevelBits == 2) return {_mm512_permutevar_ps(table.v, index.v)};
  return {_mm512_permutexvar_ps(index.v, table.v)};
}
QUANTD_LANE float LeastOf(Distances all) { return _mm512_reduce_min_ps(all.v); }

#elif defined(__AVX2__)

QUANTD_LANE Codes LoadCodes(const uint16_t* from) {
  return {_mm256_cvtepu16_epi32(_mm_loadu_si128(reinterpret_cast<const __m128i*>(from)))};
}
QUANTD_LANE Distances TableOf(const LevelValues<2>& levels) {
  return {_mm256_broadcast_ps(reinterpret_cast<const __m128*>(levels.value))};
}
QUANTD_LANE Distances TableOf(const LevelValues<3>& levels) {
  return Distances::Load(levels.value);
}
template <int kLevelBits>
QUANTD_LANE Distances LookUp(Distances table, Codes index) {
  if constexpr (kLevelBits == 2) return {_mm256_permutevar_ps(table.v, index.v)};
  return {_mm256_permutevar8x32_ps(table.v, index.v)};
}
QUANTD_LANE float LeastOf(Distances all) {
  __m128 half = _mm_min_ps(_mm256_castps256_ps128(all.v), _mm256_extractf128_ps(all.v, 1));
  half = _mm_min_ps(half, _mm_movehl_ps(half, half));
  return _mm_cvtss_f32(_mm_min_ss(half, _mm_movehdup_ps(half)));
}

#elif QUANTD_WIDTH(QUANTD_ISA) == 4

QUANTD_LANE Codes LoadCodes(const uint16_t* from) {
  return {vreinterpretq_s32_u32(vmovl_u16(vld1_u16(from)))};
}
// tbl looks up bytes, so byte b of a lane needs the index 4 * level + b. Half of a code fits a byte,
// and its elements share the step that copies it to all four.
template <int kLevelBits, int i>
QUANTD_LANE Distances LookUpElement(const Distances* table, Codes codes) {
  constexpr int kHalf = kGroupElements<kLevelBits> / 2;
  const uint8x16_t lowest_bytes = {0, 0, 0, 0, 4, 4, 4, 4, 8, 8, 8, 8, 12, 12, 12, 12};
  const uint8x16_t offsets = {0, 1, 2, 3, 0, 1, 2, 3, 0, 1, 2, 3, 0, 1, 2, 3};
  const Codes half = ShiftRight<kLevelBits * (i - i % kHalf)>(codes);
  const uint8x16_t copies = vqtbl1q_u8(vreinterpretq_u8_s32(half.v), lowest_bytes);
  constexpr int kShift = kLevelBits * (i % kHalf) - 2;
  const uint8x16_t shifted = vshlq_u8(copies, vdupq_n_s8(-kShift));
  const uint8x16_t index = vbslq_u8(vdupq_n_u8((4 << kLevelBits) - 4), shifted, offsets);
  const auto bytes = [table](int part) { return vreinterpretq_u8_f32(table[part].v); };
  if constexpr (kLevelBits == 2) {
    return {vreinterpretq_f32_u8(vqtbl1q_u8(bytes(0), index))};
  } else {
    const uint8x16x2_t both = {{bytes(0), bytes(1)}};
    return {vreinterpretq_f32_u8(vqtbl2q_u8(both, index))};
  }
}
QUANTD_LANE float LeastOf(Distances all) { return vminvq_f32(all.v); }

#else

QUANTD_LANE Codes LoadCodes(const uint16_t* from) { return {*from}; }
template <int kLevelBits, int i>
QUANTD_LANE Distances LookUpElement(const Distances* table, Codes codes) {
  return table[ShiftRight<kLevelBits * i>(codes).v % (1 << kLevelBits)];
}
QUANTD_LANE float LeastOf(Distances all) { return all.v; }

#endif

// What the lowest level of each code stands for in IQ2 and IQ3.
template <int kLevelBits, int W>
QUANTD_LANE Float<W> ValueOf([[maybe_unused]] const LevelValues<kLevelBits>& levels, Int<W> codes) {
#if defined(__AVX2__)
  return LookUp<kLevelBits>(TableOf(levels), codes);
#else
  const Int<W> level = codes & Int<W>::Set((1 << kLevelBits) - 1);
  return ToFloat(level + level + Int<W>::Set(1));
#endif
}

template <int W>
QUANTD_LANE Float<W> TermOf(Float<W> scaled, float x, float weight) {
  const Float<W> difference = scaled - Float<W>::Set(x);
  return Float<W>::Set(weight) * difference * difference;
}

// The terms of one group at one scale.
template <int kLevelBits>
class TermTables {
 public:
  QUANTD_LANE TermTables(const float* x, const float* weights, float scale,
                         const LevelValues<kLevelBits>& levels) {
    for (int i = 0; i < kElements; ++i) {
#if defined(__AVX2__)
      tables_[i] = TermOf(Distances::Set(scale) * TableOf(levels), x[i], weights[i]);
#else
      for (int level = 0; level < 1 << kLevelBits; level += kCandidates) {
        const Distances scaled = Distances::Set(scale) * Distances::Load(levels.value + level);
        tables_[i][level / kCandidates] = TermOf(scaled, x[i], weights[i]);
      }
#endif
    }
  }

  template <int i = kGroupElements<kLevelBits> - 1>
  QUANTD_LANE Distances Of(Codes codes) const {
#if defined(__AVX2__)
    const Codes level = ShiftRight<kLevelBits * i>(codes);
    const Distances term = LookUp<kLevelBits>(tables_[i], level);
#else
    const Distances term = LookUpElement<kLevelBits, i>(tables_[i], codes);
#endif
    if constexpr (i == 0) {
      return term;
    } else {
      return Of<i - 1>(codes) + term;
    }
  }

 private:
  static constexpr int kElements = kGroupElements<kLevelBits>;
#if defined(__AVX2__)
  Distances tables_[kElements];
#else
  Distances tables_[kElements][(1 << kLevelBits) / kCandidates];
#endif
};

// 0, 1, 2 and so on.
template <int W = kCandidates>
QUANTD_LANE Int<W> FirstPlaces() {
  alignas(64) static constexpr int32_t kPlaces[] = {0, 1, 2,  3,  4,  5,  6,  7,
                                                    8, 9, 10, 11, 12, 13, 14, 15};
  return Int<W>::Load(kPlaces);
}

template <int kLevelBits>
inline uint32_t NearestNeighbour(Neighbours list, const float* x, const float* weights, float scale,
                                 const LevelValues<kLevelBits>& levels) {
  const TermTables<kLevelBits> tables(x, weights, scale, levels);
  const Distances far = Distances::Set(FLT_MAX);
  Distances least = far;
  Codes place = FirstPlaces();
  Codes nearest = place;
  for (uint32_t n = 0; n < list.count; n += kCandidates) {
    const Distances distances = tables.Of(LoadCodes(list.codes + n));
    nearest = Select(distances < least, place, nearest);
    least = Min(distances, least);
    place = place + Codes::Set(kCandidates);
  }
  const float minimum = LeastOf(least);
  if (!(minimum < FLT_MAX)) return kNoCode;
  const float first = LeastOf(Select(least == Distances::Set(minimum), ToFloat(nearest), far));
  return list.codes[static_cast<int>(first)];
}

// The neighbours that may be the nearest at some scale of a range.
template <int kLevelBits>
struct Contenders {
  uint64_t places[kMostNeighbours<kLevelBits> / 64];  // Bit n: the nth of the list.
  uint32_t count;
  uint16_t favourite;  // The code of one of them.
};

// The difference of two distances, divided by the square of the scale, is linear in 1 / scale. So a
// neighbour that is farther than the favourite at both ends of the range is farther in between,
// provided that `margin` exceeds the rounding errors. If it is not finite, all are contenders.
template <int kLevelBits>
QUANTD_LANE void FindContenders(Neighbours list, const float* x, const float* weights, float first,
                                float last, float margin, const LevelValues<kLevelBits>& levels,
                                Contenders<kLevelBits>& into) {
  const TermTables<kLevelBits> at_first(x, weights, first, levels);
  const TermTables<kLevelBits> at_last(x, weights, last, levels);
  alignas(64) float ends[2][kMostNeighbours<kLevelBits>];
  // Any neighbour will do as the favourite, so the low bits of a sum can carry its place.
  constexpr int32_t kPlaceBits = (1 << kNeighbourCountBits) - 1;
  Distances least = Distances::Set(0x1p127f);
  Codes place = FirstPlaces();
  uint32_t n = 0;
  do {
    const Codes codes = LoadCodes(list.codes + n);
    const Distances a = at_first.Of(codes);
    const Distances b = at_last.Of(codes);
    a.Store(ends[0] + n);
    b.Store(ends[1] + n);
    least = Min(FromBits((Bits(a + b) & Codes::Set(~kPlaceBits)) | place), least);
    place = place + Codes::Set(kCandidates);
  } while ((n += kCandidates) < list.count);
  const uint32_t best = BitsOf(LeastOf(least)) & kPlaceBits;
  const Distances limit_a = Distances::Set(ends[0][best]) + Distances::Set(margin);
  const Distances limit_b = Distances::Set(ends[1][best]) + Distances::Set(margin);
  into.favourite = list.codes[best];
  into.count = 0;
  for (uint32_t start = 0; start < list.count && start < kMostNeighbours<kLevelBits>; start += 64) {
    const uint32_t size = list.count - start < 64 ? list.count - start : 64;
    uint64_t farther = 0;
    for (n = 0; n < size; n += kCandidates) {
      const Mask<kCandidates> both = (Distances::Load(ends[0] + start + n) > limit_a) &
                                     (Distances::Load(ends[1] + start + n) > limit_b);
      farther |= uint64_t{LaneBits(both)} << n;
    }
    const uint64_t places = ~farther & ~uint64_t{0} >> (64 - size);
    into.places[start / 64] = places;
    into.count += static_cast<uint32_t>(__builtin_popcountll(places));
  }
}

// As NearestNeighbour, with a scale in each lane.
template <int kLevelBits, int W>
QUANTD_LANE Int<W> NearestAtScales(Neighbours list, const Contenders<kLevelBits>& contenders,
                                   const float* x, const float* weights, Float<W> scales,
                                   const LevelValues<kLevelBits>& levels) {
  Float<W> least = Float<W>::Set(FLT_MAX);
  Int<W> nearest = Int<W>::Set(static_cast<int32_t>(kNoCode));
  for (uint32_t start = 0; start < list.count; start += 64) {
    for (uint64_t bits = contenders.places[start / 64]; bits != 0; bits &= bits - 1) {
      const int code = list.codes[start + static_cast<uint32_t>(__builtin_ctzll(bits))];
      Float<W> distance;
      for (int i = 0; i < kGroupElements<kLevelBits>; ++i) {
        const float value = levels.value[(code >> (kLevelBits * i)) & ((1 << kLevelBits) - 1)];
        const Float<W> term = TermOf(scales * Float<W>::Set(value), x[i], weights[i]);
        distance = i == 0 ? term : distance + term;
      }
      nearest = Select(distance < least, Int<W>::Set(code), nearest);
      least = Min(distance, least);
    }
  }
  return nearest;
}

}  // namespace
}  // namespace quantd

#endif
