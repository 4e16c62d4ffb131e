// Checks that the registers, weights and counts of one step fit together.
//
// Part of layer.cpp, split out for length.
#ifndef QUANTD_LAYER_STEP_CHECK_H_
#define QUANTD_LAYER_STEP_CHECK_H_

#include <string_view>

#include "layer/layer.h"

namespace quantd {
namespace {

// Of Sinkhorn's normalization; models have 20.
constexpr size_t kIterationsMax = 1000;

constexpr char kBadRegister[] = "names a register that does not exist";
constexpr char kBadWeight[] = "names a weight that does not exist";
constexpr char kBadWidth[] = "has registers whose widths do not fit";
constexpr char kBadShape[] = "has a weight whose shape does not fit";
constexpr char kBadStatistic[] = "has a statistic that does not fit";
constexpr char kBadTable[] = "has a table that does not fit";
constexpr char kInPlace[] = "cannot work in place";
constexpr char kBadCount[] = "has a count that does not fit";

bool TestField(std::string_view type, const auto& value, const auto& test) {
  if constexpr (std::is_same_v<decltype(value), const Index&>) return test(type, value);
  return false;
}

#define STEP(Struct, kind, fields) \
  bool HasField(const Struct& step, const auto& test) { return false fields; }
#define STEP_LIKE(Struct, kind, Other)
#define ALIAS(Type, name, member) || TestField(#Type, step.member, test)
#define FIELD(Type, name) ALIAS(Type, name, name)
#define OPTION(Type, name, absent) || (step.name != absent && TestField(#Type, step.name, test))
#define MEMBERS(declarations)
#include "layer/operations.inc"

// Whether test(its type in operations.inc, index) holds for any index that the step has.
bool HasOperand(const Step& step, const auto& test) {
  return std::visit([&](const auto& own) { return HasField(own, test); }, step);
}

// What is wrong with one step; null when nothing is.
class StepCheck {
 public:
  explicit StepCheck(const LayerSpec& layer) : layer_(layer) {}

  const char* Check(const Step& step) const {
    const auto lacks_register = [&](std::string_view type, Index index) {
      return type == "Register" && index >= layer_.registers.size();
    };
    const auto lacks_weight = [&](std::string_view type, Index index) {
      return (type == "Weight" || type == "Vector") && index >= layer_.weights.size();
    };
    if (HasOperand(step, lacks_register)) return kBadRegister;
    return HasOperand(step, lacks_weight) ? kBadWeight : std::visit(*this, step);
  }

