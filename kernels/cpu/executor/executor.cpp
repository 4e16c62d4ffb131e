#include "cpu/executor/executor.h"

#include <string.h>

#include <algorithm>

#include "cpu/executor/compare-logits.h"
#include "cpu/executor/moe.h"
#include "cpu/executor/gram.h"
#include "cpu/executor/head-gram.h"
#include "cpu/executor/linear.h"
#include "math/forward/statistics.h"
#include "cpu/executor/micro-batch.h"
#include "cpu/executor/sequence-steps.h"
#include "cpu/executor/token-steps.h"
#include "system/system.h"

namespace quantd {
namespace {

// A multiple of what ForwardKernels::attention starts at.
constexpr size_t kQueryBlock = 64;

// The memory of a micro-batch: the same code computes its size and where each part is.
struct UbatchMemory {
  float* registers;
  CollectMemory collect;
  MatmulSteps matmuls;
  CompareSteps compare;
  size_t attention_numbers;  // A member.
  float* attention;          // (members, attention_numbers)
  ExpertSteps experts;
  GramSteps gram;

  UbatchMemory(Arena& arena, const Ubatch& ubatch)
      : registers(arena.Take<float>(ubatch.layer.spec.scratch_width * ubatch.tokens)),
        collect(arena, ubatch),
        matmuls(arena, ubatch),
        compare(arena, ubatch),
        attention_numbers(AttentionNumbers(ubatch)),
        attention(arena.Take<float>(ubatch.members * attention_numbers)),
        experts(arena, ubatch),
        gram(arena, ubatch) {}

  static size_t AttentionNumbers(const Ubatch& ubatch) {
    size_t most = 0;
    for (const Step& step : ubatch.layer.spec.steps) {
      const auto* attention = std::get_if<AttentionStep>(&step);
      if (attention == nullptr) continue;
      const size_t summaries = attention->summaries == kNone ? 0 : ubatch.positions / attention->ratio;
      const size_t relative =
          attention->relative == kNone ? 0 : ubatch.Width(attention->relative) / attention->heads;
      const size_t numbers =
          ubatch.forward.attention_scratch(ubatch.positions + summaries, attention->width, relative);
      if (numbers > most) most = numbers;
    }
    // Whole cache lines, so that no two threads share one.
    return CeilDivide(most, 16) * 16;
  }
};

// Executes the steps in order.
class LayerRun {
 public:
  LayerRun(RunningUbatch& ubatch, UbatchMemory& memory) : ubatch_(ubatch), memory_(memory) {}

  void operator()(const NormStep& step) {
    const size_t width = ubatch_.Width(step.into);
    const float* const from = ubatch_.Rows(step.from);
    float* const into = ubatch_.Rows(step.into);
    const float* const weight =
        step.weight == kNone ? nullptr : ubatch_.Weight(step.weight).Values();
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      ubatch_.forward.norm(from + first * width, step.width, count * (width / step.width),
                         step.width, weight, step.epsilon, into + first * width, step.width);
    });
    Written(step.into);
  }

  void operator()(const ScaleStep& step) { Scale(step.into, step.factor); }

