#include "cpu/executor/gram.h"

#include <algorithm>

#include "math/forward/statistics.h"
#include "math/refine/refining.h"

namespace quantd {
namespace {

// A single chunk has too few work items for more threads than this.
constexpr size_t kThreadsPerTerm = 2;
// So many packed lines stay in the L2 cache.
constexpr size_t kLinesMax = 8 * kGramLines;

}  // namespace

GramSteps::GramSteps(Arena& arena, const Ubatch& ubatch) {
  size_t widest = 0;
  for (const StatisticSpec& spec : ubatch.layer.spec.statistics) {
    if (spec.gram > 0 && spec.head_width == 0) widest = std::max(widest, spec.Span());
  }
  if (widest == 0) return;
  // A layer without a precision gets I16.
  integers_ = &ubatch.forward.integers->In(ubatch.layer.spec.precision).gram;
  const size_t terms = std::min(ubatch.chunks, CeilDivide(ubatch.members, kThreadsPerTerm));
  packed_bytes_ = terms * integers_->packed_bytes(ubatch.positions, widest);
  packed_ = arena.Take<uint8_t>(packed_bytes_);
}

void GramSteps::Run(RunningUbatch& ubatch, const GramStep& step) {
  if (ubatch.sums == nullptr) return;
  std::vector<Part> parts;
  for (size_t first = 0; first < ubatch.tokens; first += ubatch.positions) {
    parts.push_back({0, first, ubatch.positions});
  }
  const float* const rows = ubatch.Rows(step.from);
  const size_t columns = ubatch.Width(step.from);
  Add(ubatch, step.statistic, rows, parts, [&](size_t token) {
    if (token % ubatch.positions == 0 && step.weighs_first) {
      const float* const first = rows + token * columns;
      const float* const others = first + columns;
      return FirstTokenFactor(ubatch.forward.dot(first, first, columns),
                              ubatch.forward.dot(others, others, (ubatch.positions - 1) * columns),
                              ubatch.positions);
    }
    if (step.hidden == kNone) return 1.0f;
    const size_t width = ubatch.Width(step.hidden);
    return TokenFactor(ubatch.Rows(step.hidden) + token * width, width);
  });
}

void GramSteps::AddWeighted(RunningUbatch& ubatch, Index statistic, const float* rows,
                            const std::vector<Part>& parts) {
  const LayerSpec& layer = ubatch.layer.spec;
  const StatisticSpec& spec = layer.statistics[statistic];
  const auto matrix_of = [&](const Part& part) {
    return FindGram(layer, statistic, ubatch.sums, part.matrix);
  };
  for (const Part& part : parts) *matrix_of(part) += static_cast<float>(part.count);
  for (size_t first = 0, offset = 1; first < spec.columns; first += spec.Span()) {
    const size_t width = std::min(spec.Span(), spec.columns - first);
    std::vector<Term> terms;
    for (const Part& part : parts) {
      const GramChunk chunk = {rows + part.first * spec.columns + first, spec.columns,
                               &weights_[part.first], part.count, width, packed_};
      terms.push_back({chunk, matrix_of(part) + offset});
    }
    AddTerms(ubatch, terms);
    offset += Triangle(width);
  }
}

// A batch has as many terms as can be packed at once. A single thread keeps one in its cache instead.
void GramSteps::AddTerms(RunningUbatch& ubatch, std::span<Term> terms) const {
  while (!terms.empty()) {
    const size_t most = ubatch.members == 1 ? 1 : terms.size();
    size_t count = 0;
    for (size_t used = 0; count < most; ++count) {
      GramChunk& chunk = terms[count].chunk;
      chunk.packed = packed_ + used;
      used += integers_->packed_bytes(chunk.tokens, chunk.columns);
      if (used > packed_bytes_) break;
    }
    AddBatch(ubatch, terms.first(count));
    terms = terms.subspan(count);
  }
}

void GramSteps::AddBatch(RunningUbatch& ubatch, std::span<const Term> terms) const {
  const size_t columns = terms[0].chunk.columns;
  const size_t strips = CeilDivide(columns, kIntegerRows);
  ubatch.ForEach(terms.size() * strips, [&](size_t index, size_t) {
    integers_->pack(terms[index / strips].chunk, index % strips);
  });
  std::vector<std::span<const Term>> by_matrix;
  for (size_t first = 0, end = 0; first < terms.size(); first = end) {
    while (end < terms.size() && terms[end].triangle == terms[first].triangle) ++end;
    by_matrix.push_back(terms.subspan(first, end - first));
  }
  size_t lines = kLinesMax;
  const auto tiles = [&] { return CeilDivide(columns, lines) * strips; };
  // Half of the tiles lie above the diagonal, and are empty.
  const size_t wanted = 2 * kWorkItemsWanted * (ubatch.members - 1);
  while (lines > kGramLines && by_matrix.size() * tiles() < wanted) lines /= 2;
  // Neighbours in time share their lines.
  ubatch.ForEach(by_matrix.size() * tiles(), [&](size_t index, size_t) {
    const size_t top = index % tiles() / strips * lines;
    for (const auto& [chunk, triangle] : by_matrix[index / tiles()]) {
      integers_->add(chunk, index % strips, top, std::min(top + lines, columns), triangle);
    }
  });
}

}  // namespace quantd