  // The step's registers and weights exist.
  const char* operator()(const NormStep& step) const {
    const size_t width = Width(step.into);
    if (Width(step.from) != width || step.width < 1 || width % step.width != 0) return kBadWidth;
    return step.weight == kNone ? nullptr : CheckVector(step.weight, step.width);
  }
  const char* operator()(const ScaleStep&) const { return nullptr; }
  const char* operator()(const MultiplyStep& step) const {
    if (CheckVector(step.weight, 1) == nullptr) return nullptr;
    return CheckNumbers(step.weight, Width(step.into));
  }
  const char* operator()(const LogScaleStep& step) const {
    return step.floor >= 1 ? nullptr : kBadCount;
  }
  const char* operator()(const ClipStep& step) const {
    if (!IsCount(step.width) || !(step.limit > 0)) return kBadCount;
    return Width(step.into) % step.width == 0 ? nullptr : kBadWidth;
  }
  const char* operator()(const BiasStep& step) const {
    return CheckVector(step.weight, Width(step.into));
  }
  const char* operator()(const MatmulStep& step) const {
    if (step.into == step.from) return kInPlace;
    if (!IsCount(step.runs) || Width(step.into) % step.runs != 0) return kBadCount;
    const WeightSpec& weight = layer_.weights[step.weight];
    const bool fits = weight.columns * step.runs == Width(step.from) &&
                      weight.rows * weight.matrices == Width(step.into) &&
                      (weight.matrices == 1 || weight.matrices == step.runs);
    return fits ? nullptr : kBadShape;
  }
  const char* operator()(const CollectStep& step) const {
    if (step.statistic >= layer_.statistics.size()) return kBadStatistic;
    const StatisticSpec& spec = layer_.statistics[step.statistic];
    return spec.matrices == 1 && Width(step.from) % spec.columns == 0 ? nullptr : kBadStatistic;
  }
  const char* operator()(const GramStep& step) const {
    if (step.statistic >= layer_.statistics.size()) return kBadStatistic;
    const StatisticSpec& spec = layer_.statistics[step.statistic];
    const bool fits = spec.gram == 1 && spec.head_width == 0 && spec.columns == Width(step.from);
    return fits ? nullptr : kBadStatistic;
  }
  const char* operator()(const HeadGramStep& step) const {
    if (!IsCount(step.width) || step.width % 2 != 0) return kBadWidth;
    if (Width(step.keys) % step.width != 0 || Width(step.queries) % Width(step.keys) != 0) {
      return kBadWidth;
    }
    const auto fits = [&](Index statistic, Index from) {
      if (statistic >= layer_.statistics.size()) return false;
      const StatisticSpec& spec = layer_.statistics[statistic];
      return spec.gram == 1 && spec.head_width == step.width && spec.columns == Width(from);
    };
    if (!fits(step.query_statistic, step.queries) || !fits(step.key_statistic, step.keys)) {
      return kBadStatistic;
    }
    return step.table == kNone ? nullptr : (*this)(RopeStep{step.keys, step.width, step.table});
  }
  const char* operator()(const RopeStep& step) const {
    if (step.width < 2 || step.width % 2 != 0) return kBadWidth;
    if (Width(step.into) % step.width != 0) return kBadWidth;
    if (step.table >= layer_.tables.size()) return kBadTable;
    const size_t pairs = layer_.tables[step.table].pairs;
    if (step.pairing != Pairing::kHalves && pairs > kNeighbourPairsMax) return kBadTable;
    return pairs <= step.width / 2 ? nullptr : kBadTable;
  }
  const char* operator()(const UnpairStep& step) const {
    if (step.into == step.from) return kInPlace;
    if (step.width < 2 || step.width % 2 != 0 || Width(step.into) % step.width != 0) {
      return kBadWidth;
    }
    return AreAlike({step.into, step.from}) ? nullptr : kBadWidth;
  }
  const char* operator()(const AttentionStep& step) const {
    if (step.into == step.keys || step.into == step.values) return kInPlace;
    if (!IsCount(step.heads) || !IsCount(step.key_heads) || !IsCount(step.width)) return kBadCount;
    if (step.heads % step.key_heads != 0 || step.window > kTokensMax) return kBadCount;
    const size_t queries = step.heads * step.width;
    const size_t keys = step.key_heads * step.width;
    const bool fits = Width(step.into) == queries && Width(step.queries) == queries &&
                      Width(step.keys) == keys && Width(step.values) == keys;
    if (!fits) return kBadWidth;
    if (!IsCount(step.ratio)) return kBadCount;
    if (step.summaries != kNone) {
      if (step.summaries == step.into) return kInPlace;
      if (Width(step.summaries) != keys) return kBadWidth;
    }
    const char* const wrong = CheckSinks(step);
    return wrong != nullptr ? wrong : CheckRelative(step);
  }
  const char* operator()(const TakeStep& step) const {
    if (step.into == step.from) return kInPlace;
    if (!IsCount(step.run) || step.first >= step.run || step.width > step.run - step.first) {
      return kBadCount;
    }
    const size_t runs = Width(step.from) / step.run;
    const bool fits = Width(step.from) == runs * step.run && Width(step.into) == runs * step.width;
    return fits ? nullptr : kBadWidth;
  }
  const char* operator()(const PutStep& step) const {
    return (*this)(TakeStep{step.from, step.into, step.run, step.first, step.width});
  }
  const char* operator()(const ConvolveStep& step) const {
    if (!IsCount(step.dilation)) return kBadCount;
    const size_t taps = layer_.weights[step.weight].columns;
    if (taps > kTapsMax) return kBadShape;
    if (step.token_taps != kNone) {
      if (step.token_taps == step.into) return kInPlace;
      const size_t own = Width(step.token_taps);
      if (own % taps != 0 || Width(step.into) % (own / taps) != 0) return kBadWidth;
    }
    return CheckNumbers(step.weight, taps * Width(step.into));
  }
  const char* operator()(const DeltaStep& step) const {
    for (const Index read : {step.queries, step.keys, step.decays, step.strengths}) {
      if (read == step.into) return kInPlace;
    }
    if (step.width < 1 || step.width > kDeltaWidthMax) return kBadCount;
    if (step.lower_bound > 0) return kBadCount;
    const size_t heads = Width(step.strengths);
    const bool fits = Width(step.into) == heads * step.width &&
                      AreAlike({step.decays, step.lower_bound == 0 ? step.strengths : step.into}) &&
                      AreAlike({step.queries, step.keys}) && Width(step.keys) % step.width == 0 &&
                      (!step.is_grouped || Width(step.into) % Width(step.keys) == 0);
    return fits ? CheckVector(step.weight, heads) : kBadWidth;
  }
  const char* operator()(const ScanStep& step) const {
    for (const Index read : {step.queries, step.keys, step.steps}) {
      if (read == step.into) return kInPlace;
    }
    if (step.width < 1 || step.width > kDeltaWidthMax) return kBadCount;
    const size_t heads = Width(step.steps);
    const bool fits = Width(step.into) % heads == 0 && AreAlike({step.queries, step.keys}) &&
                      Width(step.keys) % step.width == 0 &&
                      heads % (Width(step.keys) / step.width) == 0;
    if (!fits) return kBadWidth;
    const char* const wrong = CheckNumbers(step.weight, heads);
    return wrong != nullptr ? wrong : CheckNumbers(step.skip, heads);
  }
  const char* operator()(const GateStep& step) const {
    if (!IsLimit(step.limit, step.activation)) return kBadCount;
    if (AreAlike({step.into, step.gate, step.up})) return nullptr;
    if (Width(step.up) % Width(step.gate) != 0 || !AreAlike({step.into, step.up})) return kBadWidth;
    return step.into == step.up ? kInPlace : nullptr;
  }
  const char* operator()(const RouteStep& step) const {
    if (step.into == step.logits) return kInPlace;
    const size_t experts = Width(step.logits);
    if (step.used < 1 || step.used > kUsedMax || step.used > experts) return kBadCount;
    if (Width(step.into) != 2 * step.used) return kBadWidth;
    return step.scales == kNone ? nullptr : CheckVector(step.scales, experts);
  }
  const char* operator()(const ChooseStep& step) const {
    for (const Index vector : {step.bias, step.scales}) {
      const char* const wrong = (*this)(RouteStep{step.into, step.logits, step.used, vector});
      if (wrong != nullptr) return wrong;
    }
    const size_t experts = Width(step.logits);
    if (experts > kRankedMax || !IsCount(step.groups) || experts % step.groups != 0) {
      return kBadCount;
    }
    const size_t size = experts / step.groups;
    if (step.groups_used > step.groups || step.used > step.groups_used * size) return kBadCount;
    if (step.groups > 1 && size < 2) return kBadCount;
    if (step.chosen == kNone) return nullptr;
    return Width(step.chosen) == step.used ? nullptr : kBadWidth;
  }
  const char* operator()(const ApplyStep&) const { return nullptr; }
  const char* operator()(const DotStep& step) const {
    if (step.into == step.left || step.into == step.right) return kInPlace;
    const bool fits = AreAlike({step.left, step.right}) && Width(step.left) % Width(step.into) == 0;
    return fits ? nullptr : kBadWidth;
  }
  const char* operator()(const MixStep& step) const {
    if (step.into == step.from || step.into == step.shares) return kInPlace;
    if (!IsCount(step.width)) return kBadCount;
    if (Width(step.into) % step.width != 0 || Width(step.from) % step.width != 0) return kBadWidth;
    if (step.shares == kNone) return nullptr;
    const size_t shares = (Width(step.into) / step.width) * (Width(step.from) / step.width);
    return Width(step.shares) == shares ? nullptr : kBadWidth;
  }
  const char* operator()(const DepthAttentionStep& step) const {
    if (step.into == step.from) return kInPlace;
    const size_t width = Width(step.into);
    if (Width(step.from) % width != 0 || Width(step.from) / width > kDepthMax) return kBadWidth;
    const size_t rows = layer_.weights[step.weight].rows;
    return step.row < rows ? CheckMatrix(step.weight, width, rows, 1) : kBadCount;
  }
  const char* operator()(const ConnectStep& step) const {
    if (step.streams < 1 || step.streams > kStreamsMax) return kBadCount;
    if (step.iterations > kIterationsMax) return kBadCount;
    const size_t width = Width(step.into);
    if (width != step.streams && width != step.streams * (2 + step.streams)) return kBadWidth;
    const char* const wrong = CheckVector(step.scales, width == step.streams ? 1 : 3);
    return wrong != nullptr ? wrong : CheckVector(step.bias, width);
  }
  const char* operator()(const PoolStep& step) const {
    if (step.into == step.values || step.into == step.gate) return kInPlace;
    const size_t width = Width(step.values);
    if (width != Width(step.into) && width != 2 * Width(step.into)) return kBadWidth;
    if (Width(step.gate) != width) return kBadWidth;
    const size_t ratio = layer_.weights[step.weight].rows;
    return ratio > kRatioMax ? kBadShape : CheckMatrix(step.weight, width, ratio, 1);
  }
  const char* operator()(const ExpertsStep& step) const {
    if (!HasValidForm(step)) return kBadCount;
    if (step.into == step.from || step.into == step.routing) return kInPlace;
    const WeightSpec& down = layer_.weights[step.down];
    const size_t hidden = Width(step.from);
    const size_t inner = down.columns;
    const size_t experts = down.matrices;
    if (step.used < 1 || step.used > kUsedMax || step.used > experts) return kBadCount;
    if (Width(step.routing) != 2 * step.used || Width(step.into) != hidden) return kBadWidth;
    const char* const wrong = CheckMatrix(step.gate_up, hidden, step.Parts() * inner, experts);
    if (wrong != nullptr) return wrong;
    const auto fits = [&](Index bias, size_t columns) {
      return bias == kNone || CheckMatrix(bias, columns, experts, 1) == nullptr;
    };
    if (!fits(step.gate_bias, inner) || !fits(step.up_bias, inner)) return kBadShape;
    if (down.rows != hidden || !fits(step.down_bias, hidden)) return kBadShape;
    for (const Index scale : {step.gate_scale, step.up_scale}) {
      if (scale != kNone && CheckVector(scale, experts) != nullptr) return kBadShape;
    }
    if (step.statistics[0] == step.statistics[1]) return kBadStatistic;
    const char* const first = CheckStatistic(step.statistics[0], experts, hidden);
    if (first != nullptr) return first;
    const char* const second = CheckStatistic(step.statistics[1], experts, inner);
    if (second != nullptr || step.hidden == kNone) return second;
    if (Width(step.hidden) % hidden != 0) return kBadWidth;
    const StatisticSpec& gated = layer_.statistics[step.statistics[1]];
    return gated.gram == experts && gated.head_width == 0 ? nullptr : kBadStatistic;
  }
  const char* operator()(const AddStep& step) const {
    return AreAlike({step.into, step.left, step.right}) ? nullptr : kBadWidth;
  }
  const char* operator()(const LossStep& step) const {
    if (step.into == step.from || step.into == step.targets) return kInPlace;
    if (Width(step.into) != 3 || Width(step.targets) != 1) return kBadWidth;
    const size_t rows = layer_.weights[step.weight].rows;
    // A target is a binary32 number.
    if (rows > 1 << 24) return kBadShape;
    return CheckMatrix(step.weight, Width(step.from), rows, 1);
  }
  const char* operator()(const CompareStep& step) const {
    if (step.into == step.file.from || step.into == step.source.from) return kInPlace;
    if (Width(step.into) != kCompareNumbers || Width(step.targets) != 1) return kBadWidth;
    const size_t rows = layer_.weights[step.file.weight].rows;
    if (rows > 1 << 24) return kBadShape;
    const char* const wrong = CheckMatrix(step.file.weight, Width(step.file.from), rows, 1);
    if (wrong != nullptr) return wrong;
    return CheckMatrix(step.source.weight, Width(step.source.from), rows, 1);
  }

