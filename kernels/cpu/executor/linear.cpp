#include "cpu/executor/linear.h"

#include <numeric>

#include "math/forward/integer-rounding.h"

namespace quantd {
namespace {

// Multiplications per work item: a few milliseconds with SIMD.
constexpr size_t kWorkItemMultiplications = 1 << 27;
constexpr size_t kSpanTokensMax = 256;
// Rows of a work item, even if it is the only one.
constexpr size_t kWorkItemRowsMin = 32;
// Rows per round of the loss: all threads go through the vocabulary together, so that its rows come
// from memory once for all.
constexpr size_t kLossRows = 4 * kLogitBlock;

size_t Least(size_t a, size_t b) { return a < b ? a : b; }

}  // namespace

size_t SpanTokens(const MatmulKernel& matmuls) {
  const size_t panels = kSpanTokensMax / matmuls.panel_tokens;
  return matmuls.panel_tokens * (panels > 0 ? panels : 1);
}

// A multiple of 16 tokens fills whole cache lines.
size_t PieceTokens(const MatmulKernel& matmuls) { return std::lcm(matmuls.panel_tokens, size_t{16}); }

WorkItemSize SizeWorkItems(const MatmulKernel& matmuls, size_t columns, size_t rows, size_t span,
                           size_t spans, size_t members) {
  size_t work_item = matmuls.rows_at_a_time;
  if (matmuls.spans_at_a_time > 1) {
    // Each part of the tokens converts the weights again, so the rows are split first.
    size_t parts = CeilDivide(spans, matmuls.spans_at_a_time);
    if (CeilDivide(rows, work_item) * parts < kWorkItemsWanted * members) work_item = kIntegerRowsMin;
    const size_t wanted = (spans > kWorkItemsWanted ? kWorkItemsWanted : 1) * members;
    parts = std::max(parts, CeilDivide(wanted, CeilDivide(rows, work_item)));
    return {work_item, span % matmuls.panel_tokens == 0 ? CeilDivide(spans, parts) : 1};
  }
  while (work_item >= 2 * kWorkItemRowsMin &&
         (work_item * columns * span > kWorkItemMultiplications ||
          CeilDivide(rows, work_item) * spans < kWorkItemsWanted * members)) {
    work_item /= 2;
  }
  return {work_item, 1};
}

void PackInput(const MatmulKernel& matmuls, const LoadedWeight& weight, const float** rows,
               size_t tokens, uint8_t* into) {
  std::vector<float> rounded(weight.input_block == 0 ? 0 : tokens * weight.columns);
  for (size_t t = 0; t < tokens && weight.input_block != 0; ++t) {
    float* const row = &rounded[t * weight.columns];
    RoundToEightBits(rows[t], weight.columns, weight.input_block, row);
    rows[t] = row;
  }
  matmuls.pack(rows, tokens, weight.columns, into);
}

void MultiplyRows(const MatmulKernel& matmuls, const LoadedWeight& weight, size_t first,
                  size_t count, const uint8_t* packed, size_t tokens, float* into, size_t stride) {
  weight.VisitRows(first, count, [&](const uint8_t* rows, size_t at, size_t run) {
    matmuls.multiply(packed, tokens, weight.columns, rows, weight.row_bytes, run,
                      into + (at - first), stride);
  });
}

MatmulSteps::MatmulSteps(Arena& arena, const Ubatch& ubatch) {
  for (const Step& step : ubatch.layer.spec.steps) {
    if (const auto* matmul = std::get_if<MatmulStep>(&step)) {
      Reserve(ubatch, ubatch.Weight(matmul->weight));
    } else if (const auto* loss = std::get_if<LossStep>(&step)) {
      const LoadedWeight& weight = ubatch.Weight(loss->weight);
      Reserve(ubatch, weight);
      const size_t numbers = ShapeOf(ubatch, weight).span * kLogitBlock;
      if (numbers > logits_) logits_ = numbers;
    }
  }
  rows_ = arena.Take<const float*>(ubatch.members * span_max_);
  packed_ = arena.Take<uint8_t>(packed_bytes_);
  logits_at_ = arena.Take<float>(ubatch.members * logits_);
}

MatmulSteps::Shape MatmulSteps::ShapeOf(const Ubatch& ubatch, const LoadedWeight& weight) {
  const MatmulKernel& matmuls = ubatch.MatmulFor(weight);
  const size_t span = Least(SpanTokens(matmuls), ubatch.tokens);
  return {span, CeilDivide(ubatch.tokens, span), matmuls.packed_bytes(span, weight.columns)};
}

void MatmulSteps::Reserve(const Ubatch& ubatch, const LoadedWeight& weight) {
  const Shape shape = ShapeOf(ubatch, weight);
  if (shape.spans * shape.span_bytes > packed_bytes_) {
    packed_bytes_ = shape.spans * shape.span_bytes;
  }
  if (shape.span > span_max_) span_max_ = shape.span;
}

void MatmulSteps::Pack(RunningUbatch& ubatch, Index from, const LoadedWeight& weight, size_t run) {
  const size_t stride = ubatch.Width(from);
  const bool is_whole = stride == weight.columns;
  const MatmulKernel& matmuls = ubatch.MatmulFor(weight);
  const bool is_alike = packed_for_ == &matmuls && packed_block_ == weight.input_block;
  if (is_whole && packed_of_ == from && is_alike) return;
  const Shape shape = ShapeOf(ubatch, weight);
  const float* const numbers = ubatch.Rows(from) + run * weight.columns;
  const size_t piece = PieceTokens(matmuls);
  const size_t pieces = CeilDivide(shape.span, piece);
  ubatch.ForEach(shape.spans * pieces, [&](size_t index, size_t member) {
    const size_t span = index / pieces;
    const size_t within = index % pieces * piece;
    const size_t first = span * shape.span + within;
    if (first >= ubatch.tokens) return;
    const size_t tokens = std::min({piece, shape.span - within, ubatch.tokens - first});
    const float** const rows = rows_ + member * span_max_;
    for (size_t t = 0; t < tokens; ++t) rows[t] = numbers + (first + t) * stride;
    PackInput(matmuls, weight, rows, tokens,
              packed_ + span * shape.span_bytes + matmuls.packed_bytes(within, weight.columns));
  });
  packed_of_ = is_whole ? from : kNone;
  packed_for_ = &matmuls;
  packed_block_ = weight.input_block;
}

void MatmulSteps::Forget(Index written) {
  if (packed_of_ == written) packed_of_ = kNone;
}

void MatmulSteps::Run(RunningUbatch& ubatch, const MatmulStep& step) {
  for (size_t run = 0; run < step.runs; ++run) MultiplyRun(ubatch, step, run);
}

void MatmulSteps::MultiplyRun(RunningUbatch& ubatch, const MatmulStep& step, size_t run) {
  const LoadedWeight& weight = ubatch.Weight(step.weight);
  Pack(ubatch, step.from, weight, run);
  const Shape shape = ShapeOf(ubatch, weight);
  const MatmulKernel& matmuls = ubatch.MatmulFor(weight);
  const size_t stride = ubatch.Width(step.into);
  const size_t width = stride / step.runs;
  float* const into = ubatch.Rows(step.into) + run * width;
  const WorkItemSize size =
      SizeWorkItems(matmuls, weight.columns, width, shape.span, shape.spans, ubatch.members);
  const size_t parts = CeilDivide(shape.spans, size.spans);
  // One block after the other, each with all spans: neighbours in time share the rows.
  ubatch.ForEach(CeilDivide(width, size.rows) * parts, [&](size_t index, size_t) {
    const size_t row = index / parts * size.rows;
    const size_t span = index % parts * size.spans;
    const size_t first = span * shape.span;
    MultiplyRows(matmuls, weight, run * width + row, Least(size.rows, width - row),
                 packed_ + span * shape.span_bytes,
                 Least(size.spans * shape.span, ubatch.tokens - first), into + first * stride + row,
                 stride);
  });
}

void MatmulSteps::Run(RunningUbatch& ubatch, const LossStep& step) {
  const LoadedWeight& weight = ubatch.Weight(step.weight);
  Pack(ubatch, step.from, weight);
  const Shape shape = ShapeOf(ubatch, weight);
  const size_t rows = ubatch.layer.spec.weights[step.weight].rows;
  for (size_t row = 0; row < rows; row += kLossRows) {
    ubatch.ForEach(shape.spans, [&](size_t span, size_t member) {
      LossOfSpan(ubatch, step, row, span, logits_at_ + member * logits_);
    });
  }
}

void MatmulSteps::LossOfSpan(RunningUbatch& ubatch, const LossStep& step, size_t first_row,
                              size_t span, float* logits) const {
  const LoadedWeight& weight = ubatch.Weight(step.weight);
  const ForwardKernels& forward = ubatch.forward;
  const Shape shape = ShapeOf(ubatch, weight);
  const size_t rows = ubatch.layer.spec.weights[step.weight].rows;
  const size_t last_row = Least(first_row + kLossRows, rows);
  const size_t first = span * shape.span;
  const size_t tokens = Least(shape.span, ubatch.tokens - first);
  const float* const targets = ubatch.Rows(step.targets) + first;
  float* const into = ubatch.Rows(step.into) + kLossNumbers * first;
  for (size_t row = first_row; row < last_row && !ubatch.stop.load(); row += kLogitBlock) {
    const size_t count = Least(kLogitBlock, last_row - row);
    MultiplyRows(ubatch.MatmulFor(weight), weight, row, count, packed_ + span * shape.span_bytes,
                 tokens, logits, kLogitBlock);
    for (size_t t = 0; t < tokens; ++t) {
      const LogitBlock block = {logits + t * kLogitBlock, row, count, step.softcap};
      FoldLoss(forward, block, targets[t], into + kLossNumbers * t);
    }
  }
}

}  // namespace quantd
