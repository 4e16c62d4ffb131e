// Checks that the backward pass gives the same bits with every instruction set and thread count.
//
//   check-backward      exit 0, or a message and exit 1
//
// The layer uses every operation that has an adjoint, with sizes that leave partial vectors and
// tiles, so a sanitizer build checks their memory accesses. cluster-tests/tune/gradients.test.ts
// compares the gradients with finite differences.
#include <stdlib.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>

#include "cpu/backward/tuned-layer.h"
#include "checks/random-layer.h"
#include "cpu/dispatch.h"
#include "cpu/forward/forward-dispatch.h"
#include "cpu/fp-environment.h"

namespace quantd {
namespace {

constexpr size_t kHidden = 37;
constexpr size_t kHeads = 4;
constexpr size_t kKeyHeads = 2;
constexpr size_t kHead = 6;
constexpr size_t kWide = kTransposedDepthMax + 5;
constexpr size_t kExperts = 5;
constexpr size_t kUsed = 2;
constexpr size_t kInner = 7;
constexpr size_t kVocabulary = 600;
constexpr size_t kPositions = 2 * kDeltaSegment + 3;

enum Register : Index {
  kState, kTeacher, kTargets, kCompared, kNormed, kPaired, kQueries, kKeys, kValues, kDecays,
  kBranch, kGate, kUp, kLogits, kRouting, kOne
};
// The weights before kBias have factors.
enum Tensor : Index {
  kNorm, kRouter, kQ, kK, kV, kO, kGateUp, kDown, kGateUpExperts, kDownExperts,
  kBias, kLayerScale, kExpertScales, kRates, kTaps, kOutput, kTeacherOutput
};

using Arrays = std::vector<std::vector<float>>;

[[noreturn]] void Fail(const std::string& what) {
  fprintf(stderr, "check-backward: %s\n", what.c_str());
  exit(1);
}

void AddWeights(LayerSpec& layer, const std::string& path) {
  FILE* const file = fopen(path.c_str(), "wb");
  if (file == nullptr) Fail("cannot write " + path);
  const auto add = [&](size_t columns, size_t rows, size_t matrices = 1, const StoredForm& form = {}) {
    AddWeight(layer, file, path, WeightType::kF32, columns, rows, matrices, form);
  };
  add(kHidden, 1);
  add(kHidden, kExperts);
  add(kHidden, kHeads * kHead);
  add(kHidden, kKeyHeads * kHead);
  add(kHidden, kKeyHeads * kHead);
  add(kHeads * kHead, kHidden);
  add(kHidden, kWide);
  add(kWide, kHidden);
  add(kHidden, 2 * kInner, kExperts);
  add(kInner, kHidden, kExperts);
  add(kHidden, 1);
  add(1, 1);
  add(kExperts, 1);
  add(kHeads, 1, 1, {.change = Change::kNegativeExp});
  add(4, kHeads * kHead);
  add(kHidden, kVocabulary);
  add(kHidden, kVocabulary);
  fclose(file);
}

LayerSpec MakeLayer(const std::string& path) {
  LayerSpec layer = {};
  for (const size_t width : {kHidden, kHidden, size_t{1}, kCompareNumbers}) AddRegister(layer, width, true);
  for (const size_t width : {kHidden, kHeads * kHead, kHeads * kHead, kKeyHeads * kHead, kKeyHeads * kHead,
                             kHeads, kHidden, kWide, kWide, kExperts, 2 * kUsed, size_t{1}}) {
    AddRegister(layer, width);
  }
  layer.leaves = {kState, kCompared};
  layer.statistics = {{kExperts, kHidden}, {kExperts, kInner}};
  const std::vector<float> angles(kPositions * 2, 0.7f);
  layer.tables = {{kPositions, 2, angles, angles}};
  AddWeights(layer, path);
  layer.steps = {
      NormStep{kNormed, kState, kHidden, kNorm, 1e-6f},
      MatmulStep{kPaired, kNormed, kQ},
      MatmulStep{kKeys, kNormed, kK},
      MatmulStep{kValues, kNormed, kV},
      UnpairStep{kQueries, kPaired, kHead},
      RopeStep{kQueries, kHead, 0, Pairing::kHalves},
      AttentionStep{kQueries, kQueries, kKeys, kValues, kHeads, kKeyHeads, kHead, 50, 0.5f, kNone},
      AttentionStep{kQueries, kQueries, kKeys, kKeys, kHeads, kKeyHeads, kHead, 0, 0.5f, kNone},
      ConvolveStep{kQueries, kTaps},
      TakeStep{kDecays, kQueries, kHead, kHead - 1, 1},
      NormStep{kKeys, kKeys, kHead, kNone, 1e-6f},
      ScaleStep{kKeys, 0.4f},
      DeltaStep{kQueries, kValues, kKeys, kDecays, kDecays, kRates, kHead},
      MatmulStep{kBranch, kQueries, kO},
      BiasStep{kBranch, kBias},
      MultiplyStep{kBranch, kBias},
      AddStep{kState, kState, kBranch},
      MatmulStep{kGate, kState, kGateUp},
      MatmulStep{kUp, kState, kGateUp},
      GateStep{kUp, kGate, kUp, Activation::kGelu},
      MatmulStep{kBranch, kUp, kDown},
      NormStep{kBranch, kBranch, kHidden, kNone, 1e-6f},
      MatmulStep{kLogits, kBranch, kRouter},
      RouteStep{kRouting, kLogits, kUsed, kExpertScales},
      ExpertsStep{kNormed, kBranch, kRouting, kUsed, kGateUpExperts, kDownExperts, Activation::kSilu, {0, 1}},
      TakeStep{kOne, kBranch, kHidden, 0, 1},
      GateStep{kBranch, kOne, kNormed, Activation::kSigmoid},
      AddStep{kState, kState, kBranch},
      MultiplyStep{kState, kLayerScale},
      CompareStep{kCompared, kTargets, {kState, kOutput, 30.0f}, {kTeacher, kTeacherOutput, 30.0f}, 1},
  };
  const std::string wrong = CheckLayer(layer);
  if (!wrong.empty()) Fail(wrong);
  return layer;
}

std::vector<float> RandomNumbers(size_t count, float mean, uint32_t seed) {
  std::vector<float> numbers(count);
  for (float& number : numbers) number = mean + 0.4f * Next(seed);
  return numbers;
}

Arrays RandomState(uint32_t seed) {
  return {RandomNumbers(kPositions * kHidden, 0, seed), RandomNumbers(kPositions * kHidden, 0, seed + 1),
          std::vector<float>(kPositions), std::vector<float>(kPositions * kCompareNumbers)};
}

std::vector<float*> Pointers(Arrays& arrays) {
  std::vector<float*> pointers;
  for (std::vector<float>& array : arrays) pointers.push_back(array.data());
  return pointers;
}

// Returns the gradients of the factors and the input, and the results of a forward pass.
Arrays RunBothWays(const LayerSpec& spec, const ForwardKernels& forward, uint32_t threads) {
  Team team(threads);
  PreparedLayer layer = {spec, {}};
  const std::atomic<bool> stop{false};
  const LoadReply loaded = LoadWeights(layer.spec, *PickKernels(nullptr), forward, team, stop, layer.loaded);
  if (loaded.not_finite || loaded.file.error != 0) Fail("cannot load the weights");

  Arrays values(kBias), results(kBias);
  std::vector<Factors> factors(spec.weights.size());
  for (Index index = 0; index < kBias; ++index) {
    const WeightSpec& weight = spec.weights[index];
    const size_t count = weight.rows * (index <= kRouter ? weight.columns : weight.matrices);
    values[index] = RandomNumbers(count, 1, index);
    results[index].resize(count);
    factors[index] = {count, values[index].data(), results[index].data()};
  }
  const std::string wrong = CheckTuned(layer, factors);
  if (!wrong.empty()) Fail(wrong);

  Arrays state = RandomState(77), gradients = RandomState(99);
  for (const std::vector<float*>& wanted : {Pointers(gradients), std::vector<float*>()}) {
    BufferPool pool;
    RunTunedLayer(layer, forward, *PickBackward(forward), team, pool,
                  {kPositions, Pointers(state), wanted, factors}, stop);
  }
  results.insert(results.end(), {gradients[kState], state[kState], state[kCompared]});
  return results;
}

// Zeros or NaNs would be the same everywhere, and prove nothing.
bool IsMeaningful(const std::vector<float>& numbers) {
  return std::all_of(numbers.begin(), numbers.end(), [](float each) { return std::isfinite(each); }) &&
         std::any_of(numbers.begin(), numbers.end(), [](float each) { return each != 0; });
}

bool HaveSameBits(const std::vector<float>& a, const std::vector<float>& b) {
  return memcmp(a.data(), b.data(), a.size() * sizeof(float)) == 0;
}

void CheckPrecision(LayerSpec spec, Precision precision, const char* name) {
  spec.precision = precision;
  const Arrays wanted = RunBothWays(spec, *FindForward("scalar"), 1);
  if (!std::all_of(wanted.begin(), wanted.end(), IsMeaningful)) Fail("a result is zero or not finite");
  for (const ForwardKernels* const* row = RunnableForward(); *row != nullptr; ++row) {
    const Arrays found = RunBothWays(spec, **row, 3);
    const bool same = std::equal(found.begin(), found.end(), wanted.begin(), HaveSameBits);
    printf("%-12s backward in %-3s  %s\n", (*row)->isa, name, same ? "same" : "DIFFERENT");
    if (!same) Fail("bits differ");
  }
}

}  // namespace
}  // namespace quantd

int main(int, char** arguments) {
  const quantd::FpEnvironment controlled;
  const std::string path = std::string(arguments[0]) + ".weights";
  const quantd::LayerSpec spec = quantd::MakeLayer(path);
  quantd::CheckPrecision(spec, quantd::Precision::kFloat, "F32");
  quantd::CheckPrecision(spec, quantd::Precision::kI8, "I8");
  quantd::CheckPrecision(spec, quantd::Precision::kI16, "I16");
  unlink(path.c_str());
  return 0;
}
