#include "cpu/executor/head-gram.h"

#include <algorithm>

#include "math/forward/head-samples.h"
#include "math/refine/refining.h"

namespace quantd {
namespace {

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

std::vector<Draw> DrawAll(const Head& head) {
  const HeadGramStep& step = head.step;
  const ForwardKernels& forward = head.ubatch.forward;
  const size_t positions = head.ubatch.positions;
  // In place, the keys would evict each other from the cache.
  std::vector<float> keys(positions * step.width);
  for (size_t t = 0; t < positions; ++t) std::copy_n(head.Key(t), step.width, &keys[t * step.width]);
  std::vector<float> scores(positions);
  std::vector<Draw> draws;
  for (size_t position = kQueryStride - 1; position < positions; position += kQueryStride) {
    const size_t first = FirstVisibleKey(position, step.window);
    const float* const query = head.Query(position);
    for (size_t key = first; key <= position; ++key) {
      scores[key - first] = forward.dot(query, &keys[key * step.width], step.width) * step.scale;
    }
    Draw drawn[kDrawsPerQuery];
    DrawKeys(forward, position, step.window, scores.data(), drawn);
    std::ranges::copy_if(drawn, std::back_inserter(draws), &Draw::Counts);
  }
  return draws;
}

HeadRotation RotationOf(const LayerSpec& layer, const HeadGramStep& step) {
  if (step.table == kNone) return {step.width, 0, nullptr, nullptr, step.is_paired};
  const TableSpec& table = layer.tables[step.table];
  return {step.width, table.pairs, table.cosine.data(), table.sine.data(), step.is_paired};
}

// Adds samples to one of `parts` equal areas of a head's triangle.
class TrianglePart {
 public:
  TrianglePart(const RunningUbatch& ubatch, const HeadGramStep& step, Index statistic, size_t head,
               size_t part, size_t parts)
      : ubatch_(ubatch),
        step_(step),
        triangle_(FindGram(ubatch.layer.spec, statistic, ubatch.sums) + 1 + head * Triangle(step.width)),
        rotation_(RotationOf(ubatch.layer.spec, step)),
        drawn_(step.width),
        sample_(step.width) {
    while (Triangle(top_) * parts < Triangle(step.width) * part) ++top_;
    while (Triangle(bottom_) * parts < Triangle(step.width) * (part + 1)) ++bottom_;
  }

  void AddKeyDifferences(const Head& head, const std::vector<Draw>& draws) {
    for (const Draw& draw : draws) {
      const float* const key = head.Key(draw.key);
      const float* const other = head.Key(draw.other_key);
      for (size_t c = 0; c < step_.width; ++c) drawn_[c] = key[c] - other[c];
      AddSample(draw.query);
    }
  }

  void AddQueries(const Head& head, const std::vector<Draw>& draws) {
    for (const Draw& draw : draws) {
      std::copy_n(head.Query(draw.query), step_.width, drawn_.data());
      AddSample(draw.LaterKey());
    }
  }

 private:
  void AddSample(size_t position) {
    rotation_.Undo(ubatch_.forward, position, drawn_.data(), sample_.data());
    for (size_t row = top_; row < bottom_; ++row) {
      ubatch_.forward.add_weighted(sample_.data(), sample_[row], row + 1, triangle_ + Triangle(row));
    }
  }

  const RunningUbatch& ubatch_;
  const HeadGramStep& step_;
  float* const triangle_;
  size_t top_ = 0;
  size_t bottom_ = 0;
  const HeadRotation rotation_;
  std::vector<float> drawn_;
  std::vector<float> sample_;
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
  ubatch.ForEach(draws.size(), [&](size_t at, size_t) { draws[at] = DrawAll(head_at(at)); });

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
