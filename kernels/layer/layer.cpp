#include "layer/layer.h"

#include "layer/step-check.h"
#include "math/refine/refining.h"
#include "math/forward/statistics.h"

namespace quantd {
namespace {

// Numbers of one statistic: 16 GiB.
constexpr size_t kGramMax = size_t{1} << 32;

bool IsBetween(size_t value, size_t low, size_t high) { return value >= low && value <= high; }

std::string At(const char* what, size_t index, const char* wrong) {
  return std::string(what) + "[" + std::to_string(index) + "] " + wrong;
}

bool IsValidRegister(const LayerSpec& layer, const RegisterSpec& spec) {
  if (!IsBetween(spec.width, 1, kWidthMax)) return false;
  if (spec.is_state) return true;
  return spec.at <= layer.scratch_width && spec.width <= layer.scratch_width - spec.at;
}

bool HasValidFactors(const WeightSpec& spec) {
  if (spec.IsEightBit()) {
    if (spec.Coding().format != kBF16 || spec.is_kept_f32) return false;
    if (spec.block_rows > kRowsMax || !IsBetween(spec.block_columns, 1, kWidthMax)) return false;
    if (spec.stride != 0 || spec.form.is_transposed) {
      if (spec.factors.size() != 1 || spec.start + spec.StoredRowCount() > spec.stride) return false;
    }
  } else if (!spec.form.has_scales_apart) {
    return spec.factors.empty();
  }
  // Each has the rows of whole pieces, and is followed by its tensor scale.
  const size_t step = 1 + spec.form.TensorScaleCount();
  if (spec.factors.size() % step != 0) return false;
  size_t end = 0;
  auto piece = spec.pieces.begin();
  for (size_t at = 0; const FactorsSpec& factors : spec.factors) {
    const bool has_rows = at++ % step == 0;
    if (factors.first != end || factors.rows > kRowsMax || has_rows != (factors.rows > 0)) return false;
    while (piece != spec.pieces.end() && end < factors.first + factors.rows) end += piece++->rows;
    if (end != factors.first + factors.rows) return false;
  }
  return piece == spec.pieces.end();
}

bool IsValidWeight(const WeightSpec& spec) {
  if (!IsBetween(spec.columns, 1, kWidthMax) || !IsBetween(spec.rows, 1, kRowsMax)) return false;
  if (!IsBetween(spec.matrices, 1, kWidthMax) || spec.rows > kRowsMax / spec.matrices) return false;
  size_t left = spec.rows * spec.matrices;
  for (const PieceSpec& piece : spec.pieces) {
    if (!IsBetween(piece.rows, 1, left)) return false;
    // No piece crosses from one matrix into the next, and a transposed one is whole.
    const bool is_cut_out = spec.stride != 0;
    if (is_cut_out && piece.rows > (left - 1) % spec.rows + 1) return false;
    if (is_cut_out && spec.form.is_transposed && piece.rows != spec.rows) return false;
    left -= piece.rows;
  }
  return left == 0 && spec.Coding().IsValid() && spec.Coding(spec.rows - 1).IsValid() &&
         HasValidFactors(spec);
}

std::string CheckParts(const LayerSpec& layer) {
  // Sixteen registers of the greatest width side by side.
  if (layer.scratch_width > 16 * kWidthMax) return "scratchWidth is too large";
  for (size_t i = 0; i < layer.registers.size(); ++i) {
    if (!IsValidRegister(layer, layer.registers[i])) return At("registers", i, "does not fit");
  }
  for (size_t i = 0; i < layer.weights.size(); ++i) {
    if (!IsValidWeight(layer.weights[i])) return At("weights", i, "has rows that do not fit");
  }
  for (size_t i = 0; i < layer.statistics.size(); ++i) {
    const StatisticSpec& spec = layer.statistics[i];
    if (!IsBetween(spec.matrices, 1, kWidthMax) || !IsBetween(spec.columns, 1, kWidthMax) ||
        spec.gram > spec.matrices || GramNumbers(spec) > kGramMax) {
      return At("statistics", i, "does not fit");
    }
  }
  for (size_t i = 0; i < layer.tables.size(); ++i) {
    const TableSpec& table = layer.tables[i];
    const bool fits = IsBetween(table.pairs, 1, kWidthMax) &&
                      IsBetween(table.positions, 1, kTokensMax) &&
                      table.cosine.size() == table.positions * table.pairs &&
                      table.sine.size() == table.cosine.size();
    if (!fits) return At("tables", i, "does not fit");
  }
  return "";
}

}  // namespace

std::string CheckLayer(const LayerSpec& layer) {
  const std::string wrong = CheckParts(layer);
  if (!wrong.empty()) return wrong;
  for (size_t i = 0; i < layer.leaves.size(); ++i) {
    const Index leaf = layer.leaves[i];
    if (leaf >= layer.registers.size()) return At("leaves", i, kBadRegister);
    if (!layer.registers[leaf].is_state) return At("leaves", i, "is no state");
  }
  const StepCheck check(layer);
  for (size_t i = 0; i < layer.steps.size(); ++i) {
    const char* const reason = check.Check(layer.steps[i]);
    if (reason != nullptr) return At("operations", i, reason);
  }
  for (size_t i = 0; i < layer.weights.size(); ++i) {
    const WeightSpec& weight = layer.weights[i];
    const size_t numbers = weight.columns * weight.rows * weight.matrices;
    const bool may_widen = numbers <= kWidenedMax && !weight.IsEightBit();
    if (!may_widen && IsWidened(layer, static_cast<Index>(i))) {
      return At("weights", i, "cannot be kept in F32");
    }
  }
  return "";
}

std::string CheckUbatch(const LayerSpec& layer, size_t chunks, size_t positions) {
  if (!IsBetween(chunks, 1, kTokensMax) || !IsBetween(positions, 1, kTokensMax / chunks)) {
    return "chunks or positions does not fit";
  }
  for (const TableSpec& table : layer.tables) {
    if (table.positions < positions) return "positions has more than a table";
  }
  return "";
}

size_t StatisticSpec::Span() const {
  if (head_width != 0) return head_width;
  return span != 0 ? span : GramSpan(columns);
}

size_t GramNumbers(const StatisticSpec& spec) {
  const size_t span = spec.Span();
  return spec.gram * (1 + spec.columns / span * Triangle(span) + Triangle(spec.columns % span));
}

size_t SumsBytes(const LayerSpec& layer) {
  size_t bytes = 0;
  for (const StatisticSpec& spec : layer.statistics) {
    bytes += spec.Sums() * kFixedPointBytes + spec.matrices * sizeof(uint64_t);
    bytes += GramNumbers(spec) * sizeof(float);
  }
  return bytes;
}

size_t SumsOffset(const LayerSpec& layer, Index statistic, size_t matrix, size_t column) {
  size_t sums = 0;
  for (Index i = 0; i < statistic; ++i) sums += layer.statistics[i].Sums();
  return kFixedPointBytes * (sums + matrix * layer.statistics[statistic].columns + column);
}

size_t CountOffset(const LayerSpec& layer, Index statistic, size_t matrix) {
  size_t sums = 0;
  size_t counts = matrix;
  for (Index i = 0; i < layer.statistics.size(); ++i) {
    sums += layer.statistics[i].Sums();
    if (i < statistic) counts += layer.statistics[i].matrices;
  }
  return kFixedPointBytes * sums + sizeof(uint64_t) * counts;
}

float* FindGram(const LayerSpec& layer, Index statistic, uint8_t* sums, size_t matrix) {
  // The Gram matrices follow the sums, in the order of their statistics.
  float* gram = reinterpret_cast<float*>(sums + SumsBytes(layer));
  for (Index i = statistic; i < layer.statistics.size(); ++i) gram -= GramNumbers(layer.statistics[i]);
  const StatisticSpec& spec = layer.statistics[statistic];
  return gram + matrix * (GramNumbers(spec) / spec.gram);
}

bool IsWidened(const LayerSpec& layer, Index weight) {
  const auto is_read = [&](std::string_view type, Index index) {
    return type == "Vector" && index == weight;
  };
  for (const Step& step : layer.steps) {
    if (HasOperand(step, is_read)) return true;
  }
  const WeightSpec& spec = layer.weights[weight];
  return spec.is_kept_f32 && spec.type != WeightType::kF32;
}

}  // namespace quantd
