#include "cpu/backward/tuned-layer.h"

#include "cpu/backward/token-adjoints.h"

namespace quantd {
namespace {

template <typename Kind>
concept Differentiable =
    requires(Tape& tape, TapeEntry& entry, const Kind& step) { Differentiate(tape, entry, step); };

// Whether the adjoint of a step covers its options, and its factors fit.
struct TunedCheck {
  const PreparedLayer& layer;
  const std::vector<Factors>& factors;

  static bool HasSlope(Activation activation) {
    return activation == Activation::kGelu || activation == Activation::kSilu ||
           activation == Activation::kSigmoid;
  }
  bool IsF32(Index weight) const {
    const LoadedWeight& loaded = layer.loaded.weights[weight];
    return loaded.type == WeightType::kF32 && loaded.input_block == 0;
  }
  bool HasRowFactors(Index weight) const {
    const WeightSpec& spec = layer.spec.weights[weight];
    return factors[weight].count == 0 || factors[weight].count == spec.rows * spec.matrices;
  }
  bool HasNumberFactors(Index weight) const {
    const WeightSpec& spec = layer.spec.weights[weight];
    return factors[weight].count == spec.columns * spec.rows * spec.matrices;
  }

  bool operator()(const NormStep& step) const {
    return step.weight == kNone || factors[step.weight].count == 0 || HasNumberFactors(step.weight);
  }
  bool operator()(const MatmulStep& step) const {
    return step.runs == 1 && IsF32(step.weight) &&
           (HasRowFactors(step.weight) || HasNumberFactors(step.weight));
  }
  bool operator()(const RopeStep& step) const { return step.pairing == Pairing::kHalves; }
  bool operator()(const AttentionStep& step) const {
    return step.sinks == kNone && step.token_sinks == kNone && step.summaries == kNone &&
           step.relative == kNone;
  }
  bool operator()(const GateStep& step) const { return HasSlope(step.activation) && step.limit == 0; }
  bool operator()(const ConvolveStep& step) const {
    return step.dilation == 1 && !step.is_linear && step.token_taps == kNone;
  }
  bool operator()(const DeltaStep& step) const { return step.lower_bound == 0; }
  bool operator()(const ExpertsStep& step) const {
    return step.form == ExpertForm::kGated && HasSlope(step.activation) && step.limit == 0 &&
           step.gate_bias == kNone && step.up_bias == kNone && step.down_bias == kNone &&
           IsF32(step.gate_up) && IsF32(step.down) && HasRowFactors(step.gate_up) &&
           HasRowFactors(step.down);
  }
  bool operator()(const CompareStep& step) const {
    return IsF32(step.file.weight) && IsF32(step.source.weight);
  }
  template <typename Kind>
  bool operator()(const Kind&) const {
    return Differentiable<Kind>;
  }
};

// Runs a step into new versions of the registers that it writes.
class Recorder {
 public:
  Recorder(Tape& tape, TapeEntry& entry, const Step& step, uint8_t* scratch, bool is_backward)
      : tape_(tape), ubatch_(tape.ubatch), entry_(entry), step_(step), scratch_(scratch),
        is_backward_(is_backward) {
    entry.before = entry.after = ubatch_.registers;
  }

  void operator()(const NormStep& step) {
    RunInPlace(step.into);
    if (step.weight == kNone) return;
    ApplyFactors(tape_, ubatch_.team, tape_.factors[step.weight], tape_.Numbers(step.into) / step.width,
                 ubatch_.Rows(step.into));
  }

  void operator()(const MatmulStep& step) {
    const size_t rows = ubatch_.Width(step.into), columns = ubatch_.Width(step.from);
    const Factors& factors = tape_.factors[step.weight];
    if (!HasNumberFactors(tape_, step)) {
      float* const into = Renew(step.into, tape_.pool.Take(tape_.Numbers(step.into)));
      Multiply(tape_, ubatch_.team, {ubatch_.Weight(step.weight), 0, rows},
               ListRows(ubatch_.Rows(step.from), ubatch_.tokens, columns), into);
      return ApplyFactors(tape_, ubatch_.team, factors, ubatch_.tokens, into);
    }
    entry_.weight = ReadMatrix(tape_, step.weight, rows);
    ApplyFactors(tape_, ubatch_.team, factors, 1, entry_.weight.get());
    const Buffer transposed = tape_.pool.Take(factors.count);
    Transpose(entry_.weight.get(), columns, rows, columns, transposed.get());
    float* const into = Renew(step.into, tape_.pool.Zeros(tape_.ubatch.team, tape_.Numbers(step.into)));
    tape_.backward.add_matrix_product({{ubatch_.Rows(step.from), columns}, transposed.get(), rows, into,
                                       rows, ubatch_.tokens, columns, rows});
  }

