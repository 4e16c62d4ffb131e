#include "contract/sample-layers.h"

#include <string.h>

#include "contract/samples.h"
#include "cpu/dispatch.h"
#include "cpu/forward/forward-dispatch.h"
#include "math/refine/refining.h"

namespace quantd {
namespace {

constexpr size_t kVocabulary = 300;

// With a factor of 1, they are about as large as the weights of a model.
std::vector<float> DrawNumbers(uint64_t seed, size_t count, float factor) {
  std::vector<float> numbers(CeilDivide(count, 32) * 32);
  FillSample(kBellSample, seed, numbers.size(), numbers.data());
  numbers.resize(count);
  for (float& number : numbers) number = number * (factor / 32);
  return numbers;
}

class Builder {
 public:
  explicit Builder(Precision precision) { spec.precision = precision; }

  const std::shared_ptr<PreparedLayer> layer = std::make_shared<PreparedLayer>();
  LayerSpec& spec = layer->spec;

  Index State(size_t width, bool is_leaf = true) {
    spec.registers.push_back({width, true, 0});
    if (is_leaf) spec.leaves.push_back(Last(spec.registers));
    return Last(spec.registers);
  }

  Index Scratch(size_t width) {
    spec.registers.push_back({width, false, spec.scratch_width});
    spec.scratch_width += width;
    return Last(spec.registers);
  }

  Index Weight(size_t columns, size_t rows, size_t matrices = 1, uint32_t format = kBF16, float factor = 1) {
    const std::vector<float> numbers = DrawNumbers(spec.weights.size(), columns * rows * matrices, factor);
    std::vector<uint8_t>& memory = layer->loaded.memory;
    const size_t offset = memory.size();
    memory.resize(offset + numbers.size() / kFormats[format].block_elements * kFormats[format].block_bytes);
    kernels_.make[format].plain(numbers.data(), rows * matrices, columns, nullptr, &memory[offset]);
    const WeightType type = format == kBF16 ? WeightType::kBF16 : format == kF16 ? WeightType::kF16 : WeightType::kF32;
    spec.weights.push_back({type, format == kF32, columns, rows, matrices, {{"", offset, rows * matrices}}});
    if (format >= kPlainCount) spec.weights.back().blocks = format;
    return Last(spec.weights);
  }

  Index Vector(size_t columns, size_t rows = 1) { return Weight(columns, rows, 1, kF32, 16); }

  Index Statistic(const StatisticSpec& statistic) {
    spec.statistics.push_back(statistic);
    return Last(spec.statistics);
  }

  // Returns the register of the result.
  Index Matmul(Index from, size_t rows, uint32_t format = kBF16) {
    const Index into = Scratch(rows);
    Add(MatmulStep{into, from, Weight(spec.registers[from].width, rows, 1, format)});
    return into;
  }

  void Add(const Step& step) { spec.steps.push_back(step); }

  void Load() {
    Team alone(1);
    const std::atomic<bool> never{false};
    if (!CheckLayer(spec).empty()) __builtin_trap();
    LoadWeights(spec, kernels_, *PickForward(kernels_.isa), alone, never, layer->loaded);
  }

 private:
  template <typename Item>
  static Index Last(const std::vector<Item>& items) {
    return static_cast<Index>(items.size() - 1);
  }

