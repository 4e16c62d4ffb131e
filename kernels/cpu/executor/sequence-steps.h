// Runs the convolution and the recurrences, which go along the positions of a chunk. DET-1.md §13.
//
// Part of executor.cpp, split out for length.
#ifndef QUANTD_CPU_EXECUTOR_SEQUENCE_STEPS_H_
#define QUANTD_CPU_EXECUTOR_SEQUENCE_STEPS_H_

#include <algorithm>

#include "cpu/executor/micro-batch.h"

namespace quantd {
namespace {

void RunStep(RunningUbatch& ubatch, const ConvolveStep& step) {
  const LoadedWeight& weight = ubatch.Weight(step.weight);
  const size_t taps = weight.columns;
  const size_t width = ubatch.Width(step.into);
  const bool has_token_taps = step.token_taps != kNone;
  // The columns of a work item share their token taps, so it stays within a head.
  const size_t heads = has_token_taps ? ubatch.Width(step.token_taps) / taps : 1;
  const size_t head_width = width / heads;
  const size_t blocks = CeilDivide(head_width, kConvolvedColumns);
  ubatch.ForEach(ubatch.chunks * heads * blocks, [&](size_t index, size_t) {
    const size_t head = index / blocks % heads;
    const size_t within = index % blocks * kConvolvedColumns;
    const size_t column = head * head_width + within;
    // Positions that are a multiple of the dilation apart form a sequence of their own.
    for (size_t first = 0; first < std::min(step.dilation, ubatch.positions); ++first) {
      const size_t token = index / blocks / heads * ubatch.positions + first;
      ubatch.forward.convolve({
          .weights = weight.Values() + column * taps,
          .taps = taps,
          .positions = CeilDivide(ubatch.positions - first, step.dilation),
          .columns = std::min(kConvolvedColumns, head_width - within),
          .rows = ubatch.Rows(step.into) + token * width + column,
          .stride = step.dilation * width,
          .is_linear = step.is_linear,
          .token_taps =
              has_token_taps ? ubatch.Rows(step.token_taps) + (token * heads + head) * taps : nullptr,
          .token_stride = step.dilation * heads * taps,
      });
    }
  });
}

void RunStep(RunningUbatch& ubatch, const DeltaStep& step) {
  const size_t heads = ubatch.Width(step.strengths);
  const size_t key_stride = ubatch.Width(step.keys);
  const size_t key_heads = key_stride / step.width;
  ubatch.ForEach(ubatch.chunks * heads, [&](size_t index, size_t) {
    const size_t head = index % heads;
    const size_t token = index / heads * ubatch.positions;
    const size_t key_head = step.is_grouped ? head / (heads / key_heads) : head % key_heads;
    const size_t key_at = token * key_stride + key_head * step.width;
    const size_t at = token * heads + head;
    ubatch.forward.delta({
        .queries = ubatch.Rows(step.queries) + key_at,
        .keys = ubatch.Rows(step.keys) + key_at,
        .key_stride = key_stride,
        .values = ubatch.Rows(step.into) + at * step.width,
        .value_stride = heads * step.width,
        .decays = ubatch.Rows(step.decays) + at * (ubatch.Width(step.decays) / heads),
        .strengths = ubatch.Rows(step.strengths) + at,
        .gate_stride = heads,
        .positions = ubatch.positions,
        .width = step.width,
        .rate = ubatch.Weight(step.weight).Values()[head],
        .lower_bound = step.lower_bound,
    });
  });
}

void RunStep(RunningUbatch& ubatch, const ScanStep& step) {
  const size_t heads = ubatch.Width(step.steps);
  const size_t columns = ubatch.Width(step.into) / heads;
  const size_t key_stride = ubatch.Width(step.keys);
  const size_t group_heads = heads / (key_stride / step.width);
  ubatch.ForEach(ubatch.chunks * heads, [&](size_t index, size_t) {
    const size_t head = index % heads;
    const size_t token = index / heads * ubatch.positions;
    const size_t key_at = token * key_stride + head / group_heads * step.width;
    const size_t at = token * heads + head;
    ubatch.forward.scan({
        .queries = ubatch.Rows(step.queries) + key_at,
        .keys = ubatch.Rows(step.keys) + key_at,
        .key_stride = key_stride,
        .values = ubatch.Rows(step.into) + at * columns,
        .value_stride = heads * columns,
        .steps = ubatch.Rows(step.steps) + at,
        .step_stride = heads,
        .positions = ubatch.positions,
        .width = step.width,
        .columns = columns,
        .rate = ubatch.Weight(step.weight).Values()[head],
        .skip = ubatch.Weight(step.skip).Values()[head],
    });
  });
}

}  // namespace
}  // namespace quantd

#endif
