#include "blocks/finish-gram.h"

#include <string.h>

#include <algorithm>

#include "math/refine/refining.h"
#include "math/simd/rounding.h"

namespace quantd {
namespace {

// The mirror image of such a tile stays in the cache.
constexpr size_t kTile = 32;

// Values that a matmul does not accept become +0 (DET-1.md §6).
uint16_t Narrow(double value) {
  const double size = __builtin_fabs(value);
  return size >= 0x1p-55 && size < 0x1p32 ? Bfloat16FromFloat(static_cast<float>(value)) : 0;
}

}  // namespace

void AddGram(const uint8_t* added, size_t count, uint8_t* into) {
  for (size_t at = 0; at < count * sizeof(float); at += sizeof(float)) {
    float sum, term;
    memcpy(&sum, into + at, sizeof sum);
    memcpy(&term, added + at, sizeof term);
    sum += term;
    memcpy(into + at, &sum, sizeof sum);
  }
}

void FinishGram(const uint8_t* triangle, size_t width, double damping, uint8_t* square) {
  const auto at = [&](size_t row, size_t column) -> double {
    float value;
    memcpy(&value, triangle + sizeof value * (Triangle(row) + column), sizeof value);
    return value;
  };
  const auto place = [&](size_t row, size_t column) { return square + 2 * (row * width + column); };
  double trace = 0;
  for (size_t row = 0; row < width; ++row) trace += at(row, row);
  const double factor = static_cast<double>(width) / trace;
  for (size_t top = 0; top < width; top += kTile) {
    const size_t bottom = std::min(top + kTile, width);
    for (size_t left = 0; left <= top; left += kTile) {
      uint16_t mirror[kTile][kTile];
      for (size_t row = top; row < bottom; ++row) {
        for (size_t column = left; column < std::min(left + kTile, row); ++column) {
          const uint16_t half = Narrow(at(row, column) * factor);
          StoreU16(place(row, column), half);
          mirror[column - left][row - top] = half;
        }
      }
      for (size_t column = left; column < left + kTile; ++column) {
        for (size_t row = std::max(top, column + 1); row < bottom; ++row) {
          StoreU16(place(column, row), mirror[column - left][row - top]);
        }
      }
    }
  }
  for (size_t row = 0; row < width; ++row) {
    StoreU16(place(row, row), Narrow(at(row, row) * factor + damping));
  }
}

}  // namespace quantd