 private:
  static bool IsCount(size_t value) { return value >= 1 && value <= kWidthMax; }
  static bool IsLimit(float limit, Activation activation) {
    return limit == 0 || (limit > 0 && activation == Activation::kSilu);
  }
  static bool HasValidForm(const ExpertsStep& step) {
    const bool has_caps = step.gate_cap != 0 || step.up_cap != 0;
    switch (step.form) {
      case ExpertForm::kGated:
        return !has_caps && IsLimit(step.limit, step.activation);
      case ExpertForm::kSitu:
        return step.gate_cap > 0 && step.up_cap > 0 && step.limit == 0;
      case ExpertForm::kRelu2:
        return !has_caps && step.limit == 0 && step.gate_bias == kNone && step.gate_scale == kNone;
    }
    return false;
  }
  const char* CheckSinks(const AttentionStep& step) const {
    if (step.token_sinks == kNone) {
      return step.sinks == kNone ? nullptr : CheckVector(step.sinks, step.heads);
    }
    if (step.sinks != kNone) return kBadCount;
    return Width(step.token_sinks) == step.heads ? nullptr : kBadWidth;
  }
  const char* CheckRelative(const AttentionStep& step) const {
    if (step.relative == kNone && step.distances == kNone) return nullptr;
    if (step.relative == kNone) return kBadRegister;
    if (step.distances == kNone) return kBadWeight;
    // A summary has no distance.
    if (step.summaries != kNone) return kBadCount;
    const WeightSpec& table = layer_.weights[step.distances];
    const bool fits = table.columns <= kRelativeWidthMax && table.matrices == 1 &&
                      table.columns * step.heads == Width(step.relative);
    return fits ? nullptr : kBadShape;
  }
  // In any shape.
  const char* CheckNumbers(Index index, size_t count) const {
    const WeightSpec& weight = layer_.weights[index];
    return weight.columns * weight.rows * weight.matrices == count ? nullptr : kBadShape;
  }
  size_t Width(Index index) const { return layer_.registers[index].width; }
  bool AreAlike(std::initializer_list<Index> registers) const {
    for (const Index index : registers) {
      if (Width(index) != Width(*registers.begin())) return false;
    }
    return true;
  }
  const char* CheckMatrix(Index index, size_t columns, size_t rows, size_t matrices) const {
    const WeightSpec& weight = layer_.weights[index];
    const bool fits =
        weight.columns == columns && weight.rows == rows && weight.matrices == matrices;
    return fits ? nullptr : kBadShape;
  }
  const char* CheckVector(Index index, size_t count) const {
    return CheckMatrix(index, count, 1, 1);
  }
  const char* CheckStatistic(Index index, size_t matrices, size_t columns) const {
    if (index >= layer_.statistics.size()) return kBadStatistic;
    const StatisticSpec& statistic = layer_.statistics[index];
    const bool fits = statistic.matrices == matrices && statistic.columns == columns;
    return fits ? nullptr : kBadStatistic;
  }

  const LayerSpec& layer_;
};

}  // namespace
}  // namespace quantd

#endif
