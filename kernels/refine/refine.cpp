#include "refine/refine.h"

#include <algorithm>
#include <optional>
#include <vector>

#include "refine/scaled-gram.h"
#include "simd/rounding.h"

namespace quantd {
namespace {

// Over all columns.
constexpr int kPasses = 2;
constexpr size_t kRun = kBlockElementsMax;
// With the stored damping, IQ2 and IQ3 overfit the calibration text: docs/internals/tuning.md.
constexpr float kLowBitDamping = 3.0f;

struct alignas(64) Line {
  uint8_t bytes[64];
};

// These steps take half of the multiplications within a run, and give little of the gain.
BlockSteps BlockStepsOf(bool is_fast, int pass) {
  if (!is_fast) return BlockSteps::kScaleAndMinimum;
  return pass + 1 == kPasses ? BlockSteps::kScale : BlockSteps::kNone;
}

// About how much smaller than its source a least-squares fit comes out.
constexpr float ShrinkageOf(uint32_t format) {
  switch (format) {
    case kIQ2_XXS: return 0.1f;
    case kIQ2_XS: return 0.08f;
    case kIQ2_S: return 0.055f;
    case kIQ3_XXS: return 0.03f;
    case kIQ3_S: return 0.016f;
    default: return 0.0f;
  }
}

// Shrinkage is a bias, so it adds up over the layers. This lets the damping pull a run towards
// larger weights, which hardly moves the directions that the Gram matrix dominates.
void OffsetShrinkage(const RefinedRows& given, size_t column, float damping, float* slopes) {
  const float pull = damping * ShrinkageOf(given.format);
  for (size_t r = 0; r < given.rows; ++r, slopes += kRun) {
    const float* const values = given.values + r * given.columns + column;
    for (size_t c = 0; c < kRun; ++c) slopes[c] = slopes[c] + pull * values[c];
  }
}

}  // namespace

void RefineRows(const Kernels& kernels, const ForwardKernels& forward, const RefinedRows& given,
                const std::function<bool()>& goes_on) {
  const Format& format = kFormats[given.format];
  const MatmulKernel& matmuls =
      forward.MatmulFor(WeightType::kBF16, given.is_fast ? Precision::kI8 : Precision::kFloat);
  const auto bytes_of = [&](size_t count) {
    return count / format.block_elements * format.block_bytes;
  };
  const size_t rows = given.rows;
  const size_t span = std::min(GramSpan(given.columns), given.columns);
  const size_t row_bytes = bytes_of(given.columns);
  std::vector<float> errors(rows * span);
  std::vector<float> slopes(rows * kRun);
  std::vector<float> square(kRun * kRefinedStride);
  std::vector<Line> packed(matmuls.packed_bytes(rows, span) / sizeof(Line));
  std::vector<const float*> error_rows(matmuls.panel_tokens);
  // A panel has its columns in order, so those that have changed can be packed alone.
  const auto pack = [&](size_t width, size_t at, size_t count) {
    for (size_t first = 0; first < rows; first += matmuls.panel_tokens) {
      const size_t some = std::min(matmuls.panel_tokens, rows - first);
      for (size_t r = 0; r < some; ++r) error_rows[r] = &errors[(first + r) * span + at];
      const size_t offset = matmuls.packed_bytes(first, width) + matmuls.packed_bytes(some, at);
      matmuls.pack(error_rows.data(), some, count, reinterpret_cast<uint8_t*>(&packed[0]) + offset);
    }
  };
  const bool is_low_bit = given.is_fast && IsIq2OrIq3(given.format);
  const uint8_t* gram = given.gram;
  for (size_t first = 0; first < given.columns; first += span) {
    const size_t width = std::min(span, given.columns - first);
    uint8_t* const blocks = given.blocks + bytes_of(first);
    for (size_t r = 0; r < rows; ++r) {
      float* const row = errors.data() + r * span;
      const float* const values = given.values + r * given.columns + first;
      kernels.dequantize[given.format](blocks + r * row_bytes, width, row);
      forward.scale(-1.0f, width, row);
      forward.add(values, row, width, row);
    }
    pack(width, 0, width);
    std::optional<ScaledGram> scaled;
    const float* const factors = given.factors == nullptr ? nullptr : given.factors + first;
    if (factors != nullptr || is_low_bit) {
      scaled.emplace(gram, width, factors, is_low_bit ? kLowBitDamping : 1.0f);
    }
    for (int pass = 0; pass < kPasses; ++pass) {
      for (size_t at = 0; at < width; at += kRun) {
        if (!goes_on()) return;
        const size_t count = std::min(kRun, width - at);
        const uint8_t* const lines =
            scaled ? scaled->Lines(kernels, at, count) : gram + 2 * at * width;
        matmuls.multiply(packed[0].bytes, rows, width, lines, 2 * width, count, slopes.data(),
                         kRun);
        if (is_low_bit) OffsetShrinkage(given, first + at, scaled->damping(), slopes.data());
        for (size_t c = 0; c < count; ++c) {
          kernels.dequantize[kBF16](lines + 2 * (c * width + at), count,
                                    &square[c * kRefinedStride]);
        }
        kernels.descend({given.format, rows, count, square.data(), slopes.data(),
                         errors.data() + at, span, blocks + bytes_of(at), row_bytes,
                         BlockStepsOf(given.is_fast, pass)});
        pack(width, at, count);
      }
    }
    gram += 2 * width * width;
  }
}

}  // namespace quantd
