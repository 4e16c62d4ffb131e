// Turns a block of columns into integers and a scale, DET-1.md §18.
//
//   rows ──LoadBlock──▶ a row in each lane ──Transform──▶ ──Round──▶ words, scale
//
// Lanes never interact, so their number changes no bit. Part of integer-matmul.cpp, split out for
// length.
#ifndef QUANTD_CPU_FORWARD_INTEGER_BLOCKS_H_
#define QUANTD_CPU_FORWARD_INTEGER_BLOCKS_H_

#include "cpu/forward/integer-steps.h"
#include "cpu/forward/matmul-tile.h"
#include "math/forward/integer-rounding.h"

namespace quantd {
namespace {

using Floats = Float<kWidth>;

// ---- reading rows ----

// Each reads one vector of bytes, and says where in a lane of it the columns are.
struct F32Rows {
  static constexpr size_t kBytes = 4;
  static constexpr size_t kColumns = 1;
  QUANTD_LANE static Floats Read(const uint8_t* from) {
    Floats lanes;
    memcpy(&lanes, from, sizeof lanes);
    return lanes;
  }
  QUANTD_LANE static void Widen(Floats lanes, Floats* into) { *into = lanes; }
};

struct Bf16Rows : F32Rows {
  static constexpr size_t kBytes = 2;
  static constexpr size_t kColumns = 2;
  QUANTD_LANE static void Widen(Floats lanes, Floats* into) {
    into[0] = FromBits(ShiftLeft<16>(Bits(lanes)));
    into[1] = FromBits(Bits(lanes) & Words::Set(-0x10000));
  }
};

struct F16Rows : F32Rows {
  static constexpr size_t kBytes = 2;
  QUANTD_LANE static Floats Read(const uint8_t* from) {
#if QUANTD_WIDTH(QUANTD_ISA) == 16
    return {_mm512_cvtph_ps(_mm256_loadu_si256(reinterpret_cast<const __m256i*>(from)))};
#elif QUANTD_WIDTH(QUANTD_ISA) == 8
    return {_mm256_cvtph_ps(_mm_loadu_si128(reinterpret_cast<const __m128i*>(from)))};
#elif QUANTD_WIDTH(QUANTD_ISA) == 4
    return {vcvt_f32_f16(vreinterpret_f16_u8(vld1_u8(from)))};
#else
    return {FloatFromHalf(LoadU16(from))};
#endif
  }
};

// The columns [first, first + count) of a row for each lane, then zeros up to the block's length.
// Nothing after them is read.
template <typename Rows>
void LoadBlock(const uint8_t* const* rows, size_t first, size_t count, Floats* block) {
  constexpr size_t kStep = kWidth * Rows::kColumns;
  const auto load = [&](size_t at, auto read) {
    Floats square[kWidth];
#pragma GCC unroll 16
    for (int l = 0; l < kWidth; ++l) square[l] = read(rows[l] + (first + at) * Rows::kBytes);
    Transpose(square);
#pragma GCC unroll 16
    for (size_t i = 0; i < kWidth; ++i) Rows::Widen(square[i], block + at + i * Rows::kColumns);
  };
  size_t at = 0;
  for (; at + kStep <= count; at += kStep) {
    load(at, [](const uint8_t* from) {
      // The same place in the next block: the processor does not follow so many rows by itself.
      Fetch(reinterpret_cast<uintptr_t>(from) + kBlockColumns * Rows::kBytes, 1);
      return Rows::Read(from);
    });
  }
  if (at < count) {
    load(at, [&](const uint8_t* from) {
      uint8_t rest[kStep * Rows::kBytes] = {};
      memcpy(rest, from, (count - at) * Rows::kBytes);
      return Rows::Read(rest);
    });
  }
  for (at = count; at < BlockLength(count); ++at) block[at] = Floats::Set(0.0f);
}

// ---- the Hadamard transform ----

template <size_t N, size_t kApart>
QUANTD_LANE void TransformStages(Floats* block, size_t length) {
  for (size_t first = 0; first < length; first += N * kApart) {
#pragma GCC unroll 1
    for (size_t offset = 0; offset < kApart; ++offset) TransformColumns<N, kApart>(block, first + offset);
  }
}

void Transform(Floats* block, size_t length) {
  TransformStages<8, 1>(block, length);
  TransformStages<8, 8>(block, length);
  if (length == 2 * kRunColumns) TransformStages<2, kRunColumns>(block, length);
  if (length == 4 * kRunColumns) TransformStages<4, kRunColumns>(block, length);
}

// ---- the precisions ----

struct I8 {
  using Step = ByteStep;
  static constexpr size_t kWordColumns = 4;
  static constexpr bool kIsTransformed = true;
  static Floats Scale(const Floats* y, size_t length) { return ScaleInI8(y, length); }
};

struct I16 {
  using Step = ShortStep;
  static constexpr size_t kWordColumns = 2;
  static constexpr bool kIsTransformed = false;
  static Floats Scale(const Floats* y, size_t length) { return ScaleInI16(y, length); }
};

// Words before those of a token's columns: its scale, then what the sums of each run start at.
constexpr size_t kHeaderWords = 16;

// A block of one row in each lane, in integers.
template <typename Precision>
struct RoundedBlock {
  using Step = typename Precision::Step;
  static constexpr size_t kRunWords = kRunColumns / Precision::kWordColumns;
  static constexpr size_t kWordsMax = kBlockColumns / Precision::kWordColumns;

