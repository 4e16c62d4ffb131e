// Holds a run of columns of W rows, one row per lane, as the numbers that the descent changes.
//
//   blocks of a row ◀──▶ Fields ◀──▶ one lane of Parts        a weight is d · scale · level + m · minimum
//
// Part of coordinate-descent.cpp, split out for length.
#ifndef QUANTD_MATH_REFINE_REFINE_LANES_H_
#define QUANTD_MATH_REFINE_REFINE_LANES_H_

#include "math/kernels.h"
#include "math/quantize/block-lanes.h"
#include "math/quantize/iq/codebook-grids.h"
#include "math/quantize/iq/codebooks.h"
#include "math/quantize/level-tables.h"
#include "math/refine/block-fields.h"

namespace quantd {
namespace {

enum class Levels { kEven, kCurve, kGrid };

// The values that the fields of a format can take.
struct Ranges {
  int sub_block;
  Levels levels;
  int level_low;  // Of even levels.
  int level_high;
  float scale_low;  // Scales go in steps of 1.
  float scale_high;
  float minimum_low;  // Negative in K types, which subtract theirs.
  float minimum_high;
};

constexpr Ranges RangesOf(uint32_t format) {
  switch (format) {
    case kQ4_0: return {32, Levels::kEven, -8, 7, 1, 1, 0, 0};
    case kQ4_1: return {32, Levels::kEven, 0, 15, 1, 1, 1, 1};
    case kQ5_0: return {32, Levels::kEven, -16, 15, 1, 1, 0, 0};
    case kQ5_1: return {32, Levels::kEven, 0, 31, 1, 1, 1, 1};
    case kQ2_K: return {16, Levels::kEven, 0, 3, 0, 15, -15, 0};
    case kQ3_K: return {16, Levels::kEven, -4, 3, -32, 31, 0, 0};
    case kQ4_K: return {32, Levels::kEven, 0, 15, 0, 63, -63, 0};
    case kQ5_K: return {32, Levels::kEven, 0, 31, 0, 63, -63, 0};
    case kQ6_K: return {16, Levels::kEven, -32, 31, -128, 127, 0, 0};
    case kIQ4_NL: return {32, Levels::kCurve, 0, 0, 1, 1, 0, 0};
    case kIQ4_XS: return {32, Levels::kCurve, 0, 0, -32, 31, 0, 0};
    case kIQ2_XS:
    case kIQ2_S: return {16, Levels::kGrid, 0, 0, 0.5f, 15.5f, 0, 0};
    default: return {32, Levels::kGrid, 0, 0, 0.5f, 15.5f, 0, 0};
  }
}

// The points that neighbouring columns of a format take together.
struct Grid {
  int columns;
  bool has_parity;  // Eight signs have an even number of minuses.
  float largest;    // Level.
  const uint16_t* points;
  const Codebook* book;

  // Of a column in a code.
  int Bits() const { return columns == 4 ? 3 : 2; }
  float Level(int step) const {
    if (columns == 8) return step == 2 ? largest : step == 1 ? 6.25f : 2.0f;
    return step == 7 ? largest : static_cast<float>(4 * step + 2);
  }
};

inline Grid GridOf(uint32_t format) {
  switch (format) {
    case kIQ2_XXS: return {8, true, 10.75f, kIq2XxsGrid, &Iq2XxsCodebook()};
    case kIQ2_XS: return {8, true, 10.75f, kIq2XsGrid, &Iq2XsCodebook()};
    case kIQ2_S: return {8, false, 10.75f, kIq2SGrid, &Iq2SCodebook()};
    case kIQ3_XXS: return {4, true, 31, kIq3XxsGrid, &Iq3XxsCodebook()};
    case kIQ3_S: return {4, false, 30, kIq3SGrid, &Iq3SCodebook()};
    default: return {};
  }
}

// By level + 128.
struct CurveCodes {
  uint8_t of[256] = {};
  constexpr CurveCodes() {
    for (uint8_t code = 0; code < 16; ++code) of[kCurveLevels[code] + 128] = code;
  }
};
constexpr CurveCodes kCurveCodes;

template <int W>
QUANTD_LANE float GetLane(const Float<W>& lanes, int lane) {
  float value;
  memcpy(&value, reinterpret_cast<const char*>(&lanes) + lane * sizeof value, sizeof value);
  return value;
}

template <int W, typename Number>
QUANTD_LANE void SetLane(Float<W>& lanes, int lane, Number number) {
  const auto value = static_cast<float>(number);
  memcpy(reinterpret_cast<char*>(&lanes) + lane * sizeof value, &value, sizeof value);
}

// A run of columns of W rows, on its way into lanes or out of them.
template <int W>
struct Rows {
  Rows() {
    for (int l = 0; l < W; ++l) of[l] = numbers_[l];
  }
  void Load(int columns, Float<W>* into) const { LoadElements<W>(of, 0, columns, into); }
  void Store(const Float<W>* from, int columns) {
    for (int at = 0; at < columns; at += 4) {
      const Int<W> words[] = {Bits(from[at]), Bits(from[at + 1]), Bits(from[at + 2]),
                              Bits(from[at + 3])};
      uint8_t* bytes[W];
      for (int l = 0; l < W; ++l) bytes[l] = reinterpret_cast<uint8_t*>(numbers_[l]);
      StoreFour<W>(words, at, bytes);
    }
  }

  float* of[W];

 private:
  alignas(64) float numbers_[W][kRefinedStride];
};

// A graphics card compiles the descent for each format, which makes its code several times smaller.
#ifdef QUANTD_FORMAT
struct FormatFacts {
  explicit FormatFacts(uint32_t) {}

