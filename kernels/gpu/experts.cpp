// Launches the experts of a layer. The host sorts the tokens, and all experts of a part share a launch.
#include "gpu/device/tokens.h"
#include "gpu/slice.h"
#include "layer/expert-order.h"

namespace quantd::gpu {
namespace {

struct SortedRows {
  std::vector<uint32_t> token_of;
  std::vector<uint32_t> row_of;
  std::vector<uint32_t> expert_of;
  std::vector<ChunkRows> parts;
};

// Returns false if the routing is invalid.
bool Sort(Slice& slice, const ExpertsStep& step, size_t experts, SortedRows& sorted) {
  const size_t rows = slice.Tokens() * step.used;
  std::vector<float> routing(2 * rows);
  slice.work.Download(routing.data(), slice.Rows(step.routing), routing.size());
  if (!slice.work.Finish()) return false;
  sorted.token_of.resize(rows);
  sorted.row_of.resize(rows);
  std::vector<size_t> cells(experts * slice.chunks);
  std::vector<ExpertRows> groups(cells.size());
  bool is_valid = true;
  groups.resize(SortByExpert({routing.data(), slice.chunks, slice.positions, step.used, experts},
                             {sorted.token_of.data(), sorted.row_of.data(), cells.data(), groups.data()},
                             [&](size_t) { is_valid = false; }));
  for (const ExpertRows& group : groups) {
    sorted.parts.push_back({group.expert, Count(group.first), Count(group.count), 0});
    sorted.expert_of.insert(sorted.expert_of.end(), group.count, group.expert);
  }
  return is_valid;
}

// No routing needs more memory than one in which every expert has all tokens of every chunk.
std::vector<ChunkRows> ListLargestParts(const Slice& slice, size_t experts) {
  std::vector<ChunkRows> parts;
  for (uint32_t expert = 0; expert < experts; ++expert) {
    parts.insert(parts.end(), slice.chunks, {expert, 0, Count(slice.positions), 0});
  }
  return parts;
}

// Each expert's rows times its matrix, which has `width` rows.
void Multiply(Slice& slice, Index weight, const float* from, const uint32_t* order, size_t rows,
              const std::vector<ChunkRows>& parts, float* into, size_t width) {
  const Work::Scope scope(slice.work);
  const Input input = slice.weights.Prepare(weight, from, slice.layer.weights[weight].columns, order, rows);
  std::vector<Segment> segments;
  for (const ChunkRows& part : parts) {
    if (segments.empty() || segments.back().first_row != part.matrix * width) {
      segments.push_back({part.first, 0, part.matrix * width, width, into + part.first * width, width});
    }
    segments.back().tokens += part.count;
  }
  slice.weights.Multiply(weight, input, segments);
}

}  // namespace

void Run(Slice& slice, const ExpertsStep& step) {
  Work& work = slice.work;
  Weights& weights = slice.weights;
  const size_t experts = slice.layer.weights[step.down].matrices;
  const size_t inner = slice.layer.weights[step.down].columns;
  const size_t hidden = slice.Width(step.from);
  const size_t rows = slice.Tokens() * step.used;
  SortedRows sorted;
  if (work.IsDry()) {
    sorted.parts = ListLargestParts(slice, experts);
  } else if (!Sort(slice, step, experts, sorted)) {
    const uint32_t is_bad = 1;
    return work.Upload(slice.is_bad, &is_bad, 1);
  }
  const uint32_t* const token_of = work.Put(sorted.token_of.data(), rows);
  const uint32_t* const row_of = work.Put(sorted.row_of.data(), rows);
  const uint32_t* const expert_of = work.Put(sorted.expert_of.data(), rows);
  const float* const routing = slice.Rows(step.routing);
  float* const gated = work.Take<float>(rows * inner);

  Collect(slice, step.statistics[0], slice.Rows(step.from), hidden, token_of, sorted.parts);
  {
    const Work::Scope scope(work);
    float* const both = work.Take<float>(rows * 2 * inner);
    Multiply(slice, step.gate_up, slice.Rows(step.from), token_of, rows, sorted.parts, both, 2 * inner);
    work.Launch(rows * inner, 2 * kLightItem,
                GateExperts{{step.activation, step.limit}, both, gated, expert_of, Count(inner),
                            {weights.PutVector(step.gate_scale), weights.PutVector(step.up_scale)},
                            {weights.PutVector(step.gate_bias), weights.PutVector(step.up_bias)}});
  }
  Collect(slice, step.statistics[1], gated, inner, nullptr, sorted.parts);
  float* const results = work.Take<float>(rows * hidden);
  Multiply(slice, step.down, gated, nullptr, rows, sorted.parts, results, hidden);
  if (step.down_bias != kNone) {
    work.Launch(rows * hidden, kLightItem,
                BiasExperts{results, weights.PutVector(step.down_bias), expert_of, Count(hidden)});
  }
  work.Launch(slice.Numbers(step.into), step.used * kLightItem,
              CombineExperts{results, routing, row_of, slice.Rows(step.into), Count(hidden), Count(step.used)});
  if (step.hidden == kNone || slice.sums.memory == nullptr) return;
  float* const factors = work.Take<float>(rows);
  work.Launch(rows, slice.Width(step.hidden) * kWideNumber,
              WeighExpertRows{slice.Rows(step.hidden), results, routing, row_of, factors, Count(hidden),
                              Count(slice.Width(step.hidden) / hidden), Count(step.used)});
  AddGram(slice, step.statistics[1], gated, factors, sorted.parts);
}

}  // namespace quantd::gpu