  const Kernels& kernels_ = *PickKernels(nullptr);
};

constexpr size_t kHidden = 352;
constexpr size_t kHeads = 4;
constexpr size_t kKeyHeads = 2;
constexpr size_t kHead = 20;

// Returns the register of the heads' results.
Index AddAttention(Builder& b, Index normed, size_t positions) {
  constexpr size_t kPairs = 8;
  b.spec.tables.push_back({positions, kPairs, DrawNumbers(101, positions * kPairs, 16),
                           DrawNumbers(102, positions * kPairs, 16)});
  const Index paired = b.Matmul(normed, kHeads * kHead);
  const Index keys = b.Matmul(normed, kKeyHeads * kHead, kF16);
  const Index values = b.Matmul(normed, kKeyHeads * kHead, kQ5_1);
  const Index queries = b.Scratch(kHeads * kHead);
  b.Add(UnpairStep{queries, paired, kHead});
  b.Add(BiasStep{keys, b.Vector(kKeyHeads * kHead)});
  b.Add(RopeStep{queries, kHead, 0});
  b.Add(RopeStep{keys, kHead, 0, Pairing::kNeighboursBack});
  const size_t window = positions * 2 / 3;
  b.Add(HeadGramStep{queries, keys, kHead, window, 0.75f, b.Statistic({1, kHeads * kHead, 1, false, kHead}),
                     b.Statistic({1, kKeyHeads * kHead, 1, false, kHead}), 0, true});
  b.Add(AttentionStep{queries, queries, keys, values, kHeads, kKeyHeads, kHead, window, 0.75f, b.Vector(kHeads)});
  b.Add(AttentionStep{paired, queries, keys, values, kHeads, kKeyHeads, kHead, 0, 1.0f});
  return paired;
}

void AddRecurrences(Builder& b, Index normed, Index heads) {
  const Index keys = b.Matmul(normed, kKeyHeads * kHead);
  const Index decays = b.Scratch(kHeads);
  const Index rates = b.Vector(kHeads);
  b.spec.weights[rates].form.change = Change::kNegativeExp;
  b.Add(ConvolveStep{keys, b.Vector(4, kKeyHeads * kHead)});
  b.Add(ConvolveStep{heads, b.Vector(3, kHeads * kHead), 3, true});
  b.Add(NormStep{keys, keys, kHead, kNone, 1e-6f});
  b.Add(ScaleStep{keys, 0.2f});
  b.Add(TakeStep{decays, heads, kHead, 3, 1});
  b.Add(DeltaStep{heads, keys, keys, decays, decays, rates, kHead});
  b.Add(ScanStep{heads, keys, keys, decays, rates, b.Vector(kHeads), kHead});
  const Index shares = b.Scratch(kHeads * kKeyHeads);
  const Index mixed = b.Scratch(kKeyHeads * kHead);
  b.Add(DotStep{shares, heads, heads});
  b.Add(ApplyStep{shares, Function::kSignedRoot});
  b.Add(MixStep{mixed, heads, shares, kHead});
  b.Add(PutStep{{heads, mixed, kHead, 7, kHead / 2}});
  b.Add(GateStep{mixed, shares, keys, Activation::kSigmoid});
  b.Add(PutStep{{heads, mixed, 2 * kHead, 1, kHead}});
}

void AddExperts(Builder& b, Index hidden, Index normed) {
  constexpr size_t kExperts = 6;
  constexpr size_t kUsed = 2;
  constexpr size_t kInner = 24;
  const Index routing = b.Scratch(2 * kUsed);
  const Index result = b.Scratch(kHidden);
  ExpertsStep step = {result, normed, routing, kUsed, b.Weight(kHidden, 2 * kInner, kExperts),
                      b.Weight(kInner, kHidden, kExperts), Activation::kGelu,
                      {b.Statistic({kExperts, kHidden}), b.Statistic({kExperts, kInner, kExperts, true})}};
  step.hidden = hidden;
  b.Add(RouteStep{routing, b.Matmul(normed, kExperts, kF32), kUsed, b.Vector(kExperts)});
  b.Add(step);
  b.Add(AddStep{hidden, hidden, result});
  step.activation = Activation::kSilu;
  step.limit = 0.5f;
  step.gate_bias = step.up_bias = b.Vector(kInner, kExperts);
  step.down_bias = b.Vector(kHidden, kExperts);
  step.gate_scale = step.up_scale = b.Vector(kExperts);
  step.hidden = kNone;
  b.Add(ChooseStep{routing, b.Matmul(normed, kExperts, kF32), kUsed, Function::kSigmoid, b.Vector(kExperts),
                   kNone, 3, 2, true, 2.5f});
  b.Add(step);
  b.Add(AddStep{hidden, hidden, result});
}

}  // namespace

SampleLayer MakeMixedLayer(Precision precision, size_t positions) {
  Builder b(precision);
  const Index hidden = b.State(kHidden);
  const Index targets = b.State(1, false);
  const Index normed = b.Scratch(kHidden);
  b.Add(NormStep{normed, hidden, kHidden, b.Vector(kHidden), 1e-6f});
  const Index input = b.Statistic({1, kHidden, 1, true, 0, kBlockElementsMax});
  b.Add(CollectStep{normed, input});
  b.Add(GramStep{normed, input, kNone, true});
  const Index heads = AddAttention(b, normed, positions);
  AddRecurrences(b, normed, heads);
  const Index runs = b.Scratch(kHeads * kHead);
  b.Add(MatmulStep{runs, heads, b.Weight(kHead, kHead, kHeads, kBF16, 8), kHeads});
  b.Add(CollectStep{heads, b.Statistic({1, kHead})});
  b.Add(AddStep{hidden, hidden, b.Matmul(runs, kHidden)});
  b.Add(GramStep{runs, b.Statistic({1, kHeads * kHead, 1}), hidden});
  b.Add(MultiplyStep{hidden, b.Vector(kHidden)});
  AddExperts(b, hidden, normed);
  const Index output = b.Weight(kHidden, kVocabulary, 1, kBF16, 8);
  const Index quantized = b.Weight(kHidden, kVocabulary, 1, kQ8_0, 8);
  b.spec.weights[output].probe_gain = 2;
  b.spec.weights[quantized].input_block = 32;
  b.Add(LossStep{b.State(kLossNumbers), hidden, output, targets, 30});
  b.Add(CompareStep{b.State(kCompareNumbers), targets, {hidden, quantized, 0}, {normed, output, 30}, 5});
  b.Load();
  return {b.layer, {output}};
}

SampleLayer MakeMatmulLayer(Precision precision, size_t width, size_t matmuls) {
  Builder b(precision);
  Index from = b.State(width);
  Index into = b.Scratch(width);
  const Index weight = b.Weight(width, width);
  for (size_t done = 0; done < matmuls; ++done, std::swap(from, into)) b.Add(MatmulStep{into, from, weight});
  b.Load();
  return {b.layer, {}};
}

std::vector<std::vector<float>> MakeSampleState(const LayerSpec& layer, size_t tokens) {
  std::vector<std::vector<float>> state;
  for (const RegisterSpec& spec : layer.registers) {
    if (!spec.is_state) continue;
    std::vector<float>& numbers = state.emplace_back(DrawNumbers(1000 + state.size(), tokens * spec.width, 32));
    for (size_t token = 0; spec.width == 1 && token < tokens; ++token) {
      numbers[token] = static_cast<float>(token * 31 % kVocabulary);
    }
  }
  return state;
}

}  // namespace quantd
