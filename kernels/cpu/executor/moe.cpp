#include "cpu/executor/moe.h"

#include <string.h>

#include "cpu/executor/linear.h"
#include "math/forward/statistics.h"

namespace quantd {
namespace {

// Rows of a batch: their numbers take tens of MiB, and even 32 tokens an expert give work items for
// many threads.
constexpr size_t kBatchRows = 1024;
// A large team needs more, or it would spend its time waiting at the end of each loop.
constexpr size_t kThreadRows = 256;
constexpr size_t kBatchRowsMax = 8192;
// Experts of a batch whose last panel may be a short one.
constexpr size_t kShortPanels = 64;

size_t Least(size_t a, size_t b) { return a < b ? a : b; }
void Raise(size_t& value, size_t other) { value = value < other ? other : value; }

void AddBias(const Ubatch& ubatch, Index bias, size_t expert, float* row) {
  if (bias == kNone) return;
  const LoadedWeight& weight = ubatch.Weight(bias);
  ubatch.forward.add(row, weight.Values() + expert * weight.columns, weight.columns, row);
}

void Scale(const Ubatch& ubatch, Index scale, size_t expert, size_t count, float* row) {
  if (scale != kNone) ubatch.forward.scale(ubatch.Weight(scale).Values()[expert], count, row);
}

void Activate(const Ubatch& ubatch, const ExpertsStep& step, const float* gate, const float* up,
              size_t count, float* into) {
  switch (step.form) {
    case ExpertForm::kGated:
      return ubatch.Gate(step.activation, step.limit, gate, up, count, into);
    case ExpertForm::kSitu:
      return ubatch.forward.situ_gate(step.gate_cap, step.up_cap, gate, up, count, into);
    case ExpertForm::kRelu2:
      memcpy(into, up, count * sizeof(float));
      return ubatch.forward.apply(Function::kRelu2, count, into);
  }
}

}  // namespace

ExpertSteps::Shape ExpertSteps::ShapeOf(const Ubatch& ubatch, const ExpertsStep& step) {
  const LoadedWeight& up = ubatch.Weight(step.gate_up);
  const LoadedWeight& down = ubatch.Weight(step.down);
  Shape shape = {};
  shape.experts = ubatch.layer.spec.weights[step.down].matrices;
  shape.hidden = up.columns;
  shape.inner = down.columns;
  // A chunk's rows of one expert are never split: their squares are one sum.
  const size_t wanted =
      std::max(ubatch.positions, std::clamp(kThreadRows * ubatch.members, kBatchRows, kBatchRowsMax));
  shape.batch_rows = Least(wanted, ubatch.tokens * step.used);
  shape.up = &ubatch.MatmulFor(up);
  shape.down = &ubatch.MatmulFor(down);
  shape.span = Least(SpanTokens(*shape.up), shape.batch_rows);
  const size_t spans = CeilDivide(shape.batch_rows, shape.span);
  const size_t rest = Least(kShortPanels, shape.experts);
  const auto room = [&](const MatmulKernel& matmuls, size_t columns) {
    const size_t panel = Least(matmuls.panel_tokens, shape.span);
    return spans * matmuls.packed_bytes(shape.span, columns) +
           rest * matmuls.packed_bytes(panel, columns);
  };
  shape.up_bytes = room(*shape.up, shape.hidden);
  shape.down_bytes = room(*shape.down, shape.inner);
  return shape;
}

size_t ExpertSteps::PackedBytes(const MatmulKernel& matmuls, size_t span, size_t rows,
                                size_t columns) {
  const size_t rest = rows % span;
  return rows / span * matmuls.packed_bytes(span, columns) +
         (rest == 0 ? 0 : matmuls.packed_bytes(rest, columns));
}

void ExpertSteps::Reserve(const Ubatch& ubatch, const ExpertsStep& step) {
  const Shape shape = ShapeOf(ubatch, step);
  const size_t assignments = ubatch.tokens * step.used;
  const size_t cells = shape.experts * ubatch.chunks;
  Raise(sizes_.assignments, assignments);
  Raise(sizes_.cells, cells);
  Raise(sizes_.pairs, Least(assignments, cells));
  const size_t segments = Least(shape.batch_rows, shape.experts);
  Raise(sizes_.segments, segments);
  Raise(sizes_.spans, CeilDivide(shape.batch_rows, shape.span) + segments);
  Raise(sizes_.span_tokens, shape.span);
  Raise(sizes_.both_numbers, shape.batch_rows * step.Parts() * shape.inner);
  Raise(sizes_.gated_numbers, shape.batch_rows * shape.inner);
  Raise(sizes_.out_numbers, shape.batch_rows * shape.hidden);
  Raise(sizes_.up_bytes, shape.up_bytes);
  Raise(sizes_.down_bytes, shape.down_bytes);
}

ExpertSteps::ExpertSteps(Arena& arena, const Ubatch& ubatch) : collect_(arena, ubatch) {
  for (const Step& step : ubatch.layer.spec.steps) {
    if (const auto* experts = std::get_if<ExpertsStep>(&step)) Reserve(ubatch, *experts);
  }
  token_of_ = arena.Take<uint32_t>(sizes_.assignments);
  row_of_ = arena.Take<uint32_t>(sizes_.assignments);
  cells_ = arena.Take<size_t>(sizes_.cells);
  pairs_ = arena.Take<Pair>(sizes_.pairs);
  segments_ = arena.Take<Segment>(sizes_.segments);
  spans_ = arena.Take<Span>(sizes_.spans);
  rows_ = arena.Take<const float*>(ubatch.members * sizes_.span_tokens);
  both_ = arena.Take<float>(sizes_.both_numbers);
  gated_ = arena.Take<float>(sizes_.gated_numbers);
  out_ = arena.Take<float>(sizes_.out_numbers);
  packed_up_ = arena.Take<uint8_t>(sizes_.up_bytes);
  packed_down_ = arena.Take<uint8_t>(sizes_.down_bytes);
}

void ExpertSteps::Run(RunningUbatch& ubatch, const ExpertsStep& step, GramSteps& gram) {
  const Shape shape = ShapeOf(ubatch, step);
  float* const into = ubatch.Rows(step.into);
  ubatch.ForTokens(shape.hidden, [&](size_t first, size_t count) {
    memset(into + first * shape.hidden, 0, count * shape.hidden * sizeof(float));
  });
  const Routing routing = {ubatch.Rows(step.routing), ubatch.chunks, ubatch.positions, step.used,
                           shape.experts};
  pair_count_ = SortByExpert(routing, {token_of_, row_of_, cells_, pairs_},
                             [&](size_t chunk) { ubatch.ReportBad(chunk); });
  for (size_t pair = 0; pair < pair_count_ && !ubatch.stop.load();) {
    pair = PlanBatch(shape, pair);
    RunBatch(ubatch, step, shape);
    if (step.hidden != kNone && ubatch.sums != nullptr) AddGram(ubatch, step, shape, gram);
  }
}

size_t ExpertSteps::PlanBatch(const Shape& shape, size_t pair) {
  first_row_ = pairs_[pair].first;
  row_count_ = 0;
  segment_count_ = 0;
  // Packed, of the segments before the last.
  size_t up_bytes = 0;
  size_t down_bytes = 0;
  const auto up_of = [&](size_t rows) {
    return PackedBytes(*shape.up, shape.span, rows, shape.hidden);
  };
  const auto down_of = [&](size_t rows) {
    return PackedBytes(*shape.down, shape.span, rows, shape.inner);
  };
  for (; pair < pair_count_; ++pair) {
    const Pair& next = pairs_[pair];
    Segment* last = segment_count_ > 0 ? &segments_[segment_count_ - 1] : nullptr;
    const bool goes_on = last != nullptr && last->expert == next.expert;
    if (last != nullptr && !goes_on) {
      up_bytes += up_of(last->count);
      down_bytes += down_of(last->count);
    }
    const size_t count = (goes_on ? last->count : 0) + next.count;
    if (row_count_ + next.count > shape.batch_rows || up_bytes + up_of(count) > shape.up_bytes ||
        down_bytes + down_of(count) > shape.down_bytes) {
      break;
    }
    if (!goes_on) {
      last = &segments_[segment_count_++];
      *last = {next.expert, row_count_, 0, 0, 0, pair, 0};
    }
    last->count = count;
    ++last->pairs;
    row_count_ += next.count;
  }
  CutSpans(shape);
  return pair;
}

void ExpertSteps::CutSpans(const Shape& shape) {
  span_count_ = 0;
  uint8_t* up = packed_up_;
  uint8_t* down = packed_down_;
  for (size_t s = 0; s < segment_count_; ++s) {
    Segment& segment = segments_[s];
    segment.span = span_count_;
    segment.spans = CeilDivide(segment.count, shape.span);
    for (size_t done = 0; done < segment.count; done += shape.span) {
      const size_t count = Least(shape.span, segment.count - done);
      spans_[span_count_++] = {&segment, segment.first + done, count, up, down};
      up += shape.up->packed_bytes(count, shape.hidden);
      down += shape.down->packed_bytes(count, shape.inner);
    }
  }
}

void ExpertSteps::RunBatch(RunningUbatch& ubatch, const ExpertsStep& step, const Shape& shape) {
  const float* const from = ubatch.Rows(step.from);
  const auto input = [&](size_t row) { return from + token_of_[first_row_ + row] * shape.hidden; };
  Pack(ubatch, shape, ubatch.Weight(step.gate_up), &Span::up,
       [&](size_t, size_t row) { return input(row); });
  Collect(ubatch, step.statistics[0], shape.hidden, input);
  Multiply(ubatch, shape, ubatch.Weight(step.gate_up), step.Parts() * shape.inner, &Span::up, both_);
  GateAndPack(ubatch, step, shape);
  Collect(ubatch, step.statistics[1], shape.inner,
          [&](size_t row) { return gated_ + row * shape.inner; });
  Multiply(ubatch, shape, ubatch.Weight(step.down), shape.hidden, &Span::down, out_);
  ubatch.ForEach(step.down_bias == kNone ? 0 : span_count_, [&](size_t index, size_t) {
    const Span& span = spans_[index];
    for (size_t row = span.first; row < span.first + span.count; ++row) {
      AddBias(ubatch, step.down_bias, span.segment->expert, out_ + row * shape.hidden);
    }
  });
  Combine(ubatch, step, shape);
}

template <typename RowOf>
void ExpertSteps::Pack(RunningUbatch& ubatch, const Shape& shape, const LoadedWeight& weight,
                       uint8_t* Span::* packed, const RowOf& of) {
  const MatmulKernel& matmuls = ubatch.MatmulFor(weight);
  const size_t piece = PieceTokens(matmuls);
  const size_t pieces = CeilDivide(shape.span, piece);
  ubatch.ForEach(span_count_ * pieces, [&](size_t index, size_t member) {
    const Span& span = spans_[index / pieces];
    const size_t first = index % pieces * piece;
    if (first >= span.count) return;
    const size_t count = Least(piece, span.count - first);
    const float** const rows = rows_ + member * sizes_.span_tokens;
    for (size_t t = 0; t < count; ++t) rows[t] = of(span.segment->expert, span.first + first + t);
    PackInput(matmuls, weight, rows, count, span.*packed + matmuls.packed_bytes(first, weight.columns));
  });
}

void ExpertSteps::GateAndPack(RunningUbatch& ubatch, const ExpertsStep& step, const Shape& shape) {
  const size_t inner = shape.inner;
  Pack(ubatch, shape, ubatch.Weight(step.down), &Span::down, [&](size_t expert, size_t row) {
    float* const gate = both_ + row * step.Parts() * inner;
    float* const up = gate + (step.Parts() - 1) * inner;
    Scale(ubatch, step.gate_scale, expert, inner, gate);
    Scale(ubatch, step.up_scale, expert, inner, up);
    AddBias(ubatch, step.gate_bias, expert, gate);
    AddBias(ubatch, step.up_bias, expert, up);
    Activate(ubatch, step, gate, up, inner, gated_ + row * inner);
    return gated_ + row * inner;
  });
}

// Work items in the order of the weight's rows, so that those of one expert follow each other.
void ExpertSteps::Multiply(RunningUbatch& ubatch, const Shape& shape, const LoadedWeight& weight,
                           size_t rows, uint8_t* Span::* packed, float* into) {
  const MatmulKernel& matmuls = ubatch.MatmulFor(weight);
  const size_t span_tokens = matmuls.spans_at_a_time > 1 ? shape.span : spans_[0].count;
  const WorkItemSize size =
      SizeWorkItems(matmuls, weight.columns, rows, span_tokens, span_count_, ubatch.members);
  const size_t blocks = CeilDivide(rows, size.rows);
  ubatch.ForEach(blocks * span_count_, [&](size_t index, size_t) {
    const Segment& segment = *spans_[index / blocks].segment;
    const size_t within = index - segment.span * blocks;
    // The first of the spans that go together takes the others.
    if (within % segment.spans % size.spans != 0) return;
    const size_t row = within / segment.spans * size.rows;
    const Span& span = spans_[segment.span + within % segment.spans];
    const size_t tokens = Least(size.spans * shape.span, segment.first + segment.count - span.first);
    MultiplyRows(matmuls, weight, segment.expert * rows + row, Least(size.rows, rows - row),
                 span.*packed, tokens, into + span.first * rows + row, rows);
  });
}

template <typename RowOf>
void ExpertSteps::Collect(RunningUbatch& ubatch, Index statistic, size_t columns, const RowOf& of) {
  if (ubatch.sums == nullptr) return;
  const size_t block = ubatch.CollectColumns(segment_count_ * columns);
  const size_t blocks = CeilDivide(columns, block);
  ubatch.ForEach(segment_count_ * blocks, [&](size_t index, size_t member) {
    const Segment& segment = segments_[index / blocks];
    const size_t column = index % blocks * block;
    const size_t count = Least(block, columns - column);
    const float** const rows = collect_.rows + member * ubatch.positions;
    double* const sums = collect_.sums + member * kCollectColumns;
    uint8_t* const into =
        ubatch.sums + SumsOffset(ubatch.layer.spec, statistic, segment.expert, column);
    for (size_t p = segment.pair; p < segment.pair + segment.pairs; ++p) {
      const Pair& pair = pairs_[p];
      for (size_t t = 0; t < pair.count; ++t) rows[t] = of(pair.first - first_row_ + t) + column;
      CollectSquares(ubatch, statistic, pair.chunk, rows, pair.count, count, sums, into);
    }
  });
  for (size_t s = 0; s < segment_count_; ++s) {
    AddCount(ubatch, statistic, segments_[s].expert, segments_[s].count);
  }
}

// An expert can make a token's activations huge, so its own share counts with the hidden state.
void ExpertSteps::AddGram(RunningUbatch& ubatch, const ExpertsStep& step, const Shape& shape,
                             GramSteps& gram) {
  const Segment& last = segments_[segment_count_ - 1];
  std::vector<GramSteps::Part> parts;
  for (size_t p = segments_[0].pair; p < last.pair + last.pairs; ++p) {
    parts.push_back({pairs_[p].expert, pairs_[p].first - first_row_, pairs_[p].count});
  }
  gram.Add(ubatch, step.statistics[1], gated_, parts, [&](size_t row) {
    const size_t token = token_of_[first_row_ + row];
    size_t at = token * step.used;
    while (row_of_[at] != first_row_ + row) ++at;
    const size_t width = ubatch.Width(step.hidden);
    return TokenFactor(ubatch.Rows(step.hidden) + token * width, shape.hidden, width / shape.hidden,
                       out_ + row * shape.hidden, ubatch.Rows(step.routing)[2 * at + 1]);
  });
}

void ExpertSteps::Combine(RunningUbatch& ubatch, const ExpertsStep& step, const Shape& shape) {
  const float* const routing = ubatch.Rows(step.routing);
  float* const into = ubatch.Rows(step.into);
  ubatch.ForTokens(shape.hidden, [&](size_t first, size_t count) {
    for (size_t at = first * step.used; at < (first + count) * step.used; ++at) {
      // kNone sorts after every row.
      if (row_of_[at] < first_row_ || row_of_[at] - first_row_ >= row_count_) continue;
      const float* const row = out_ + (row_of_[at] - first_row_) * shape.hidden;
      ubatch.forward.add_weighted(row, routing[2 * at + 1], shape.hidden,
                                into + at / step.used * shape.hidden);
    }
  });
}

}  // namespace quantd
