#include "executor-moments.h"

#include <algorithm>

#include "numbers.h"
#include "refine.h"

namespace quantd {
namespace {

// Columns of the input that are packed together, and those that a turn multiplies them by.
constexpr size_t kStrip = 128;
constexpr size_t kTurnColumns = 960;
// Keeps the weight of a hidden state of zeros finite.
constexpr double kEpsilon = 0x1p-20;

}  // namespace

MomentSteps::MomentSteps(Arena& arena, const Wave& wave) {
  size_t widest = 0;
  for (const StatisticSpec& spec : wave.layer.spec.statistics) {
    if (spec.moments > 0) widest = std::max(widest, MomentsSpan(spec.columns));
  }
  if (widest == 0) return;
  strip_bytes_ = wave.forward.ProductsOf(WeightType::kBF16).packed_bytes(kStrip, wave.positions);
  numbers_ = kStrip * std::max(kTurnColumns, wave.positions);
  weights_ = arena.Take<float>(wave.positions);
  own_ = arena.Take<float>(wave.members * numbers_);
  packed_ = arena.Take<uint8_t>(widest / kStrip * strip_bytes_);
  rounded_ = arena.Take<uint8_t>(2 * widest * wave.positions);
}

float MomentSteps::Weight(const float* hidden, size_t width, const float* branch, float share) {
  double sum = 0;
  for (size_t c = 0; c < width; ++c) {
    const double value = branch == nullptr ? hidden[c] : hidden[c] + share * branch[c];
    sum += value * value;
  }
  return static_cast<float>(1 / __builtin_sqrt(sum / static_cast<double>(width) + kEpsilon));
}

void MomentSteps::Run(RunningWave& wave, const MomentsStep& step) {
  if (wave.sums == nullptr) return;
  for (size_t first = 0; first < wave.tokens; first += wave.positions) {
    const float* const rows = wave.Rows(step.from) + first * wave.Width(step.from);
    Add(wave, step.statistic, 0, rows, wave.positions, [&](size_t row) {
      if (step.hidden == kNone) return 1.0f;
      const size_t width = wave.Width(step.hidden);
      return Weight(wave.Rows(step.hidden) + (first + row) * width, width);
    });
  }
}

void MomentSteps::AddWeighted(RunningWave& wave, Index statistic, size_t matrix, const float* rows,
                              size_t count) {
  const LayerSpec& layer = wave.layer.spec;
  const StatisticSpec& spec = layer.statistics[statistic];
  // Moments end the sums, in the order of their statistics.
  float* into = reinterpret_cast<float*>(wave.sums + SumsBytes(layer));
  for (Index i = statistic; i < layer.statistics.size(); ++i) {
    into -= MomentsNumbers(layer.statistics[i]);
  }
  into += matrix * (MomentsNumbers(spec) / spec.moments);
  *into++ += static_cast<float>(count);
  const size_t span = MomentsSpan(spec.columns);
  for (size_t first = 0; first < spec.columns; first += span) {
    const size_t width = std::min(span, spec.columns - first);
    AddSpan(wave, rows + first, spec.columns, count, width, into);
    into += Triangle(width);
  }
}

void MomentSteps::AddSpan(RunningWave& wave, const float* rows, size_t stride, size_t count,
                          size_t width, float* triangle) {
  const Products& products = wave.forward.ProductsOf(WeightType::kBF16);
  const size_t strips = CeilDivide(width, kStrip);
  wave.ForEach(strips, [&](size_t strip, size_t member) {
    const size_t first = strip * kStrip;
    const size_t columns = std::min(kStrip, width - first);
    float* const turned = own_ + member * numbers_;
    const float* lines[kStrip];
    for (size_t c = 0; c < columns; ++c) lines[c] = turned + c * count;
    // Eight columns at a time: rows of both lie a power of two apart, and would evict each other.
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
    products.pack(lines, columns, count, packed_ + strip * strip_bytes_);
  });
  wave.ForEach(CeilDivide(width, kTurnColumns) * strips, [&](size_t index, size_t member) {
    const size_t strip = index % strips;
    const size_t end = std::min((strip + 1) * kStrip, width);
    const size_t column = index / strips * kTurnColumns;
    if (column >= end) return;
    const size_t columns = std::min(kTurnColumns, end - column);
    float* const sums = own_ + member * numbers_;
    products.multiply(packed_ + strip * strip_bytes_, end - strip * kStrip, count,
                      rounded_ + 2 * column * count, 2 * count, columns, sums, kTurnColumns);
    for (size_t row = std::max(strip * kStrip, column); row < end; ++row) {
      float* const into = triangle + Triangle(row) + column;
      wave.forward.add(into, sums + row % kStrip * kTurnColumns, std::min(columns, row + 1 - column),
                       into);
    }
  });
}

}  // namespace quantd
