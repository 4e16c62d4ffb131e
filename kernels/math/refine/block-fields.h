// Unpacks blocks into integer fields and packs them again, for refining.
//
//   block ◀──▶ Fields   one definition for both directions (docs/internals/quantization.md)
//
// Part of coordinate-descent.cpp, split out for length.
#ifndef QUANTD_MATH_REFINE_BLOCK_FIELDS_H_
#define QUANTD_MATH_REFINE_BLOCK_FIELDS_H_

#include "math/formats.h"

namespace quantd {
namespace {

// Without the halves, which are at Format::check_at.
struct Fields {
  uint8_t codes[256];  // Of grids the low eight bits of each index.
  uint8_t scales[16];
  uint8_t minima[16];
  uint8_t ninths[64];  // The bits above those.
  uint8_t signs[256];
};

// Sets bits in the fields, or with kWrites in the block; they are zeros before.
template <bool kWrites>
class Layout {
 public:
  Layout(uint8_t* block, Fields& fields) : block_(block), f_(fields) {}

  void Transfer(uint32_t format) const {
    switch (format) {
      case kQ4_0:
      case kIQ4_NL:
        return Nibbles(2, 16, 1);
      case kQ4_1:
        return Nibbles(4, 16, 1);
      case kQ5_0:
        Stream(8 * 2, 1, f_.codes, 32, 4);
        return Nibbles(6, 16, 1);
      case kQ5_1:
        Stream(8 * 4, 1, f_.codes, 32, 4);
        return Nibbles(8, 16, 1);
      case kQ2_K:
        Run(0, 0, 4, f_.scales, 16);
        Run(0, 4, 4, f_.minima, 16);
        return Pairs(16, 0);
      case kQ3_K:
        Run(96, 0, 4, f_.scales, 8);
        Run(96, 4, 4, f_.scales + 8, 8);
        for (int k = 0; k < 4; ++k) Run(104, 2 * k, 2, f_.scales + 4 * k, 4, 4);
        TopBits(0, 2);
        return Pairs(32, 0);
      case kQ4_K:
        SixBits();
        return Nibbles(16, 32, 4);
      case kQ5_K:
        SixBits();
        TopBits(16, 4);
        return Nibbles(48, 32, 4);
      case kQ6_K:
        Run(192, 0, 8, f_.scales, 16);
        Pairs(128, 4);
        return Nibbles(0, 64, 2);
      case kIQ4_XS:
        Stream(8 * 2, 2, f_.scales, 8, 4);
        Stream(8 * 4, 4, f_.scales, 8);
        return Nibbles(8, 16, 8);
      case kIQ2_XXS:
        for (int j = 0; j < 8; ++j) {
          Run(2 + 8 * j, 0, 8, f_.codes + 4 * j, 4);
          SignsAndScale(6 + 8 * j, j);
        }
        return;
      case kIQ2_XS:
        for (int j = 0; j < 32; ++j) {
          Run(2 + 2 * j, 0, 8, f_.codes + j, 1);
          Run(3 + 2 * j, 0, 1, f_.ninths + j, 1);
          Stream(8 * (3 + 2 * j) + 1, 1, f_.signs + 8 * j, 7);
        }
        return Stream(8 * 66, 4, f_.scales, 16);
      case kIQ2_S:
        Stream(8 * 34, 1, f_.signs, 256);
        Stream(8 * 66, 2, f_.ninths, 32);
        Stream(8 * 74, 4, f_.scales, 16);
        return Run(2, 0, 8, f_.codes, 32);
      case kIQ3_XXS:
        for (int j = 0; j < 8; ++j) SignsAndScale(66 + 4 * j, j);
        return Run(2, 0, 8, f_.codes, 64);
      default:
        Stream(8 * 66, 1, f_.ninths, 64);
        Stream(8 * 74, 1, f_.signs, 256);
        Stream(8 * 106, 4, f_.scales, 8);
        return Run(2, 0, 8, f_.codes, 64);
    }
  }

 private:
  // `bits` bits from `shift` on of `count` bytes are those from `place` on of as many values.
  inline __attribute__((always_inline)) void Run(int at, int shift, int bits,
                                                 uint8_t* __restrict values, int count,
                                                 int place = 0) const {
    uint8_t* __restrict const bytes = block_ + at;
    const int mask = (1 << bits) - 1;
    for (int i = 0; i < count; ++i) {
      if constexpr (kWrites) {
        bytes[i] |= static_cast<uint8_t>((values[i] >> place & mask) << shift);
      } else {
        values[i] |= static_cast<uint8_t>((bytes[i] >> shift & mask) << place);
      }
    }
  }
  // The same of values that follow each other bit by bit.
  void Stream(int bit, int bits, uint8_t* values, int count, int place = 0) const {
    for (int i = 0; i < count; ++i, bit += bits) Run(bit / 8, bit % 8, bits, values + i, 1, place);
  }
  // Of each run of `bytes` the low nibbles come first, then the high ones.
  inline __attribute__((always_inline)) void Nibbles(int at, int bytes, int runs) const {
    for (int k = 0; k < 2 * runs; ++k)
      Run(at + k / 2 * bytes, k % 2 * 4, 4, f_.codes + k * bytes, bytes);
  }
  void Pairs(int at, int place) const {
    for (int k = 0; k < 8; ++k) Run(at + k / 4 * 32, k % 4 * 2, 2, f_.codes + 32 * k, 32, place);
  }
  void TopBits(int at, int place) const {
    for (int k = 0; k < 8; ++k) Run(at, k, 1, f_.codes + 32 * k, 32, place);
  }
  // The word at `at`, of sub-block j.
  void SignsAndScale(int at, int j) const {
    for (int k = 0; k < 4; ++k) Stream(8 * at + 7 * k, 1, f_.signs + 32 * j + 8 * k, 7);
    Stream(8 * at + 28, 4, f_.scales + j, 1);
  }
  void SixBits() const {
    for (int k = 0; k < 2; ++k) {
      uint8_t* const values = k == 0 ? f_.scales : f_.minima;
      Run(4 + 4 * k, 0, 6, values, 4);
      Run(4 + 4 * k, 6, 2, values + 4, 4, 4);
      Run(12, 4 * k, 4, values + 4, 4);
    }
  }

  uint8_t* const block_;
  Fields& f_;
};

}  // namespace
}  // namespace quantd

#endif
