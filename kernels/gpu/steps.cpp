// Goes through the steps of a layer, and launches those that are one kernel.
#include <optional>

#include "gpu/device/tokens.h"
#include "gpu/slice.h"

namespace quantd::gpu {
namespace {

// Operations of an activation function, and of a number of a recurrence's state.
constexpr uint64_t kActivation = 2 * kLightItem;
constexpr uint64_t kStateNumber = 16;

void Run(Slice& slice, const NormStep& step) {
  const size_t rows = slice.Numbers(step.into) / step.width;
  slice.work.Launch(CeilDivide(rows, kGroupRows), kGroupRows * step.width * kLightItem,
                    NormRows{slice.Rows(step.from), slice.Rows(step.into),
                             slice.weights.PutVector(step.weight), Count(rows), Count(step.width),
                             step.epsilon});
}

void Run(Slice& slice, const DotStep& step) {
  const size_t rows = slice.Numbers(step.into);
  const uint32_t width = Count(slice.Width(step.left) / slice.Width(step.into));
  slice.work.Launch(CeilDivide(rows, kGroupRows), kGroupRows * width * kLightItem,
                    DotRows{slice.Rows(step.left), slice.Rows(step.right), slice.Rows(step.into),
                            Count(rows), width, width});
}

void Run(Slice& slice, const ScaleStep& step) {
  slice.work.Launch(slice.Numbers(step.into), kLightItem, ScaleNumbers{slice.Rows(step.into), step.factor});
}

void Run(Slice& slice, const MultiplyStep& step) {
  const WeightSpec& spec = slice.layer.weights[step.weight];
  slice.work.Launch(slice.Numbers(step.into), kLightItem,
                    MultiplyNumbers{slice.Rows(step.into), slice.weights.PutVector(step.weight),
                                    Count(spec.columns * spec.rows * spec.matrices)});
}

void Run(Slice& slice, const BiasStep& step) {
  float* const into = slice.Rows(step.into);
  slice.work.Launch(slice.Numbers(step.into), kLightItem,
                    AddNumbers{into, slice.weights.PutVector(step.weight), into, Count(slice.Width(step.into))});
}

void Run(Slice& slice, const AddStep& step) {
  const size_t count = slice.Numbers(step.into);
  slice.work.Launch(count, kLightItem,
                    AddNumbers{slice.Rows(step.left), slice.Rows(step.right), slice.Rows(step.into), Count(count)});
}

void Run(Slice& slice, const GateStep& step) {
  slice.work.Launch(slice.Numbers(step.into), kActivation,
                    GateNumbers{{step.activation, step.limit}, slice.Rows(step.gate), slice.Rows(step.up),
                                slice.Rows(step.into), Count(slice.Width(step.into) / slice.Width(step.gate))});
}

void Run(Slice& slice, const ApplyStep& step) {
  slice.work.Launch(slice.Numbers(step.into), kActivation, ApplyFunction{step.function, slice.Rows(step.into)});
}

void Run(Slice& slice, const RopeStep& step) {
  const TableSpec& table = slice.layer.tables[step.table];
  const size_t angles = slice.positions * table.pairs;
  RotatePairs rotation = {
      .heads = slice.Rows(step.into),
      .cosine = slice.work.Put(table.cosine.data(), angles),
      .sine = slice.work.Put(table.sine.data(), angles),
      .heads_per_token = Count(slice.Width(step.into) / step.width),
      .positions = Count(slice.positions),
      .width = Count(step.width),
      .pairs = Count(table.pairs),
      .first = 0,
      .second = Count(table.pairs),
      .step = 1,
  };
  if (step.pairing != Pairing::kHalves) {
    rotation.first = Count(step.width - 2 * table.pairs);
    rotation.second = rotation.first + 1;
    rotation.step = 2;
  }
  // With the two numbers of a pair exchanged, a rotation goes the other way.
  if (step.pairing == Pairing::kNeighboursBack) std::swap(rotation.first, rotation.second);
  slice.work.Launch(slice.Numbers(step.into) / step.width * table.pairs, kActivation, rotation);
}

void Run(Slice& slice, const UnpairStep& step) {
  slice.work.Launch(slice.Numbers(step.into), kLightItem,
                    UnpairHeads{slice.Rows(step.from), slice.Rows(step.into), Count(step.width)});
}

void Run(Slice& slice, const TakeStep& step) {
  slice.work.Launch(slice.Numbers(step.into), kLightItem,
                    CopyRuns{slice.Rows(step.from) + step.first, slice.Rows(step.into), Count(step.width),
                             Count(step.run), Count(step.width)});
}

void Run(Slice& slice, const PutStep& step) {
  slice.work.Launch(slice.Numbers(step.from), kLightItem,
                    CopyRuns{slice.Rows(step.from), slice.Rows(step.into) + step.first, Count(step.width),
                             Count(step.width), Count(step.run)});
}

void Run(Slice& slice, const MixStep& step) {
  const size_t sources = slice.Width(step.from) / step.width;
  slice.work.Launch(slice.Numbers(step.into), sources * kLightItem,
                    MixStreams{slice.Rows(step.from), step.shares == kNone ? nullptr : slice.Rows(step.shares),
                               slice.Rows(step.into), Count(step.width), Count(sources),
                               Count(slice.Width(step.into) / step.width)});
}

void Run(Slice& slice, const RouteStep& step) {
  const size_t experts = slice.Width(step.logits);
  slice.work.Launch(slice.Tokens(), experts * (step.used + 2) * kLightItem,
                    RouteTokens{slice.Rows(step.logits), slice.Rows(step.into),
                                slice.weights.PutVector(step.scales), Count(experts), Count(step.used)});
}

void Run(Slice& slice, const ChooseStep& step) {
  Run(slice, ApplyStep{step.logits, step.scoring});
  const Router router = {slice.Width(step.logits),           step.used,       step.groups, step.groups_used,
                         slice.weights.PutVector(step.bias), step.normalizes, step.factor};
  slice.work.Launch(slice.Tokens(), router.experts * (step.used + 4) * kLightItem,
                    ChooseExperts{router, slice.Rows(step.logits), slice.Rows(step.into),
                                  slice.weights.PutVector(step.scales)});
}

void Run(Slice& slice, const ConvolveStep& step) {
  const size_t width = slice.Width(step.into);
  slice.work.Launch(slice.chunks * step.dilation * width, slice.positions * 2 * kActivation / step.dilation,
                    ConvolveChunks{slice.Rows(step.into), slice.weights.PutVector(step.weight), Count(width),
                                   Count(slice.layer.weights[step.weight].columns), Count(slice.positions),
                                   Count(step.dilation), step.is_linear});
}

template <typename Step>
Recurrence RecurrenceOf(Slice& slice, const Step& step, Index steps, bool is_grouped) {
  return {
      .values = slice.Rows(step.into),
      .queries = slice.Rows(step.queries),
      .keys = slice.Rows(step.keys),
      .steps = slice.Rows(steps),
      .rates = slice.weights.PutVector(step.weight),
      .positions = Count(slice.positions),
      .heads = Count(slice.Width(steps)),
      .key_heads = Count(slice.Width(step.keys) / step.width),
      .width = Count(step.width),
      .columns = Count(slice.Width(step.into) / slice.Width(steps)),
      .is_grouped = is_grouped,
  };
}

void Run(Slice& slice, const DeltaStep& step) {
  slice.work.Launch(slice.chunks * slice.Width(step.into), slice.positions * step.width * kStateNumber,
                    DeltaColumns{RecurrenceOf(slice, step, step.decays, step.is_grouped),
                                 slice.Rows(step.strengths)});
}

void Run(Slice& slice, const ScanStep& step) {
  slice.work.Launch(slice.chunks * slice.Width(step.into), slice.positions * step.width * kStateNumber,
                    ScanColumns{RecurrenceOf(slice, step, step.steps, true), slice.weights.PutVector(step.skip)});
}

// Queries, keys and values share their rounded input, and so do gate and up.
class Matmuls {
 public:
  explicit Matmuls(Slice& slice) : slice_(slice) {}

