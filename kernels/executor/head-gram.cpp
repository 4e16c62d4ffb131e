#include "executor/head-gram.h"

#include <algorithm>

#include "refine/refine.h"

namespace quantd {
namespace {

constexpr size_t kQueryStride = 8;
constexpr size_t kPairs = 2;
// A low-discrepancy sequence in two dimensions, as fractions of 2^32.
constexpr uint32_t kDrawSteps[] = {3242174889u, 2447445414u};

// The positions of a query and of two different keys that it attends to.
struct Draw {
  size_t query;
  size_t key;
  size_t other_key;
};

// One head of queries in one chunk.
struct Head {
  const RunningUbatch& ubatch;
  const HeadGramStep& step;
  size_t chunk;
  size_t index;
  size_t key_index;

  const float* Query(size_t position) const { return Find(step.queries, position, index); }
  const float* Key(size_t position) const { return Find(step.keys, position, key_index); }
  const float* Find(Index from, size_t position, size_t head) const {
    const size_t token = chunk * ubatch.positions + position;
    return ubatch.Rows(from) + token * ubatch.Width(from) + head * step.width;
  }
};

size_t DrawIndex(uint32_t fraction, const float* cumulative, size_t count) {
  const float threshold = static_cast<float>(fraction) * 0x1p-32f * cumulative[count - 1];
  return std::upper_bound(cumulative, cumulative + count - 1, threshold) - cumulative;
}

std::vector<Draw> DrawKeys(const Head& head) {
  const HeadGramStep& step = head.step;
  const ForwardKernels& forward = head.ubatch.forward;
  const size_t positions = head.ubatch.positions;
  // In place, the keys would evict each other from the cache.
  std::vector<float> keys(positions * step.width);
  for (size_t t = 0; t < positions; ++t) std::copy_n(head.Key(t), step.width, &keys[t * step.width]);
  std::vector<float> cumulative(positions);
  float* const weights = cumulative.data();
  std::vector<Draw> draws;
  for (size_t position = kQueryStride - 1; position < positions; position += kQueryStride) {
    const size_t count = step.window == 0 ? position + 1 : std::min(position + 1, step.window);
    const size_t first = position + 1 - count;
    const float* const query = head.Query(position);
    for (size_t k = 0; k < count; ++k) {
      weights[k] = forward.dot(query, &keys[(first + k) * step.width], step.width) * step.scale;
    }
    forward.exp_block(weights, count, *std::max_element(weights, weights + count), weights);
    for (size_t k = 1; k < count; ++k) weights[k] += weights[k - 1];
    for (size_t pair = 1; pair <= kPairs; ++pair) {
      const auto index = static_cast<uint32_t>(position / kQueryStride * kPairs + pair);
      const size_t a = first + DrawIndex(index * kDrawSteps[0], weights, count);
      const size_t b = first + DrawIndex(index * kDrawSteps[1], weights, count);
      // Softmax depends only on the differences between scores.
      if (a != b) draws.push_back({position, a, b});
    }
  }
  return draws;
}

// Adds samples to one of `parts` equal areas of a head's triangle.
class TrianglePart {
 public:
  TrianglePart(const RunningUbatch& ubatch, const HeadGramStep& step, Index statistic, size_t head,
               size_t part, size_t parts)
      : ubatch_(ubatch),
        step_(step),
        triangle_(FindGram(ubatch.layer.spec, statistic, ubatch.sums) + 1 + head * Triangle(step.width)),
        sample_(step.width),
        spare_(step.width) {
    while (Triangle(top_) * parts < Triangle(step.width) * part) ++top_;
    while (Triangle(bottom_) * parts < Triangle(step.width) * (part + 1)) ++bottom_;
  }

  void AddKeyDifferences(const Head& head, const std::vector<Draw>& draws) {
    for (const Draw& draw : draws) {
      const float* const key = head.Key(draw.key);
      const float* const other = head.Key(draw.other_key);
      for (size_t c = 0; c < step_.width; ++c) sample_[c] = key[c] - other[c];
      AddSample(draw.query);
    }
  }

  void AddQueries(const Head& head, const std::vector<Draw>& draws) {
    for (const Draw& draw : draws) {
      std::copy_n(head.Query(draw.query), step_.width, sample_.data());
      AddSample(std::max(draw.key, draw.other_key));
    }
  }

 private:
  // Takes the sample back to the rows of the weight, from a token at this position.
  void AddSample(size_t position) {
    const size_t width = step_.width;
    if (step_.table != kNone) {
      const TableSpec& table = ubatch_.layer.spec.tables[step_.table];
      const size_t at = position * table.pairs;
      for (size_t i = 0; i < table.pairs; ++i) spare_[i] = -table.sine[at + i];
      ubatch_.forward.rope(sample_.data(), 1, 2 * table.pairs, &table.cosine[at], spare_.data());
    }
    if (step_.is_paired) {
      for (size_t c = 0; c < width; ++c) spare_[c] = sample_[c % 2 * (width / 2) + c / 2];
      sample_.swap(spare_);
    }
    for (size_t row = top_; row < bottom_; ++row) {
      ubatch_.forward.add_weighted(sample_.data(), sample_[row], row + 1, triangle_ + Triangle(row));
    }
  }

  const RunningUbatch& ubatch_;
  const HeadGramStep& step_;
  float* const triangle_;
  size_t top_ = 0;
  size_t bottom_ = 0;
  std::vector<float> sample_;
  std::vector<float> spare_;
};

}  // namespace

void AddHeadGram(RunningUbatch& ubatch, const HeadGramStep& step) {
  if (ubatch.sums == nullptr) return;
  const size_t heads = ubatch.Width(step.queries) / step.width;
  const size_t key_heads = ubatch.Width(step.keys) / step.width;
  const size_t group = heads / key_heads;
  std::vector<std::vector<Draw>> draws(ubatch.chunks * heads);
  const auto head_at = [&](size_t at) {
    return Head{ubatch, step, at / heads, at % heads, at % heads / group};
  };
  ubatch.ForEach(draws.size(), [&](size_t at, size_t) { draws[at] = DrawKeys(head_at(at)); });

  const size_t parts = CeilDivide(ubatch.members, heads);
  ubatch.ForEach(heads * parts, [&](size_t index, size_t) {
    TrianglePart part(ubatch, step, step.query_statistic, index / parts, index % parts, parts);
    for (size_t at = index / parts; at < draws.size(); at += heads) {
      part.AddKeyDifferences(head_at(at), draws[at]);
    }
  });
  const size_t key_parts = CeilDivide(ubatch.members, key_heads);
  ubatch.ForEach(key_heads * key_parts, [&](size_t index, size_t) {
    const size_t key_head = index / key_parts;
    TrianglePart part(ubatch, step, step.key_statistic, key_head, index % key_parts, key_parts);
    for (size_t at = 0; at < draws.size() && !ubatch.stop.load(); ++at) {
      if (head_at(at).key_index == key_head) part.AddQueries(head_at(at), draws[at]);
    }
  });
  const size_t queries = ubatch.chunks * (ubatch.positions / kQueryStride);
  for (const Index statistic : {step.query_statistic, step.key_statistic}) {
    *FindGram(ubatch.layer.spec, statistic, ubatch.sums) += static_cast<float>(queries);
  }
}

}  // namespace quantd