  void operator()(const ExpertsStep& step) {
    Renew(step.into, tape_.pool.Take(tape_.Numbers(step.into)));
    RunExperts(tape_, entry_, step);
  }

  void operator()(const RouteStep& step) {
    Renew(step.logits, tape_.pool.Copy(tape_.ubatch.team, ubatch_.Rows(step.logits), tape_.Numbers(step.logits)));
    RunInPlace(step.into);
  }

  // Its adjoint computes the logits itself.
  void operator()(const CompareStep& step) {
    if (!is_backward_) RunInPlace(step.into);
  }

  template <typename Kind>
  void operator()(const Kind& step) {
    if constexpr (requires { step.into; }) RunInPlace(step.into);
  }

 private:
  float* Renew(Index index, Buffer buffer) {
    entry_.after[index] = ubatch_.registers[index] = buffer.get();
    entry_.written.push_back(std::move(buffer));
    return ubatch_.Rows(index);
  }

  void RunInPlace(Index into) {
    Renew(into, tape_.pool.Copy(tape_.ubatch.team, ubatch_.Rows(into), tape_.Numbers(into)));
    RunSingleStep(ubatch_, step_, scratch_);
  }

  Tape& tape_;
  RunningUbatch& ubatch_;
  TapeEntry& entry_;
  const Step& step_;
  uint8_t* const scratch_;
  const bool is_backward_;
};

}  // namespace

std::string CheckTuned(const PreparedLayer& layer, const std::vector<Factors>& factors) {
  if (factors.size() != layer.spec.weights.size()) return "factors has a wrong length";
  for (size_t i = 0; i < layer.spec.steps.size(); ++i) {
    if (std::visit(TunedCheck{layer, factors}, layer.spec.steps[i])) continue;
    return "operations[" + std::to_string(i) + "] has no adjoint, or factors that do not fit";
  }
  return "";
}

void RunTunedLayer(const PreparedLayer& layer, const ForwardKernels& forward,
                   const BackwardKernels& backward, Team& team, BufferPool& pool,
                   const TunedRequest& request, const std::atomic<bool>& stop) {
  const LayerSpec& spec = layer.spec;
  const size_t positions = request.positions;
  const bool is_backward = !request.gradients.empty();
  for (const LoadedWeight& weight : layer.loaded.weights) weight.is_rounded = false;
  RunningUbatch ubatch{{layer, forward, team.size(), 1, positions, positions}, team, stop, {}, nullptr, {0}};
  Tape tape{ubatch, backward, pool, request.factors, std::vector<Buffer>(spec.registers.size())};

  // No step writes to the first version of a register, so all that are no state can share one.
  size_t widest = 1;
  for (const RegisterSpec& each : spec.registers) widest = std::max(widest, each.width);
  const Buffer unwritten = pool.Take(widest * positions);
  std::vector<Index> states;
  for (Index index = 0; index < spec.registers.size(); ++index) {
    const bool is_state = spec.registers[index].is_state;
    ubatch.registers.push_back(is_state ? request.state[states.size()] : unwritten.get());
    if (is_state) states.push_back(index);
  }

  const Buffer scratch =
      pool.Take(CeilDivide(ScratchBytes(layer, forward, team.size(), 1, positions), sizeof(float)));
  std::vector<TapeEntry> entries(spec.steps.size());
  for (size_t i = 0; i < entries.size() && !stop.load(); ++i) {
    auto* const bytes = reinterpret_cast<uint8_t*>(scratch.get());
    std::visit(Recorder(tape, entries[i], spec.steps[i], bytes, is_backward), spec.steps[i]);
  }
  if (!is_backward) {
    for (size_t i = 0; i < states.size(); ++i) {
      const float* const last = ubatch.Rows(states[i]);
      if (last != request.state[i]) std::copy_n(last, tape.Numbers(states[i]), request.state[i]);
    }
    return;
  }

  for (size_t i = 0; i < states.size(); ++i) {
    tape.gradients[states[i]] = pool.Copy(ubatch.team, request.gradients[i], tape.Numbers(states[i]));
  }
  for (; !entries.empty() && !stop.load(); entries.pop_back()) {
    std::visit(
        [&]<typename Kind>(const Kind& step) {
          if constexpr (Differentiable<Kind>) Differentiate(tape, entries.back(), step);
        },
        spec.steps[entries.size() - 1]);
  }
  for (size_t i = 0; i < states.size(); ++i) {
    std::copy_n(tape.Gradient(states[i]), tape.Numbers(states[i]), request.gradients[i]);
  }
}

}  // namespace quantd