  void Run(const MatmulStep& step) {
    const WeightSpec& spec = slice_.layer.weights[step.weight];
    const size_t stride = slice_.Width(step.into);
    const size_t rows = stride / step.runs;
    for (size_t run = 0; run < step.runs; ++run) {
      const Key key = {step.from, run, spec.columns, PrecisionOf(slice_.layer, step.weight), spec.input_block};
      if (!scope_ || key != key_) {
        scope_.emplace(slice_.work);
        key_ = key;
        input_ = slice_.weights.Prepare(step.weight, slice_.Rows(step.from) + run * spec.columns,
                                        slice_.Width(step.from), nullptr, slice_.Tokens());
      }
      const Segment segment = {0, slice_.Tokens(), run * rows, rows, slice_.Rows(step.into) + run * rows, stride};
      slice_.weights.Multiply(step.weight, input_, {&segment, 1});
    }
  }

  void ForgetInput() { scope_.reset(); }

 private:
  struct Key {
    Index from;
    size_t run;
    size_t columns;
    Precision precision;
    size_t input_block;
    bool operator==(const Key&) const = default;
  };

  Slice& slice_;
  std::optional<Work::Scope> scope_;
  Key key_ = {};
  Input input_ = {};
};

template <typename Step>
concept HasKernels = requires(Slice& slice, const Step& step) { Run(slice, step); };

struct Supports {
  const LayerSpec& layer;

  bool operator()(const MatmulStep&) const { return true; }
  bool operator()(const AttentionStep& step) const {
    return step.summaries == kNone && step.token_sinks == kNone && step.relative == kNone;
  }
  bool operator()(const ConvolveStep& step) const { return step.token_taps == kNone; }
  bool operator()(const DeltaStep& step) const { return step.lower_bound == 0; }
  bool operator()(const ChooseStep& step) const {
    return step.chosen == kNone && layer.registers[step.logits].width <= kChosenAmongMax;
  }
  bool operator()(const ExpertsStep& step) const { return step.form == ExpertForm::kGated; }
  template <typename Step>
  bool operator()(const Step&) const {
    return HasKernels<Step>;
  }
};

}  // namespace

bool CanRun(const LayerSpec& layer) {
  return std::ranges::all_of(layer.steps, [&](const Step& step) { return std::visit(Supports{layer}, step); });
}

void RunSteps(Slice& slice, const std::atomic<bool>& stop) {
  Matmuls matmuls(slice);
  const auto run = [&]<typename Kind>(const Kind& step) {
    if constexpr (std::is_same_v<Kind, MatmulStep>) {
      matmuls.Run(step);
    } else if constexpr (HasKernels<Kind>) {
      // Statistics write no register.
      if constexpr (requires { step.into; }) matmuls.ForgetInput();
      const Work::Scope scope(slice.work);
      Run(slice, step);
    }
  };
  for (const Step& step : slice.layer.steps) {
    if (stop || !slice.work.IsFine()) return;
    std::visit(run, step);
  }
}

}  // namespace quantd::gpu