  size_t length;  // Columns.
  Words header[kHeaderWords];
  Words words[kWordsMax];

  size_t WordCount() const { return length / Precision::kWordColumns; }

  Floats RowScale() const { return ScaleOfRow(FromBits(header[0]), Precision::kIsTransformed, length); }

  // Overwrites the block, which has `count` columns and its padding.
  RoundedBlock(Floats* block, size_t count) : length(BlockLength(count)), header{} {
    if constexpr (Precision::kIsTransformed) Transform(block, length);
    const Floats scale = Precision::Scale(block, length);
    const Floats inverse = InverseScale(scale);
    header[0] = Bits(ScaleOfToken(scale));
    for (size_t run = 0; run < length / kRunColumns; ++run) {
      const Words start = RoundRun(block + run * kRunColumns, inverse, words + run * kRunWords);
      Words& into = header[1 + (Step::kIsNarrow ? run : 0)];
      into = into + start;
    }
  }

 private:
  // Returns what the sums of a token with these numbers start at.
  QUANTD_LANE static Words RoundRun(const Floats* y, Floats inverse, Words* into) {
    const auto round = [&](size_t i) { return IntegerBits(y[i], inverse); };
    const auto pair = [](Words a, Words b) { return (a & Words::Set(0xFFFF)) | ShiftLeft<16>(b); };
    const auto low_bytes = [](Words even, Words odd) {
      const Words bytes = Words::Set(0x00FF00FF);
      return (even & bytes) | ShiftLeft<8>(odd & bytes);
    };
    if constexpr (Step::kIsSplit) {
      for (size_t word = 0; word < kRunWords / 2; ++word, y += 4) {
        const Words even = pair(round(0), round(2));
        const Words odd = pair(round(1), round(3));
        into[word] = low_bytes(even, odd);
        into[word + kRunWords / 2] = low_bytes(ShiftRight<8>(even), ShiftRight<8>(odd));
      }
      return Words::Set(0);
    }
    Words low = Words::Set(0);
    Words high = Words::Set(0);
    for (size_t word = 0; word < kRunWords; ++word, y += Precision::kWordColumns) {
      if constexpr (Precision::kWordColumns == 2) {
        into[word] = pair(round(0), round(1));
      } else {
        const Words q[] = {round(0), round(1), round(2), round(3)};
        into[word] = low_bytes(pair(q[0], q[2]), pair(q[1], q[3]));
        low = low + (q[0] + q[1]);
        high = high + (q[2] + q[3]);
      }
    }
    if constexpr (!Step::kIsUnsigned) return Words::Set(0);
    // The upper bits of 32 numbers, times 128, add up to a multiple of 2^32.
    low = Words::Set(0) - ShiftLeft<7>(low);
    high = Words::Set(0) - ShiftLeft<7>(high);
    return Step::kIsNarrow ? pair(low, high) : low + high;
  }
};

// One block of one token.
template <typename Precision>
struct alignas(64) PackedToken {
  int32_t header[kHeaderWords];
  int32_t words[RoundedBlock<Precision>::kWordsMax];
};

// One block of a panel of rows.
template <typename Precision>
struct alignas(64) PackedRows {
  Floats scales[kTileVectors];
  Words words[RoundedBlock<Precision>::kWordsMax][kTileVectors];
};

// The cache lines that a tile prefetches for later ones.
struct Prefetch {
  uintptr_t at;
  size_t lines;
};

template <int T, typename Visit>
QUANTD_LANE void ForTile(const Visit& visit) {
#pragma GCC unroll 6
  for (int t = 0; t < T; ++t) {
#pragma GCC unroll 4
    for (int v = 0; v < kTileVectors; ++v) visit(t, v);
  }
}

// Adds the exact sums of a token and a vector of rows, times the scales of both, to `into`.
QUANTD_LANE void AddScaled(Words total, int32_t token_scale, Floats row_scales, float* into) {
  AddBlockSum(total, FromBits(Words::Set(token_scale)), row_scales, Floats::Load(into)).Store(into);
}

}  // namespace
}  // namespace quantd

#endif
