// The Gram matrix of an input whose channels are scaled, computed from that of the source's input.
//
//   damped G + column factors s ──▶ G[i][j] / (s[i] · s[j]), damped anew
//
// Damping that is scaled along with the rest would lose most of the gain. docs/internals/refine.md defines
// the numbers.
#ifndef QUANTD_BLOCKS_SCALED_GRAM_H_
#define QUANTD_BLOCKS_SCALED_GRAM_H_

#include <algorithm>
#include <vector>

#include "math/kernels.h"
#include "math/simd/rounding.h"
#include "math/refine/refining.h"

namespace quantd {
namespace {

// With the stored damping alone, blocks overfit the calibration text: docs/internals/settings.md. So this multiple
// of it pulls towards the mean of the diagonal, and as much towards each of its entries.
constexpr float kDampingTimes = 1.5f;

class ScaledGram {
 public:
  // Without `factors`, only the damping changes.
  ScaledGram(const uint8_t* square, size_t width, const float* factors)
      : square_(square), width_(width), inverses_(width), diagonal_(width), damping_(width) {
    const auto count = static_cast<double>(width);
    double trace = 0;
    for (size_t c = 0; c < width; ++c) trace += At(square, c * width + c);
    // The mean of the diagonal was 1 before damping.
    const auto damping = static_cast<float>(std::max(0.0, trace / count - 1));
    trace = 0;
    for (size_t c = 0; c < width; ++c) {
      inverses_[c] = factors == nullptr ? 1.0f : 1.0f / factors[c];
      const float undamped = std::max(0.0f, At(square, c * width + c) - damping);
      diagonal_[c] = undamped * (inverses_[c] * inverses_[c]);
      trace += diagonal_[c];
    }
    const float common = kDampingTimes * damping * static_cast<float>(trace / count);
    for (size_t c = 0; c < width; ++c) {
      damping_[c] = common + kDampingTimes * damping * diagonal_[c];
      diagonal_[c] = diagonal_[c] + damping_[c];
    }
  }

  const std::vector<float>& inverses() const { return inverses_; }
  const std::vector<float>& diagonal() const { return diagonal_; }

  // Shrinkage is a bias, so it adds up over the layers. These let the damping pull a run towards larger
  // weights, which hardly moves the directions that the Gram matrix dominates. Most formats have none.
  std::vector<float> Pulls(uint32_t format) const {
    if (!IsIq2OrIq3(format)) return {};
    std::vector<float> pulls = damping_;
    for (float& pull : pulls) pull = pull * ShrinkageOf(format);
    return pulls;
  }

  // Writes these columns of one line.
  void FillLine(const Kernels& kernels, size_t line, Columns columns, float* into) const {
    kernels.scale_gram_row(square_ + 2 * (line * width_ + columns.begin), inverses_[line],
                           &inverses_[columns.begin], columns.size(), into);
    if (line >= columns.begin && line < columns.end) into[line - columns.begin] = diagonal_[line];
  }

 private:
  static float At(const uint8_t* halves, size_t index) {
    return FloatOf(uint32_t{LoadU16(halves + 2 * index)} << 16);
  }

  const uint8_t* const square_;
  const size_t width_;
  std::vector<float> inverses_;
  std::vector<float> diagonal_;
  std::vector<float> damping_;
};

}  // namespace
}  // namespace quantd

#endif