  void operator()(const MultiplyStep& step) {
    const LoadedWeight& weight = ubatch_.Weight(step.weight);
    const WeightSpec& spec = ubatch_.layer.spec.weights[step.weight];
    if (spec.columns * spec.rows * spec.matrices == 1) return Scale(step.into, weight.Values()[0]);
    const size_t width = ubatch_.Width(step.into);
    float* const into = ubatch_.Rows(step.into);
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      for (size_t t = first; t < first + count; ++t) {
        ubatch_.forward.multiply(weight.Values(), width, into + t * width);
      }
    });
    Written(step.into);
  }

  void operator()(const BiasStep& step) {
    const float* const bias = ubatch_.Weight(step.weight).Values();
    const size_t width = ubatch_.Width(step.into);
    float* const into = ubatch_.Rows(step.into);
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      for (float* row = into + first * width; row < into + (first + count) * width; row += width) {
        ubatch_.forward.add(row, bias, width, row);
      }
    });
    Written(step.into);
  }

  void operator()(const MatmulStep& step) {
    memory_.matmuls.Run(ubatch_, step);
    Written(step.into);
  }

  void operator()(const LossStep& step) {
    memory_.matmuls.Run(ubatch_, step);
    Written(step.into);
  }

  void operator()(const CompareStep& step) {
    memory_.compare.Run(ubatch_, step);
    Written(step.into);
  }

  void operator()(const CollectStep& step) {
    if (ubatch_.sums == nullptr) return;
    const size_t width = ubatch_.layer.spec.statistics[step.statistic].columns;
    const size_t stride = ubatch_.Width(step.from);
    const size_t runs = stride / width;
    const float* const from = ubatch_.Rows(step.from);
    const size_t columns = ubatch_.CollectColumns(width);
    ubatch_.ForEach(CeilDivide(width, columns), [&](size_t block, size_t member) {
      const size_t column = block * columns;
      const float** const rows = memory_.collect.rows + member * ubatch_.positions;
      uint8_t* const into =
          ubatch_.sums + SumsOffset(ubatch_.layer.spec, step.statistic, 0, column);
      for (size_t part = 0; part < ubatch_.chunks * runs; ++part) {
        const size_t chunk = part / runs;
        const float* row = from + chunk * ubatch_.positions * stride + part % runs * width + column;
        for (size_t t = 0; t < ubatch_.positions; ++t, row += stride) rows[t] = row;
        CollectSquares(ubatch_, step.statistic, chunk, rows, ubatch_.positions,
                       std::min(columns, width - column),
                       memory_.collect.sums + member * kCollectColumns, into);
      }
    });
    AddCount(ubatch_, step.statistic, 0, ubatch_.tokens * runs);
  }

  void operator()(const GramStep& step) { memory_.gram.Run(ubatch_, step); }

  void operator()(const HeadGramStep& step) { AddHeadGram(ubatch_, step); }

  void operator()(const RopeStep& step) {
    const TableSpec& table = ubatch_.layer.spec.tables[step.table];
    const size_t width = ubatch_.Width(step.into);
    float* const into = ubatch_.Rows(step.into);
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      for (size_t t = first; t < first + count; ++t) {
        const size_t at = t % ubatch_.positions * table.pairs;
        for (size_t head = t * width; head < (t + 1) * width; head += step.width) {
          Rotate(step, table.pairs, table.cosine.data() + at, table.sine.data() + at, into + head);
        }
      }
    });
    Written(step.into);
  }

  void operator()(const UnpairStep& step) {
    const size_t width = ubatch_.Width(step.into);
    const size_t half = step.width / 2;
    const float* const from = ubatch_.Rows(step.from);
    float* const into = ubatch_.Rows(step.into);
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      for (size_t head = first * width; head < (first + count) * width; head += step.width) {
        for (size_t i = 0; i < half; ++i) {
          into[head + i] = from[head + 2 * i];
          into[head + half + i] = from[head + 2 * i + 1];
        }
      }
    });
    Written(step.into);
  }

  void operator()(const AttentionStep& step) {
    const size_t blocks = CeilDivide(ubatch_.positions, kQueryBlock);
    ubatch_.ForEach(ubatch_.chunks * step.heads * blocks, [&](size_t index, size_t member) {
      const size_t head = index / blocks % step.heads;
      const size_t token = index / blocks / step.heads * ubatch_.positions;
      // The last block has the most keys: starting it first avoids waiting for it at the end.
      const size_t first = (blocks - 1 - index % blocks) * kQueryBlock;
      const size_t left = ubatch_.positions - first;
      ubatch_.forward.attention(HeadOf(step, head, token), first,
                              left < kQueryBlock ? left : kQueryBlock,
                              memory_.attention + member * memory_.attention_numbers);
    });
    Written(step.into);
  }

  void operator()(const TakeStep& step) {
    const size_t runs = ubatch_.Width(step.from) / step.run;
    const float* const from = ubatch_.Rows(step.from) + step.first;
    float* const into = ubatch_.Rows(step.into);
    ubatch_.ForTokens(ubatch_.Width(step.into), [&](size_t first, size_t count) {
      for (size_t run = first * runs; run < (first + count) * runs; ++run) {
        std::copy_n(from + run * step.run, step.width, into + run * step.width);
      }
    });
    Written(step.into);
  }

  // Those of sequence-steps.h and token-steps.h.
  template <typename TokenStep>
  void operator()(const TokenStep& step) {
    RunStep(ubatch_, step);
    Written(step.into);
  }

  void operator()(const ChooseStep& step) {
    RunStep(ubatch_, step);
    Written(step.logits);
    Written(step.into);
  }

  void operator()(const GateStep& step) {
    const size_t width = ubatch_.Width(step.into);
    const size_t runs = ubatch_.Width(step.gate);
    const float* const gate = ubatch_.Rows(step.gate);
    const float* const up = ubatch_.Rows(step.up);
    float* const into = ubatch_.Rows(step.into);
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      const size_t at = first * width;
      const float* gates = gate;
      if (runs != width) {
        for (size_t run = first * runs; run < (first + count) * runs; ++run) {
          std::fill_n(into + run * (width / runs), width / runs, gate[run]);
        }
        gates = into;
      }
      ubatch_.Gate(step.activation, step.limit, gates + at, up + at, count * width, into + at);
    });
    Written(step.into);
  }

  void operator()(const RouteStep& step) {
    const size_t experts = ubatch_.Width(step.logits);
    float* const logits = ubatch_.Rows(step.logits);
    float* const into = ubatch_.Rows(step.into);
    const float* const scales =
        step.scales == kNone ? nullptr : ubatch_.Weight(step.scales).Values();
    ubatch_.ForTokens(experts, [&](size_t first, size_t count) {
      uint32_t chosen[kUsedMax] = {};
      float weights[kUsedMax] = {};
      for (size_t t = first; t < first + count; ++t) {
        ubatch_.forward.route(logits + t * experts, experts, step.used, scales, chosen, weights);
        StoreRouting(step.used, chosen, weights, into + t * 2 * step.used);
      }
    });
    Written(step.logits);
    Written(step.into);
  }

  void operator()(const ExpertsStep& step) {
    memory_.experts.Run(ubatch_, step, memory_.gram);
    Written(step.into);
  }

  void operator()(const AddStep& step) {
    const size_t width = ubatch_.Width(step.into);
    const float* const left = ubatch_.Rows(step.left);
    const float* const right = ubatch_.Rows(step.right);
    float* const into = ubatch_.Rows(step.into);
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      const size_t at = first * width;
      ubatch_.forward.add(left + at, right + at, count * width, into + at);
    });
    Written(step.into);
  }

 private:
  void Written(Index index) { memory_.matmuls.Forget(index); }

  void Scale(Index index, float factor) {
    const size_t width = ubatch_.Width(index);
    float* const into = ubatch_.Rows(index);
    ubatch_.ForTokens(width, [&](size_t first, size_t count) {
      ubatch_.forward.scale(factor, count * width, into + first * width);
    });
    Written(index);
  }

  void Rotate(const RopeStep& step, size_t pairs, const float* cosine, const float* sine,
              float* head) const {
    if (step.pairing == Pairing::kHalves) {
      return ubatch_.forward.rope(head, 1, 2 * pairs, cosine, sine);
    }
    float halves[2 * kNeighbourPairsMax];
    float* const last = head + step.width - 2 * pairs;
    // With the two numbers of a pair exchanged, a rotation goes the other way.
    const size_t exchange = step.pairing == Pairing::kNeighboursBack ? 1 : 0;
    const auto place = [&](size_t i) { return ((i % 2) ^ exchange) * pairs + i / 2; };
    for (size_t i = 0; i < 2 * pairs; ++i) halves[place(i)] = last[i];
    ubatch_.forward.rope(halves, 1, 2 * pairs, cosine, sine);
    for (size_t i = 0; i < 2 * pairs; ++i) last[i] = halves[place(i)];
  }

  // One head of the chunk whose first token is `token`.
  AttentionHead HeadOf(const AttentionStep& step, size_t head, size_t token) const {
    const size_t stride = step.heads * step.width;
    const size_t key_stride = step.key_heads * step.width;
    const size_t at = token * stride + head * step.width;
    const size_t key_head = head / (step.heads / step.key_heads);
    const size_t key_at = token * key_stride + key_head * step.width;
    return {
        .queries = ubatch_.Rows(step.queries) + at,
        .query_stride = stride,
        .keys = ubatch_.Rows(step.keys) + key_at,
        .values = ubatch_.Rows(step.values) + key_at,
        .key_stride = key_stride,
        .into = ubatch_.Rows(step.into) + at,
        .into_stride = stride,
        .positions = ubatch_.positions,
        .width = step.width,
        .window = step.window,
        .scale = step.scale,
        .sink = step.sinks == kNone ? -__builtin_inff() : ubatch_.Weight(step.sinks).Values()[head],
        .summaries = step.summaries == kNone ? nullptr : ubatch_.Rows(step.summaries) + key_at,
        .ratio = step.ratio,
        .sinks = step.token_sinks == kNone ? nullptr : RowOf(ubatch_, step.token_sinks, token) + head,
        .sink_stride = step.heads,
        .relative = FindRelativeBias(step, head, token),
    };
  }

  RelativeBias FindRelativeBias(const AttentionStep& step, size_t head, size_t token) const {
    if (step.relative == kNone) return {};
    const WeightSpec& table = ubatch_.layer.spec.weights[step.distances];
    return {
        .width = table.columns,
        .queries = RowOf(ubatch_, step.relative, token) + head * table.columns,
        .stride = ubatch_.Width(step.relative),
        .table = ubatch_.Weight(step.distances).Values(),
        .rows = table.rows,
    };
  }

  RunningUbatch& ubatch_;
  UbatchMemory& memory_;
};

