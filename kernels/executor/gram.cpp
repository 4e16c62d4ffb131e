#include "executor/gram.h"

#include <algorithm>

#include "simd/rounding.h"
#include "refine/refine.h"

namespace quantd {
namespace {

// Columns of the input that are packed together, and those that a work item multiplies them by.
constexpr size_t kStrip = 128;
constexpr size_t kWorkItemColumns = 960;
// Keeps the weight of a hidden state of zeros finite.
constexpr double kEpsilon = 0x1p-20;
// The first token is the attention sink, which all others read. It counts as this share of its chunk.
constexpr float kFirstTokenShare = 100.0f / 512;

// A first token that is larger than the average counts less, or it would set the damping.
float FirstTokenFactor(const Ubatch& ubatch, const float* rows, size_t width) {
  const float first = ubatch.forward.dot(rows, rows, width);
  const float others = ubatch.forward.dot(rows + width, rows + width, (ubatch.positions - 1) * width);
  const float mean = others / static_cast<float>(ubatch.positions - 1);
  const float factor = __builtin_sqrtf(kFirstTokenShare * static_cast<float>(ubatch.positions));
  return first > mean ? factor * __builtin_sqrtf(mean / first) : factor;
}

}  // namespace

GramSteps::GramSteps(Arena& arena, const Ubatch& ubatch) {
  size_t widest = 0;
  for (const StatisticSpec& spec : ubatch.layer.spec.statistics) {
    if (spec.gram > 0 && spec.head_width == 0) widest = std::max(widest, spec.Span());
  }
  if (widest == 0) return;
  weights_ = arena.Take<float>(ubatch.positions);
  if (ubatch.layer.spec.precision != Precision::kFloat) {
    integers_ = &ubatch.forward.integers->In(ubatch.layer.spec.precision).gram;
    packed_ = arena.Take<uint8_t>(integers_->packed_bytes(ubatch.positions, widest));
    return;
  }
  strip_bytes_ = ubatch.forward.MatmulFor(WeightType::kBF16).packed_bytes(kStrip, ubatch.positions);
  numbers_ = kStrip * std::max(kWorkItemColumns, ubatch.positions);
  own_ = arena.Take<float>(ubatch.members * numbers_);
  packed_ = arena.Take<uint8_t>(widest / kStrip * strip_bytes_);
  rounded_ = arena.Take<uint8_t>(2 * widest * ubatch.positions);
}

float GramSteps::Weight(const float* hidden, size_t width, size_t streams, const float* branch,
                        float share) {
  double sum = 0;
  for (const float* own = hidden; own < hidden + streams * width; own += width) {
    for (size_t c = 0; c < width; ++c) {
      const double value = branch == nullptr ? own[c] : own[c] + share * branch[c];
      sum += value * value;
    }
  }
  const double mean = sum / static_cast<double>(streams * width);
  return static_cast<float>(1 / __builtin_sqrt(mean + kEpsilon));
}

void GramSteps::Run(RunningUbatch& ubatch, const GramStep& step) {
  if (ubatch.sums == nullptr) return;
  for (size_t first = 0; first < ubatch.tokens; first += ubatch.positions) {
    const float* const rows = ubatch.Rows(step.from) + first * ubatch.Width(step.from);
    Add(ubatch, step.statistic, 0, rows, ubatch.positions, [&](size_t row) {
      if (row == 0 && step.weighs_first) return FirstTokenFactor(ubatch, rows, ubatch.Width(step.from));
      if (step.hidden == kNone) return 1.0f;
      const size_t width = ubatch.Width(step.hidden);
      return Weight(ubatch.Rows(step.hidden) + (first + row) * width, width);
    });
  }
}

void GramSteps::AddWeighted(RunningUbatch& ubatch, Index statistic, size_t matrix,
                            const float* rows, size_t count) {
  const LayerSpec& layer = ubatch.layer.spec;
  const StatisticSpec& spec = layer.statistics[statistic];
  float* into = FindGram(layer, statistic, ubatch.sums) + matrix * (GramNumbers(spec) / spec.gram);
  *into++ += static_cast<float>(count);
  const size_t span = spec.Span();
  for (size_t first = 0; first < spec.columns; first += span) {
    const size_t width = std::min(span, spec.columns - first);
    if (integers_ == nullptr) {
      AddSpan(ubatch, rows + first, spec.columns, count, width, into);
    } else {
      AddInIntegers(ubatch, {rows + first, spec.columns, weights_, count, width, packed_}, into);
    }
    into += Triangle(width);
  }
}

void GramSteps::AddInIntegers(RunningUbatch& ubatch, const GramChunk& chunk, float* triangle) const {
  const size_t strips = CeilDivide(chunk.columns, kIntegerRows);
  ubatch.ForEach(strips, [&](size_t strip, size_t) { integers_->pack(chunk, strip); });
  // Neighbours in time share their lines. Work items above the diagonal are empty.
  ubatch.ForEach(CeilDivide(chunk.columns, kGramLines) * strips, [&](size_t index, size_t) {
    const size_t top = index / strips * kGramLines;
    integers_->add(chunk, index % strips, top, std::min(top + kGramLines, chunk.columns), triangle);
  });
}

void GramSteps::AddSpan(RunningUbatch& ubatch, const float* rows, size_t stride, size_t count,
                          size_t width, float* triangle) {
  const MatmulKernel& matmuls = ubatch.forward.MatmulFor(WeightType::kBF16);
  const size_t strips = CeilDivide(width, kStrip);
  ubatch.ForEach(strips, [&](size_t strip, size_t member) {
    const size_t first = strip * kStrip;
    const size_t columns = std::min(kStrip, width - first);
    float* const turned = own_ + member * numbers_;
    const float* lines[kStrip];
    for (size_t c = 0; c < columns; ++c) lines[c] = turned + c * count;
    // Eight columns at a time: rows of both are a power of two apart, and would evict each other.
    for (size_t some = 0; some < columns; some += 8) {
      for (size_t t = 0; t < count; ++t) {
        for (size_t c = some; c < std::min(some + 8, columns); ++c) {
          const float value = rows[t * stride + first + c] * weights_[t];
          const uint16_t half = Magnitude(value) < 0x1p-55f ? 0 : Bfloat16FromFloat(value);
          turned[c * count + t] = value;
          StoreU16(rounded_ + 2 * ((first + c) * count + t), half);
        }
      }
    }
    matmuls.pack(lines, columns, count, packed_ + strip * strip_bytes_);
  });
  ubatch.ForEach(CeilDivide(width, kWorkItemColumns) * strips, [&](size_t index, size_t member) {
    const size_t strip = index % strips;
    const size_t end = std::min((strip + 1) * kStrip, width);
    const size_t column = index / strips * kWorkItemColumns;
    if (column >= end) return;
    const size_t columns = std::min(kWorkItemColumns, end - column);
    float* const sums = own_ + member * numbers_;
    matmuls.multiply(packed_ + strip * strip_bytes_, end - strip * kStrip, count,
                      rounded_ + 2 * column * count, 2 * count, columns, sums, kWorkItemColumns);
    for (size_t row = std::max(strip * kStrip, column); row < end; ++row) {
      float* const into = triangle + Triangle(row) + column;
      ubatch.forward.add(into, sums + row % kStrip * kWorkItemColumns,
                         std::min(columns, row + 1 - column), into);
    }
  });
}

}  // namespace quantd
