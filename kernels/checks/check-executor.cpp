// Checks the executor: every table, team size and split into micro-batches gives the same bits, and
// none touches a byte beyond what ScratchBytes says.
//
//   check-executor              exit 0, or a message and exit 1
//   check-executor --hashes     prints contract/suite-hashes.inc
//   check-executor --self-test  leaves out the long layers of the suite, which are slow in an emulator
//
// Built with sanitizers this is the test of the executor's memory: every buffer is exactly as long
// as it must be. The bits themselves are tested in daemon/adapters/native/forward.test.ts.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <memory>
#include <string>

#include "checks/random-layer.h"
#include "cpu/dispatch.h"
#include "cpu/executor/executor.h"
#include "cpu/fp-environment.h"
#include "cpu/forward/forward-dispatch.h"
#include "contract/suite.h"
#include "cpu/back-end.h"

namespace quantd {
namespace {

constexpr size_t kHidden = 37;
constexpr size_t kHeads = 4;
constexpr size_t kKeyHeads = 2;
constexpr size_t kHead = 6;
constexpr size_t kWide = 205;
constexpr size_t kExperts = 5;
constexpr size_t kUsed = 2;
constexpr size_t kInner = 7;
constexpr size_t kRowsOfOutput = 600;
constexpr size_t kPositions = 67;
constexpr size_t kRatio = 2;
constexpr size_t kChunks = 11;

enum Register : Index {
  kState, kTargets, kLoss, kNormed, kQueries, kKeys, kValues, kBranch, kGate, kUp, kLogits,
  kRouting, kMixture, kDecays, kOne, kHeadsOut, kShares, kRanked, kRegisters
};
enum Tensor : Index {
  kNorm, kQ, kK, kV, kO, kGateUp, kDown, kRouter, kGateUpExperts, kDownExperts, kOutput,
  kRates, kTaps, kInnerBias, kDownBias, kPerHead, kPlaces, kShareScales, kShareBias,
  kDistances, kDepthQueries, kUpExperts
};

[[noreturn]] void Fail(const char* what) {
  fprintf(stderr, "check-executor: %s\n", what);
  exit(1);
}

void AddSteps(LayerSpec& layer) {
  layer.steps = {
      NormStep{kNormed, kState, kHidden, kNorm, 1e-6f},
      CollectStep{kNormed, 0},
      MatmulStep{kQueries, kNormed, kQ},
      MatmulStep{kKeys, kNormed, kK},
      MatmulStep{kValues, kNormed, kV},
      AttentionStep{kQueries, kQueries, kKeys, kValues, kHeads, kKeyHeads, kHead, 50, 0.5f, kRates},
      ConvolveStep{kQueries, kTaps},
      TakeStep{kDecays, kQueries, kHead, kHead - 1, 1},
      NormStep{kKeys, kKeys, kHead, kNone, 1e-6f},
      ScaleStep{kKeys, 0.4f},
      DeltaStep{kQueries, kValues, kKeys, kDecays, kDecays, kRates, kHead},
      MatmulStep{kHeadsOut, kQueries, kPerHead, kHeads},
      CollectStep{kHeadsOut, 3},
      PoolStep{kValues, kHeadsOut, kQueries, kPlaces},
      RopeStep{kValues, kHead, 0, Pairing::kNeighboursBack},
      AttentionStep{kHeadsOut, kHeadsOut, kKeys, kKeys, kHeads, kKeyHeads, kHead, 0, 0.5f, kRates,
                    kValues, kRatio},
      ConvolveStep{kHeadsOut, kTaps, 3},
      GateStep{kHeadsOut, kHeadsOut, kQueries, Activation::kSilu, 0.5f},
      DotStep{kShares, kHeadsOut, kQueries},
      ApplyStep{kShares, Function::kSignedRoot},
      ConnectStep{kShares, kShareScales, kShareBias, 2, 3, 1e-6f},
      MixStep{kValues, kHeadsOut, kShares, kHead},
      PutStep{{kQueries, kValues, kHead, 3, 3}},
      TakeStep{kRanked, kHeadsOut, kHeads, 0, 1},
      ChooseStep{kRouting, kRanked, kUsed, Function::kRootSoftplus, kNone, kNone, 3, 1, true, 2.5f},
      PutStep{{kQueries, kRouting, kHead, 0, 1}},
      ClipStep{kQueries, kHead, 0.75f},
      LogScaleStep{kQueries, 0.1f, 20},
      AttentionStep{kQueries, kQueries, kKeys, kKeys, kHeads, kKeyHeads, kHead, 0, 0.5f, kNone,
                    kNone, 1, kDecays, kValues, kDistances},
      ConvolveStep{kQueries, kTaps, 2, true, kShares},
      ScanStep{kQueries, kKeys, kKeys, kDecays, kRates, kRates, kHead},
      DeltaStep{kQueries, kKeys, kKeys, kHeadsOut, kDecays, kRates, kHead, true, -5.0f},
      DepthAttentionStep{kValues, kQueries, kDepthQueries, 1},
      GateStep{kHeadsOut, kValues, kQueries, Activation::kTanh},
      AddStep{kQueries, kQueries, kHeadsOut},
      MatmulStep{kBranch, kQueries, kO},
      AddStep{kState, kState, kBranch},
      MatmulStep{kGate, kState, kGateUp},
      MatmulStep{kUp, kState, kGateUp},
      GateStep{kUp, kGate, kUp, Activation::kGelu},
      MatmulStep{kBranch, kUp, kDown},
      NormStep{kBranch, kBranch, kHidden, kNone, 1e-6f},
      MatmulStep{kLogits, kBranch, kRouter},
      RouteStep{kRouting, kLogits, kUsed, kNone},
      ExpertsStep{kMixture, kBranch, kRouting, kUsed, kGateUpExperts, kDownExperts,
                  Activation::kClamped, {1, 2}, kInnerBias, kInnerBias, kDownBias},
      TakeStep{kOne, kBranch, kHidden, 0, 1},
      GateStep{kNormed, kOne, kMixture, Activation::kSigmoid},
      AddStep{kState, kState, kNormed},
      ExpertsStep{.into = kMixture, .from = kBranch, .routing = kRouting, .used = kUsed,
                  .gate_up = kUpExperts, .down = kDownExperts, .activation = {},
                  .statistics = {1, 2}, .form = ExpertForm::kRelu2},
      AddStep{kState, kState, kMixture},
      LossStep{kLoss, kBranch, kOutput, kTargets, 30.0f},
  };
}

LayerSpec MakeLayer(const std::string& path) {
  LayerSpec layer = {};
  AddRegister(layer, kHidden, true);
  AddRegister(layer, 1, true);
  AddRegister(layer, 3, true);
  for (const size_t width : {kHidden, kHeads * kHead, kKeyHeads * kHead, kKeyHeads * kHead, kHidden,
                             kWide, kWide, kExperts, 2 * kUsed, kHidden, kHeads, size_t{1},
                             kHeads * kHead, size_t{8}, kHead}) {
    AddRegister(layer, width);
  }
  layer.leaves = {kState, kLoss};
  layer.statistics = {{1, kHidden}, {kExperts, kHidden}, {kExperts, kInner}, {1, kHead}};
  const std::vector<float> angles(kPositions * 2, 0.7f);
  layer.tables = {{kPositions, 2, angles, angles}};
  layer.statistics[0].is_signed = layer.statistics[2].is_signed = true;
  FILE* const file = fopen(path.c_str(), "wb");
  if (file == nullptr) Fail("cannot write a file beside the program");
  fputc('.', file);  // So that nothing is aligned.
  constexpr WeightType kB = WeightType::kBF16;
  AddWeight(layer, file, path, kB, kHidden, 1);
  AddWeight(layer, file, path, kB, kHidden, kHeads * kHead);
  AddWeight(layer, file, path, WeightType::kF32, kHidden, kKeyHeads * kHead);
  AddWeight(layer, file, path, kB, kHidden, kKeyHeads * kHead);
  AddWeight(layer, file, path, kB, kHeads * kHead, kHidden, 1, {.groups = 2, .run = kHead});
  AddWeight(layer, file, path, kB, kHidden, kWide);
  AddWeight(layer, file, path, kB, kWide, kHidden);
  AddWeight(layer, file, path, WeightType::kF32, kHidden, kExperts);
  AddWeight(layer, file, path, kB, kHidden, 2 * kInner, kExperts);
  AddWeight(layer, file, path, kB, kInner, kHidden, kExperts,
            {.alternating = Alternating::kRows, .is_odd = true, .is_transposed = true});
  AddWeight(layer, file, path, kB, kHidden, kRowsOfOutput);
  AddWeight(layer, file, path, kB, kHeads, 1, 1, {.change = Change::kNegativeExp});
  AddWeight(layer, file, path, kB, 4, kHeads * kHead);
  AddWeight(layer, file, path, kB, kInner, kExperts, 1, {.alternating = Alternating::kColumns});
  AddWeight(layer, file, path, kB, kHidden, kExperts);
  AddWeight(layer, file, path, kB, kHead, kHead, kHeads);
  AddWeight(layer, file, path, kB, kHeads * kHead, kRatio);
  AddWeight(layer, file, path, WeightType::kF32, 3, 1);
  AddWeight(layer, file, path, WeightType::kF32, 8, 1);
  AddWeight(layer, file, path, kB, kKeyHeads * kHead / kHeads, 31);
  AddWeight(layer, file, path, kB, kKeyHeads * kHead, 2);
  AddWeight(layer, file, path, kB, kHidden, kInner, kExperts);
  fclose(file);
  AddSteps(layer);
  const std::string wrong = CheckLayer(layer);
  if (!wrong.empty()) Fail(wrong.c_str());
  constexpr Index kMissing = 1000;
  for (const Step& step : {Step(ScaleStep{kMissing, 1}), Step(BiasStep{0, kNone}),
                           Step(NormStep{0, 0, 1, kMissing, 1}), Step(PutStep{{0, kMissing, 1, 0, 1}}),
                           Step(CompareStep{0, 0, {0, 0, 0}, {0, kMissing, 0}})}) {
    LayerSpec spoiled = layer;
    spoiled.steps = {step};
    if (!CheckLayer(spoiled).ends_with("does not exist")) Fail("a missing operand was not found");
  }
  return layer;
}

struct Made {
  std::vector<float> state;  // Hidden and loss, chunk after chunk.
  std::vector<uint8_t> sums;
  bool operator==(const Made& other) const {
    return sums == other.sums && state.size() == other.state.size() &&
           memcmp(state.data(), other.state.data(), state.size() * sizeof(float)) == 0;
  }
};

void RunUbatch(const PreparedLayer& layer, const ForwardKernels& forward, Team& team, size_t first,
             size_t chunks, Made& made) {
  const size_t tokens = chunks * kPositions;
  std::vector<float> hidden(tokens * kHidden);
  std::vector<float> targets(tokens);
  std::vector<float> loss(tokens * 3);
  for (size_t c = 0; c < chunks; ++c) {
    auto seed = static_cast<uint32_t>(77 * (first + c));
    for (size_t i = 0; i < kPositions * kHidden; ++i) {
      hidden[c * kPositions * kHidden + i] = Next(seed);
    }
    for (size_t t = 0; t < kPositions; ++t) {
      targets[c * kPositions + t] = static_cast<float>(t * 31 % kRowsOfOutput);
    }
  }
  // Exactly as long as it must be, one byte off every alignment.
  const size_t bytes = ScratchBytes(layer, forward, team.size(), chunks, kPositions);
  const auto scratch = std::make_unique<uint8_t[]>(bytes + 1);
  memset(scratch.get(), 0xFF, bytes + 1);
  const std::atomic<bool> stop{false};
  const UbatchReply reply =
      RunLayer(layer, *PickKernels(nullptr), forward, team,
               {chunks, kPositions, {hidden.data(), targets.data(), loss.data()},
                scratch.get() + 1, made.sums.data()},
               stop);
  if (reply.stopped || reply.file_shrunk || !reply.bad.empty()) Fail("a micro-batch did not pass");
  for (size_t t = 0; t < tokens; ++t) {
    const float* const row = hidden.data() + t * kHidden;
    made.state.insert(made.state.end(), row, row + kHidden);
    made.state.insert(made.state.end(), loss.data() + 3 * t, loss.data() + 3 * t + 3);
  }
}

Made RunAll(const LayerSpec& spec, const ForwardKernels& forward, uint32_t threads,
            const std::vector<size_t>& cut) {
  Team team(threads);
  PreparedLayer layer = {spec, {}};
  const std::atomic<bool> stop{false};
  const LoadReply loaded =
      LoadWeights(layer.spec, *PickKernels(nullptr), forward, team, stop, layer.loaded);
  if (loaded.stopped || loaded.not_finite || loaded.file.error != 0) Fail("weights do not load");
  Made made = {{}, std::vector<uint8_t>(SumsBytes(spec))};
  size_t first = 0;
  for (const size_t chunks : cut) {
    RunUbatch(layer, forward, team, first, chunks, made);
    first += chunks;
  }
  return made;
}

void CheckAll(const std::string& path) {
  const LayerSpec spec = MakeLayer(path);
  const Made wanted = RunAll(spec, *FindForward("scalar"), 1, {kChunks});
  for (const ForwardKernels* const* row = RunnableForward(); *row != nullptr; ++row) {
    for (const uint32_t threads : {1u, 3u, 16u}) {
      const bool same = RunAll(spec, **row, threads, {kChunks}) == wanted &&
                        RunAll(spec, **row, threads, {1, 2, kChunks - 3}) == wanted;
      printf("%-12s %u threads  %s\n", (*row)->isa, threads, same ? "same" : "DIFFERENT");
      if (!same) Fail("bits differ");
    }
  }
}

std::string HashOn(const Kernels& kernels, const std::string& name) {
  Team team(3);
  CpuBackEnd cpu(kernels, *PickForward(kernels.isa), team);
  return HashCase(cpu, name);
}

void CheckSuite(bool is_quick) {
  for (const Kernels* const* row = RunnableKernels(); *row != nullptr; ++row) {
    for (const std::string& name : ListSuite()) {
      if (is_quick && name.starts_with("long")) continue;
      if (HashOn(**row, name) != FindStoredHash(name)) Fail((name + " is wrong in " + (*row)->isa).c_str());
    }
    printf("%-12s whole layers and jobs as stored\n", (*row)->isa);
  }
}

void PrintSuite() {
  for (const std::string& name : ListSuite()) {
    printf("{\"%s\", \"%s\"},\n", name.c_str(), HashOn(*PickKernels("scalar"), name).c_str());
  }
}

}  // namespace
}  // namespace quantd

int main(int count, char** arguments) {
  const quantd::FpEnvironment controlled;
  const std::string option = count > 1 ? arguments[1] : "";
  if (option == "--hashes") {
    quantd::PrintSuite();
    return 0;
  }
  const std::string path = std::string(arguments[0]) + ".weights";
  quantd::CheckAll(path);
  unlink(path.c_str());
  quantd::CheckSuite(option == "--self-test");
  return 0;
}
