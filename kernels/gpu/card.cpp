#include "gpu/card.h"

#include <string.h>

#include <numeric>
#include <utility>

#include "contract/suite.h"
#include "gpu/refiner.h"
#include "gpu/slice.h"

namespace quantd::gpu {
namespace {

// More would hardly be faster, and would take memory from the weights.
constexpr size_t kSliceTokensMax = 8192;

bool IsLeaf(const LayerSpec& layer, size_t index) {
  return std::ranges::find(layer.leaves, index) != layer.leaves.end();
}

// One call of a layer. In a dry run its pointers to the host's memory are null.
struct LayerCall {
  Work& work;
  const LayerSpec& layer;
  Weights& weights;
  size_t part_bytes;
  size_t positions;
  Sums sums = {};
  uint32_t* is_bad = work.TakeZeros<uint32_t>(1);

  // `inputs` and `results` have a pointer for each register that is a state.
  void RunSlice(size_t first, size_t chunks, std::span<float* const> inputs,
                std::span<float* const> results, const std::atomic<bool>& stop) {
    const Work::Scope scope(work);
    Slice slice = {work, layer, weights, sums, is_bad, 2 * part_bytes, chunks, positions};
    float* const scratch = work.Take<float>(layer.scratch_width * slice.Tokens());
    const auto part_of = [&](std::span<float* const> all, size_t state, const RegisterSpec& spec) {
      return all.empty() ? nullptr : all[state] + first * positions * spec.width;
    };
    for (size_t state = 0; const RegisterSpec& spec : layer.registers) {
      slice.registers.push_back(spec.is_state
                                    ? work.Put(part_of(inputs, state++, spec), slice.Tokens() * spec.width)
                                    : scratch + spec.at * slice.Tokens());
    }
    RunSteps(slice, stop);
    for (size_t index = 0, state = 0; index < layer.registers.size(); ++index) {
      const RegisterSpec& spec = layer.registers[index];
      const size_t count = slice.Tokens() * spec.width;
      if (IsLeaf(layer, index)) {
        work.Launch(count, kLightItem, CheckNumbers{slice.registers[index], is_bad});
        work.Download(part_of(results, state, spec), slice.registers[index], count);
      }
      state += spec.is_state ? 1 : 0;
    }
  }
};

void AddCounts(const LayerSpec& layer, const Sums& sums, uint8_t* into) {
  for (const auto& [statistic, matrix, rows] : sums.counted) {
    uint8_t* const at = into + CountOffset(layer, statistic, matrix);
    uint64_t count;
    memcpy(&count, at, sizeof count);
    count += rows;
    memcpy(at, &count, sizeof count);
  }
  for (const auto& [statistic, matrix, rows] : sums.counted_in_gram) {
    *FindGram(layer, statistic, into, matrix) += static_cast<float>(rows);
  }
}

}  // namespace

std::optional<LayerPlan> PlanLayer(const LayerSpec& layer, size_t chunks, size_t positions,
                                   bool has_sums, size_t budget, size_t part_bytes) {
  if (!CanRun(layer) || part_bytes == 0) return {};
  const std::atomic<bool> never{false};
  for (size_t slices = CeilDivide(chunks * positions, kSliceTokensMax);;) {
    const size_t slice_chunks = CeilDivide(chunks, slices);
    Work work;
    Weights weights(work, layer, part_bytes, nullptr);
    LayerCall call = {work, layer, weights, part_bytes, positions};
    if (has_sums) call.sums.memory = work.Take<uint8_t>(SumsBytes(layer));
    call.RunSlice(0, slice_chunks, {}, {}, never);
    // Another routing or a last, shorter slice can have a few more descriptions.
    const size_t bytes = TakenBytes(work.peak_bytes() + work.peak_bytes() / 64 + part_bytes / 16);
    const size_t least = std::min(weights.AllBytes(), kPartsMin * weights.LargestPartBytes());
    // Smaller slices are worth it only if all weights then stay on the card.
    const bool may_keep_all = slice_chunks > 1 && weights.AllBytes() <= budget / 2;
    const size_t wanted = may_keep_all ? weights.AllBytes() : least;
    if (bytes <= kWorkspaceBytesMax && bytes + wanted + wanted / 8 <= budget) {
      return LayerPlan{slice_chunks, bytes, std::min(weights.AllBytes(), budget - bytes), work.kernels()};
    }
    if (slice_chunks == 1) return {};
    slices = CeilDivide(chunks, slice_chunks - 1);
  }
}

bool Card::Open() {
  if (device_.Open()) part_bytes_ = PartBytes(device_.AvailableBytes());
  if (part_bytes_ == 0) device_.Fail(Failure::kMemory, "it has less than 1 GiB of free memory");
  return device_.IsFine();
}

std::string Card::Hash(const std::string& name) {
  has_lacked_memory_ = false;
  std::string hash = HashCase(*this, name);
  // A declined case has another hash, which says nothing about the card's arithmetic.
  if (has_lacked_memory_) device_.Fail(Failure::kMemory, "it has too little free memory");
  return hash;
}

size_t Card::LoadAll(const std::vector<Kernel>& kernels) {
  // The stacks of a new kernel may need more than the gigabyte that is free.
  if (!std::ranges::all_of(kernels, [&](const Kernel& kernel) { return device_.HasLoaded(kernel); })) {
    memory_.FreeAll();
  }
  for (const Kernel& kernel : kernels) device_.Load(kernel);
  return memory_.FindBudget();
}

bool Card::RunLayer(const std::shared_ptr<const PreparedLayer>& layer, const UbatchRequest& request,
                    const std::atomic<bool>& stop) {
  const LayerSpec& spec = layer->spec;
  const auto plan_within = [&](size_t budget) {
    return PlanLayer(spec, request.chunks, request.positions, request.sums != nullptr, budget, part_bytes_);
  };
  if (!layer->loaded.AreIntact()) return false;
  std::optional<LayerPlan> plan = plan_within(SIZE_MAX);
  if (!plan) return false;
  const size_t budget = LoadAll(plan->kernels);
  plan = plan_within(budget);
  if (!plan && PartBytes(budget) < part_bytes_ / 2) {
    device_.Fail(Failure::kMemory, "other programs have taken its memory");
  }
  uint8_t* const workspace = plan ? memory_.ProvideWorkspace(plan->workspace_bytes, plan->weight_bytes) : nullptr;
  has_lacked_memory_ |= workspace == nullptr;
  if (workspace == nullptr) return false;

  const size_t sums_bytes = request.sums == nullptr ? 0 : SumsBytes(spec);
  const size_t held_sums_bytes = request.are_sums_empty ? 0 : sums_bytes;
  std::vector<size_t> leaf_bytes;
  for (size_t index = 0; index < spec.registers.size(); ++index) {
    const size_t bytes = request.chunks * request.positions * spec.registers[index].width * sizeof(float);
    if (spec.registers[index].is_state) leaf_bytes.push_back(IsLeaf(spec, index) ? bytes : 0);
  }
  results_.resize(std::max(results_.size(), std::reduce(leaf_bytes.begin(), leaf_bytes.end(), held_sums_bytes)));
  std::vector<float*> results;
  uint8_t* held = results_.data();
  for (const size_t bytes : leaf_bytes) results.push_back(reinterpret_cast<float*>(std::exchange(held, held + bytes)));

  Work work(device_, workspace, plan->workspace_bytes);
  const WeightSource source = {layer, request.rounded, host_, memory_};
  Weights weights(work, spec, part_bytes_, &source);
  LayerCall call = {work, spec, weights, part_bytes_, request.positions};
  if (request.sums != nullptr) {
    call.sums.memory = request.are_sums_empty ? work.TakeZeros<uint8_t>(sums_bytes) : work.Put(request.sums, sums_bytes);
  }
  for (size_t first = 0; first < request.chunks; first += plan->slice_chunks) {
    call.RunSlice(first, std::min(plan->slice_chunks, request.chunks - first), request.state, results, stop);
  }
  uint32_t is_bad = 0;
  work.Download(&is_bad, call.is_bad, 1);
  work.Download(request.are_sums_empty ? request.sums : held, call.sums.memory, sums_bytes);
  if (!work.Finish() || is_bad != 0 || stop) {
    if (request.are_sums_empty) std::fill_n(request.sums, sums_bytes, uint8_t{0});
    return false;
  }
  for (size_t state = 0; state < results.size(); ++state) {
    if (leaf_bytes[state] > 0) device_.Copy(request.state[state], results[state], leaf_bytes[state]);
  }
  if (held_sums_bytes > 0) device_.Copy(request.sums, held, held_sums_bytes);
  AddCounts(spec, call.sums, request.sums);
  return true;
}

std::vector<bool> Card::Refine(std::span<const QuantizeRequest* const> jobs, const std::atomic<bool>& stop) {
  Work dry;
  RefineJobs(dry, host_, jobs, stop);
  const size_t bytes = TakenBytes(dry.peak_bytes());
  const size_t budget = LoadAll(dry.kernels());
  // A layer's calibration may be running in between, and keeps its weights in the rest.
  const size_t share = jobs.size() == 1 ? budget - budget / 8 : budget - budget / 4;
  if (bytes > std::min(share, kWorkspaceBytesMax) && jobs.size() > 1 && device_.IsFine()) {
    std::vector<bool> are_done = Refine(jobs.first(jobs.size() / 2), stop);
    for (const bool is_done : Refine(jobs.subspan(jobs.size() / 2), stop)) are_done.push_back(is_done);
    return are_done;
  }
  const bool fits = bytes <= std::min(share, kWorkspaceBytesMax) && !stop;
  uint8_t* const workspace = fits ? memory_.ProvideWorkspace(bytes, 0) : nullptr;
  has_lacked_memory_ |= workspace == nullptr;
  if (workspace == nullptr) return std::vector<bool>(jobs.size());
  Work work(device_, workspace, bytes);
  return RefineJobs(work, host_, jobs, stop);
}

}  // namespace quantd::gpu
