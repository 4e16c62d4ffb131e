#include "blocks/head-feedback.h"

#include <algorithm>

#include "math/simd/rounding.h"

namespace quantd {
namespace {

// Overwrites the lower triangle of H with the L of H = Lᵀ D L.
void Factorize(size_t size, std::vector<float>& matrix) {
  for (size_t last = size; last-- > 0;) {
    float* const row = &matrix[last * size];
    // A head that has never attended to two keys has no Gram matrix.
    const float inverse = row[last] > 0 ? 1 / row[last] : 0;
    for (size_t i = 0; i < last; ++i) {
      const float share = row[i] * inverse;
      for (size_t j = 0; j <= i; ++j) matrix[i * size + j] -= share * row[j];
    }
    for (size_t i = 0; i < last; ++i) row[i] *= inverse;
  }
}

}  // namespace

std::map<size_t, HeadPlan> PlanHeads(const HeadGram& gram, const std::vector<size_t>& places,
                                     const std::vector<float>& squares) {
  const auto entry = [&](size_t row, size_t other) {
    const size_t at = places[row] * gram.width + places[other] % gram.width;
    return FloatOf(uint32_t{LoadU16(gram.squares + 2 * at)} << 16);
  };
  std::map<size_t, HeadPlan> heads;
  std::vector<float> sensitivity;
  for (size_t row = 0; row < places.size(); ++row) {
    heads[places[row] / gram.width].rows.push_back(row);
    // A row's error grows with its norm. NaN becomes 0, which can be sorted.
    sensitivity.push_back(std::max(0.0f, entry(row, row) * squares[row]));
  }
  for (auto& [index, head] : heads) {
    std::stable_sort(head.rows.begin(), head.rows.end(),
                     [&](size_t a, size_t b) { return sensitivity[a] > sensitivity[b]; });
    for (const size_t row : head.rows) {
      for (const size_t other : head.rows) head.feedback.push_back(entry(row, other));
    }
    Factorize(head.rows.size(), head.feedback);
  }
  return heads;
}

void RoundByHeads(const ForwardKernels& forward, const HeadGram& gram,
                  const std::vector<size_t>& places, size_t columns, const float* values,
                  const RoundBatch& round) {
  std::vector<float> squares;
  for (const float* row = values; squares.size() < places.size(); row += columns) {
    squares.push_back(forward.dot(row, row, columns));
  }
  const std::map<size_t, HeadPlan> heads = PlanHeads(gram, places, squares);
  std::vector<float> errors(places.size() * columns);
  const auto set_error = [&](size_t row, const float* result) {
    std::copy_n(&values[row * columns], columns, &errors[row * columns]);
    forward.add_weighted(result, -1.0f, columns, &errors[row * columns]);
  };
  for (size_t batch = 0; batch < kHeadBatches; ++batch) {
    std::vector<size_t> rows;
    std::vector<float> targets;
    for (const auto& [index, head] : heads) {
      for (size_t j = head.BatchStart(batch); j < head.BatchStart(batch + 1); ++j) {
        const float* const source = &values[head.rows[j] * columns];
        float* const target = &*targets.insert(targets.end(), source, source + columns);
        for (size_t k = 0; k < j; ++k) {
          forward.add_weighted(&errors[head.rows[k] * columns],
                               head.feedback[j * head.rows.size() + k], columns, target);
        }
        // The other rows of the batch expect this one to meet its target.
        set_error(head.rows[j], target);
        rows.push_back(head.rows[j]);
      }
    }
    if (rows.empty()) continue;
    round(rows, targets.data());
    for (size_t at = 0; at < rows.size(); ++at) set_error(rows[at], &targets[at * columns]);
  }
}

}  // namespace quantd