  static constexpr uint32_t format = QUANTD_FORMAT;
  static constexpr int block = kFormats[format].block_elements;
  static constexpr bool has_m = kFormats[format].checked == 2;
  static constexpr Ranges ranges = RangesOf(format);
};
#else
struct FormatFacts {
  explicit FormatFacts(uint32_t index) : format(index) {}

  const uint32_t format;
  const int block = static_cast<int>(kFormats[format].block_elements);
  const bool has_m = kFormats[format].checked == 2;
  const Ranges ranges = RangesOf(format);
};
#endif

template <int W>
class Parts : public FormatFacts {
 public:
  explicit Parts(uint32_t index) : FormatFacts(index), grid(GridOf(format)) {}

  // The levels go to `levels`, not yet into the lane.
  void Read(uint8_t* bytes, int columns, int lane, float* __restrict levels) {
    const Format& of = kFormats[format];
    for (int at = 0; at < columns; at += block, bytes += of.block_bytes) {
      Fields fields = {};
      Layout<false>(bytes, fields).Transfer(format);
      SetLane(scales.d[at / block], lane, FloatFromHalf(LoadU16(bytes + of.check_at[0])));
      SetLane(scales.m[at / block], lane, has_m ? FloatFromHalf(LoadU16(bytes + of.check_at[1])) : 0.0f);
      for (int j = 0, sub = at / ranges.sub_block; j < block / ranges.sub_block; ++j, ++sub) {
        SetLane(scales.scale[sub], lane, ranges.scale_low + (fields.scales[j] ^ ScaleSign()));
        SetLane(scales.minimum[sub], lane, ranges.minimum_high - fields.minima[j]);
      }
      if (ranges.levels == Levels::kGrid) {
        ReadGrid(fields, levels);
      } else if (ranges.levels == Levels::kCurve) {
        for (int i = 0; i < block; ++i) levels[at + i] = kCurveLevels[fields.codes[i]];
      } else {
        const auto low = static_cast<float>(ranges.level_low);
        for (int i = 0; i < block; ++i) levels[at + i] = fields.codes[i] + low;
      }
    }
  }

  void Write(uint8_t* bytes, int columns, int lane, const float* __restrict levels) const {
    const Format& of = kFormats[format];
    for (int at = 0; at < columns; at += block, bytes += of.block_bytes) {
      Fields fields = {};
      for (int j = 0, sub = at / ranges.sub_block; j < block / ranges.sub_block; ++j, ++sub) {
        fields.scales[j] = Byte(GetLane(scales.scale[sub], lane) - ranges.scale_low) ^ ScaleSign();
        fields.minima[j] = Byte(ranges.minimum_high - GetLane(scales.minimum[sub], lane));
      }
      if (ranges.levels == Levels::kGrid) {
        WriteGrid(fields, levels);
      } else if (ranges.levels == Levels::kCurve) {
        for (int i = 0; i < block; ++i) fields.codes[i] = kCurveCodes.of[Byte(levels[at + i] + 128)];
      } else {
        const auto low = static_cast<float>(ranges.level_low);
        for (int i = 0; i < block; ++i) fields.codes[i] = Byte(levels[at + i] - low);
      }
      memset(bytes, 0, of.block_bytes);
      Layout<true>(bytes, fields).Transfer(format);
      StoreHalf(bytes + of.check_at[0], GetLane(scales.d[at / block], lane));
      if (has_m) StoreHalf(bytes + of.check_at[1], GetLane(scales.m[at / block], lane));
    }
  }

  const Grid grid;
  Float<W> level[kBlockElementsMax];
  struct {
    Float<W> scale[16];  // Each sub-block has a scale and a minimum.
    Float<W> minimum[16];
    Float<W> d[8];  // Each block has a d and an m.
    Float<W> m[8];
  } scales = {};
  static_assert(sizeof level + sizeof scales == kKeptWords * sizeof(Float<W>));

 private:
  static uint8_t Byte(float whole) { return static_cast<uint8_t>(static_cast<int>(whole)); }
  // Q6_K alone has its scales in two's complement.
  uint8_t ScaleSign() const { return format == kQ6_K ? 0x80 : 0; }

  void ReadGrid(Fields& fields, float* levels) const {
    const int bits = grid.Bits();
    for (int point = 0, i = 0; i < block; ++point) {
      int code = grid.points[fields.codes[point] | fields.ninths[point] << 8];
      for (int k = 0; k < grid.columns; ++k, ++i, code >>= bits) {
        // The eighth sign is not stored.
        if (grid.has_parity && i % 8 < 7) fields.signs[i | 7] ^= fields.signs[i];
        const float size = grid.Level(code & ((1 << bits) - 1));
        levels[i] = size * static_cast<float>(1 - 2 * fields.signs[i]);
      }
    }
  }

  void WriteGrid(Fields& fields, const float* levels) const {
    for (int point = 0, i = 0; i < block; ++point) {
      int code = 0;
      for (int k = 0; k < grid.columns; ++k, ++i) {
        fields.signs[i] = levels[i] < 0;
        code |= Byte(Magnitude(levels[i])) / 4 << grid.Bits() * k;
      }
      fields.codes[point] = static_cast<uint8_t>(grid.book->indices[code]);
      fields.ninths[point] = static_cast<uint8_t>(grid.book->indices[code] >> 8);
    }
  }
};

}  // namespace
}  // namespace quantd

#endif