Ubatch UbatchOf(const PreparedLayer& layer, const ForwardKernels& forward, size_t threads,
            size_t chunks, size_t positions) {
  return {layer, forward, threads, chunks, positions, chunks * positions};
}

uint8_t* AlignUp(uint8_t* at) {
  return at + (64 - reinterpret_cast<uintptr_t>(at) % 64) % 64;
}

void PlaceRegisters(RunningUbatch& ubatch, const UbatchRequest& request, float* scratch) {
  size_t state = 0;
  for (const RegisterSpec& spec : ubatch.layer.spec.registers) {
    ubatch.registers.push_back(spec.is_state ? request.state[state++]
                                           : scratch + spec.at * ubatch.tokens);
  }
}

// A layer output with a non-finite number must not be treated as a result.
void CheckLeaves(RunningUbatch& ubatch, const Kernels& kernels) {
  for (const Index leaf : ubatch.layer.spec.leaves) {
    const size_t numbers = ubatch.positions * ubatch.Width(leaf);
    ubatch.ForEach(ubatch.chunks, [&](size_t chunk, size_t) {
      const float* const rows = ubatch.Rows(leaf) + chunk * numbers;
      const auto* const bytes = reinterpret_cast<const uint8_t*>(rows);
      if (kernels.find_non_finite[kF32](bytes, numbers) < numbers) ubatch.ReportBad(chunk);
    });
  }
}

}  // namespace

