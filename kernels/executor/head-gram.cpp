#include "executor/head-gram.h"

#include <algorithm>

#include "refine/refine.h"

namespace quantd {
namespace {

constexpr size_t kQueryStride = 8;
constexpr size_t kPairs = 2;
// A low-discrepancy sequence in two dimensions, as fractions of 2^32.
constexpr uint32_t kDrawSteps[] = {3242174889u, 2447445414u};

// Samples the queries that share one head of keys.
class HeadSampler {
 public:
  HeadSampler(const RunningUbatch& ubatch, const HeadGramStep& step, size_t key_head)
      : ubatch_(ubatch),
        step_(step),
        key_head_(key_head),
        keys_(ubatch.positions * step.width),
        cumulative_(ubatch.positions),
        sample_(step.width),
        spare_(step.width) {}

  void AddChunk(size_t chunk) {
    const size_t width = step_.width;
    const auto find = [&](Index from, size_t position, size_t head) {
      const size_t token = chunk * ubatch_.positions + position;
      return ubatch_.Rows(from) + token * ubatch_.Width(from) + head * width;
    };
    // In place, they would evict each other from the cache.
    for (size_t t = 0; t < ubatch_.positions; ++t) {
      std::copy_n(find(step_.keys, t, key_head_), width, &keys_[t * width]);
    }
    const size_t group = ubatch_.Width(step_.queries) / ubatch_.Width(step_.keys);
    for (size_t head = key_head_ * group; head < (key_head_ + 1) * group; ++head) {
      for (size_t t = kQueryStride - 1; t < ubatch_.positions; t += kQueryStride) {
        AddQuery(find(step_.queries, t, head), t, head);
      }
    }
  }

 private:
  void AddQuery(const float* query, size_t position, size_t head) {
    const size_t width = step_.width;
    const size_t count = step_.window == 0 ? position + 1 : std::min(position + 1, step_.window);
    const size_t first = position + 1 - count;
    Attend(query, first, count);
    for (size_t pair = 1; pair <= kPairs; ++pair) {
      const auto index = static_cast<uint32_t>(position / kQueryStride * kPairs + pair);
      const size_t a = first + Draw(index * kDrawSteps[0], count);
      const size_t b = first + Draw(index * kDrawSteps[1], count);
      // Softmax depends only on the differences between scores.
      if (a == b) continue;
      for (size_t c = 0; c < width; ++c) sample_[c] = keys_[a * width + c] - keys_[b * width + c];
      AddSample(position, step_.query_statistic, head);
      std::copy_n(query, width, sample_.data());
      AddSample(std::max(a, b), step_.key_statistic, key_head_);
    }
  }

  void Attend(const float* query, size_t first, size_t count) {
    float* const weights = cumulative_.data();
    for (size_t k = 0; k < count; ++k) {
      const float* const key = &keys_[(first + k) * step_.width];
      weights[k] = ubatch_.forward.dot(query, key, step_.width) * step_.scale;
    }
    ubatch_.forward.exp_block(weights, count, *std::max_element(weights, weights + count), weights);
    for (size_t k = 1; k < count; ++k) weights[k] += weights[k - 1];
  }

  size_t Draw(uint32_t fraction, size_t count) const {
    const float* const weights = cumulative_.data();
    const float threshold = static_cast<float>(fraction) * 0x1p-32f * weights[count - 1];
    return std::upper_bound(weights, weights + count - 1, threshold) - weights;
  }

  // Takes the sample back to the rows of the weight, from a token at this position.
  void AddSample(size_t position, Index statistic, size_t head) {
    const size_t width = step_.width;
    const LayerSpec& layer = ubatch_.layer.spec;
    if (step_.table != kNone) {
      const TableSpec& table = layer.tables[step_.table];
      const size_t at = position * table.pairs;
      for (size_t i = 0; i < table.pairs; ++i) spare_[i] = -table.sine[at + i];
      ubatch_.forward.rope(sample_.data(), 1, 2 * table.pairs, &table.cosine[at], spare_.data());
    }
    if (step_.is_paired) {
      for (size_t c = 0; c < width; ++c) spare_[c] = sample_[c % 2 * (width / 2) + c / 2];
      sample_.swap(spare_);
    }
    float* const triangle = FindGram(layer, statistic, ubatch_.sums) + 1 + head * Triangle(width);
    for (size_t row = 0; row < width; ++row) {
      ubatch_.forward.add_weighted(sample_.data(), sample_[row], row + 1, triangle + Triangle(row));
    }
  }

  const RunningUbatch& ubatch_;
  const HeadGramStep& step_;
  const size_t key_head_;
  std::vector<float> keys_;        // (positions, width)
  std::vector<float> cumulative_;  // The attention weights of one query, not normalized.
  std::vector<float> sample_;
  std::vector<float> spare_;
};

}  // namespace

void AddHeadGram(RunningUbatch& ubatch, const HeadGramStep& step) {
  if (ubatch.sums == nullptr) return;
  ubatch.ForEach(ubatch.Width(step.keys) / step.width, [&](size_t key_head, size_t) {
    HeadSampler sampler(ubatch, step, key_head);
    for (size_t chunk = 0; chunk < ubatch.chunks && !ubatch.stop.load(); ++chunk) {
      sampler.AddChunk(chunk);
    }
  });
  const size_t queries = ubatch.chunks * (ubatch.positions / kQueryStride);
  for (const Index statistic : {step.query_statistic, step.key_statistic}) {
    *FindGram(ubatch.layer.spec, statistic, ubatch.sums) += static_cast<float>(queries);
  }
}

}  // namespace quantd