static void AddRow(const float* row, size_t count, double* sums) {
  // A loop of a fixed length is vectorized at any level of optimization.
  constexpr size_t kStep = 16;
  size_t at = 0;
  for (; at + kStep <= count; at += kStep) {
#pragma GCC unroll 16
    for (size_t c = 0; c < kStep; ++c) sums[at + c] += static_cast<double>(row[at + c]);
  }
  for (; at < count; ++at) sums[at] += static_cast<double>(row[at]);
}

void CollectSquares(RunningUbatch& ubatch, Index statistic, size_t chunk, const float* const* rows,
                    size_t tokens, size_t count, double* sums, uint8_t* into) {
  memset(sums, 0, count * sizeof(double));
  ubatch.forward.squares(rows, tokens, count, sums);
  if (!AddFixedPoint(sums, count, into)) return ubatch.ReportBad(chunk);
  const StatisticSpec& spec = ubatch.layer.spec.statistics[statistic];
  if (!spec.is_signed) return;
  memset(sums, 0, count * sizeof(double));
  for (size_t t = 0; t < tokens; ++t) AddRow(rows[t], count, sums);
  AddSignedFixedPoint(sums, count, into + kFixedPointBytes * spec.matrices * spec.columns);
}

void AddCount(RunningUbatch& ubatch, Index statistic, size_t matrix, uint64_t rows) {
  if (ubatch.sums == nullptr) return;
  uint8_t* const at = ubatch.sums + CountOffset(ubatch.layer.spec, statistic, matrix);
  uint64_t count;
  memcpy(&count, at, sizeof count);
  count += rows;
  memcpy(at, &count, sizeof count);
}

size_t ScratchBytes(const PreparedLayer& layer, const ForwardKernels& forward, size_t threads,
                    size_t chunks, size_t positions) {
  Arena arena(nullptr);
  const UbatchMemory memory(arena, UbatchOf(layer, forward, threads, chunks, positions));
  // It may have any alignment.
  return arena.used() + 63;
}

void RunSingleStep(RunningUbatch& ubatch, const Step& step, uint8_t* scratch) {
  Arena arena(AlignUp(scratch));
  UbatchMemory memory(arena, ubatch);
  std::visit(LayerRun(ubatch, memory), step);
}

UbatchReply RunLayer(const PreparedLayer& layer, const Kernels& kernels,
                   const ForwardKernels& forward, Team& team, const UbatchRequest& request,
                   const std::atomic<bool>& stop) {
  UbatchReply reply;
  reply.file_shrunk = !layer.loaded.AreIntact();
  if (reply.file_shrunk) return reply;
  for (const LoadedWeight& weight : layer.loaded.weights) weight.is_rounded = false;
  for (const size_t index : request.rounded) layer.loaded.weights[index].is_rounded = true;
  const Ubatch ubatch = UbatchOf(layer, forward, team.size(), request.chunks, request.positions);
  Arena arena(AlignUp(request.scratch));
  UbatchMemory memory(arena, ubatch);
  os::AdviseHugePages(request.scratch, arena.used());
  if (request.sums != nullptr) os::AdviseHugePages(request.sums, SumsBytes(layer.spec));
  RunningUbatch running{ubatch, team, stop, {}, request.sums, {}};
  running.is_bad.resize(ubatch.chunks);
  PlaceRegisters(running, request, memory.registers);
  LayerRun run(running, memory);
  for (const Step& step : layer.spec.steps) {
    if (stop.load()) break;
    std::visit(run, step);
  }
  CheckLeaves(running, kernels);
  reply.stopped = stop.load();
  for (size_t chunk = 0; chunk < ubatch.chunks; ++chunk) {
    if (running.is_bad[chunk] != 0) reply.bad.push_back(static_cast<uint32_t>(chunk));
  }
  return reply;
}

}  // namespace quantd
