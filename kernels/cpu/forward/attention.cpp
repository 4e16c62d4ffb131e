// Attention for one head of one chunk, DET-1.md §8.
//
//   queries ──▶ panels (column, query) ──▶ scores (key, query) ──▶ e, S ──▶ values ──▶ into
//
// Up to 64 queries at a time, side by side in lanes: each has its own chain over the columns of a
// key, and later its own softmax down the keys. For the values lanes are columns, and e is what is
// broadcast. Keys that no query of a tile sees are skipped; where some do and others do not, e is
// 0, which DET-1.md shows to be equivalent. Summaries are a second set of keys, with a Block of
// their own, which continues the sums of the first.
#include "math/forward/forward-lanes.h"
#include "math/forward/ops.h"
#include "cpu/forward/matmul-tile.h"

namespace quantd::QUANTD_ISA {
namespace {

constexpr int W = kWidth;
// A block of queries, which a job of attention starts at a multiple of.
constexpr size_t kQueries = 64;
// Tiles of scores: vectors of queries by keys. Tiles of values: queries by vectors of columns. Both
// leave enough registers for the operands in every instruction set.
constexpr int kScoreVectors = W == 16 || W == 8 ? 2 : 4;
constexpr int kScoreKeys = W == 16 ? 12 : W == 1 ? 2 : 6;
constexpr int kValueQueries = W == 16 ? 8 : W == 1 ? 2 : 4;
constexpr int kValueVectors = W == 4 ? 4 : 2;
constexpr size_t kGroup = static_cast<size_t>(kScoreVectors) * W;
constexpr size_t kTileColumns = static_cast<size_t>(kValueVectors) * W;
// Columns of keys at a time: a tile of them and a panel stay in the L1 cache.
constexpr size_t kColumns = 128;
// Keys whose values are added at a time, for the same reason.
constexpr size_t kValueKeys = 128;
// A tile of values may end after the block; what it computes there is not stored.
constexpr size_t kScoreStride = kQueries + 16;
constexpr size_t kOutputFloats = kScoreStride * kTileColumns;

struct Range {
  size_t start;
  size_t end;
};

// Key j stands for the positions [j * ratio, (j + 1) * ratio), and is seen from the last of them.
struct KeySet {
  const float* keys;
  const float* values;
  size_t stride;
  size_t window;
  size_t ratio;
};

// A block of queries [first, first + count), a set of keys, and where their numbers lie.
struct Block {
  const AttentionHead& head;
  KeySet set;
  size_t first;
  size_t count;
  float* panels;  // kQueries / kGroup panels (width, kGroup).
  float* scores;  // (keys, kScoreStride), beginning with the first key that the block sees.
  float* tile;    // Columns of some keys (kScoreKeys, kColumns).
  float* values;   // Columns of the values of some keys (kValueKeys, kTileColumns).
  float* outputs;  // The same columns of the chains of the block (kScoreStride, kTileColumns).
  Range keys;
};

// The keys that some of the queries [first, last] sees.
QUANTD_LANE Range KeysOf(const KeySet& set, size_t first, size_t last) {
  const bool cut = set.window != 0 && first >= set.window;
  return {cut ? first - set.window + 1 : 0, set.ratio == 1 ? last + 1 : (last + 1) / set.ratio};
}

QUANTD_LANE size_t Smaller(size_t a, size_t b) { return a < b ? a : b; }

// Lanes without a query of their own repeat the last: they cost the same, and are finite.
QUANTD_LANE void PackQueries(const Block& block) {
  const AttentionHead& head = block.head;
  for (size_t start = 0; start < kQueries; start += W) {
    const float* rows[W];
    for (int l = 0; l < W; ++l) {
      const size_t q = Smaller(start + static_cast<size_t>(l), block.count - 1);
      rows[l] = head.queries + (block.first + q) * head.query_stride;
    }
    float* const panel = block.panels + start / kGroup * kGroup * head.width + start % kGroup;
    size_t c = 0;
    for (; c + W <= head.width; c += W) {
      Float<W> square[W];
      for (int l = 0; l < W; ++l) square[l] = Float<W>::Load(rows[l] + c);
      Transpose(square);
      for (size_t i = 0; i < W; ++i) square[i].Store(panel + (c + i) * kGroup);
    }
    for (; c < head.width; ++c) {
      for (int l = 0; l < W; ++l) panel[c * kGroup + static_cast<size_t>(l)] = rows[l][c];
    }
  }
}

// Keys of a tile, packed together: in place, rows may be a power of two apart, which causes cache
// conflicts. Rows after the last key repeat it; their scores are never read.
QUANTD_LANE void PackKeys(const Block& block, size_t key, size_t column, size_t count) {
  for (int k = 0; k < kScoreKeys; ++k) {
    const size_t row = Smaller(key + static_cast<size_t>(k), block.keys.end - 1);
    const float* const from = block.set.keys + row * block.set.stride + column;
    float* const into = block.tile + k * kColumns;
    ForColumns(count, [=]<int V>(Width<V>, size_t i) { Float<V>::Load(from + i).Store(into + i); });
  }
}

// Continues the chains of kScoreKeys keys and a group of queries by `count` columns.
QUANTD_LANE void ScoreTile(const float* panel, const float* keys, size_t count, bool begins,
                           float* scores) {
  Float<W> sums[kScoreKeys][kScoreVectors];
#pragma GCC unroll 16
  for (int k = 0; k < kScoreKeys; ++k) {
#pragma GCC unroll 4
    for (int v = 0; v < kScoreVectors; ++v) {
      const Float<W> before = Float<W>::Load(scores + k * kScoreStride + v * W);
      sums[k][v] = begins ? Float<W>::Set(0.0f) : before;
    }
  }
  for (size_t c = 0; c < count; ++c) {
    Float<W> queries[kScoreVectors];
#pragma GCC unroll 4
    for (int v = 0; v < kScoreVectors; ++v) {
      queries[v] = Float<W>::Load(panel + c * kGroup + static_cast<size_t>(v) * W);
    }
#pragma GCC unroll 16
    for (int k = 0; k < kScoreKeys; ++k) {
      const Float<W> key = Float<W>::Set(keys[static_cast<size_t>(k) * kColumns + c]);
#pragma GCC unroll 4
      for (int v = 0; v < kScoreVectors; ++v) sums[k][v] = Fma(key, queries[v], sums[k][v]);
    }
  }
#pragma GCC unroll 16
  for (int k = 0; k < kScoreKeys; ++k) {
#pragma GCC unroll 4
    for (int v = 0; v < kScoreVectors; ++v) sums[k][v].Store(scores + k * kScoreStride + v * W);
  }
}

// The columns [column, column + count) of the scores of all queries and kScoreKeys keys.
QUANTD_LANE void ScoreKeys(const Block& block, size_t key, size_t column, size_t count) {
  const AttentionHead& head = block.head;
  PackKeys(block, key, column, count);
  float* const scores = block.scores + (key - block.keys.start) * kScoreStride;
  for (size_t start = 0; start < block.count; start += kGroup) {
    const size_t last = block.first + Smaller(start + kGroup, block.count) - 1;
    const Range seen = KeysOf(block.set, block.first + start, last);
    if (key >= seen.end || key + kScoreKeys <= seen.start) continue;
    ScoreTile(block.panels + start * head.width + column * kGroup, block.tile, count, column == 0,
              scores + start);
  }
}

QUANTD_LANE void ScoreBlock(const Block& block) {
  for (size_t column = 0; column < block.head.width; column += kColumns) {
    const size_t count = Smaller(kColumns, block.head.width - column);
    for (size_t key = block.keys.start; key < block.keys.end; key += kScoreKeys) {
      ScoreKeys(block, key, column, count);
    }
  }
}

// The relative bias of a block, with queries and distances along the lanes.
class Distances {
 public:
  static size_t Floats(size_t keys, size_t width) { return width * (kQueries + Stride(keys)); }

  QUANTD_LANE Distances(const Block& block, float* scratch)
      : block_(block),
        width_(block.head.relative.width),
        stride_(Stride(block.head.positions)),
        queries_(scratch),
        table_(scratch + width_ * kQueries) {
    const RelativeBias& bias = block.head.relative;
    // Lanes reach less than W past the distances that their block sees, on either side.
    const size_t end = block.first + block.count - block.keys.start + 2 * W;
    for (size_t c = 0; c < width_; ++c) {
      for (size_t q = 0; q < kQueries; ++q) {
        const size_t position = block.first + Smaller(q, block.count - 1);
        queries_[c * kQueries + q] = bias.queries[position * bias.stride + c];
      }
      for (size_t at = 0; at < end; ++at) {
        const bool has_row = at >= W && at - W < bias.rows;
        table_[c * stride_ + at] = has_row ? bias.table[(at - W) * width_ + c] : 0.0f;
      }
    }
  }

  QUANTD_LANE bool IsEmpty() const { return width_ == 0; }

  // Of W queries, from `start` in their block.
  QUANTD_LANE Float<W> Bias(size_t start, size_t key) const {
    const float* const row = table_ + (W + block_.first + start - key);
    Float<W> sum = Float<W>::Set(0.0f);
    for (size_t c = 0; c < width_; ++c) {
      const Float<W> query = Float<W>::Load(queries_ + c * kQueries + start);
      sum = Fma(Float<W>::Load(row + c * stride_), query, sum);
    }
    return sum;
  }

 private:
  static size_t Stride(size_t keys) { return keys + 2 * W; }

  const Block& block_;
  const size_t width_;
  const size_t stride_;
  float* const queries_;  // (width, kQueries)
  float* const table_;    // (width, stride); distance n is at W + n.
};

// Which of W queries, the first of which is `query`, see a key.
struct Sight {
  Int<W> newest;  // The last key that each one sees; -1 if none.
  Int<W> oldest;  // The first key that each one sees.
  QUANTD_LANE Sight(size_t first, const KeySet& set) {
    const size_t window = set.window;
    int32_t positions[W];
    int32_t starts[W];
    for (int l = 0; l < W; ++l) {
      const size_t position = first + static_cast<size_t>(l);
      positions[l] = static_cast<int32_t>((position + 1) / set.ratio) - 1;
      starts[l] =
          static_cast<int32_t>(window != 0 && position >= window ? position - window + 1 : 0);
    }
    newest = Int<W>::Load(positions);
    oldest = Int<W>::Load(starts);
  }
  QUANTD_LANE Mask<W> Hides(size_t key) const {
    const Int<W> position = Int<W>::Set(static_cast<int32_t>(key));
    return (position > newest) | (oldest > position);
  }
};

// The scores of W queries, from `start` in their block.
class Scores {
 public:
  QUANTD_LANE Scores(const Block& block, size_t start)
      : block_(block),
        start_(start),
        sight_(block.first + start, block.set),
        keys_(KeysOf(block.set, block.first + start,
                     block.first + Smaller(start + W, block.count) - 1)),
        scores_(block.scores + start) {}

  // Returns the largest of `most` and the visible ones.
  QUANTD_LANE Float<W> Scale(Float<W> most, const Distances& distances) const {
    const float scale = block_.head.scale;
    for (size_t key = keys_.start; key < keys_.end; ++key) {
      Float<W> score = Float<W>::Load(At(key));
      if (scale != 1.0f) {
        score = score * Float<W>::Set(scale);
        score.Store(At(key));
      }
      if (!distances.IsEmpty()) {
        score = score + distances.Bias(start_, key);
        score.Store(At(key));
      }
      most = Select(sight_.Hides(key), most, Max(most, score));
    }
    return most;
  }

  // They become e, and are added to the lanes of §4.
  QUANTD_LANE void Exponentiate(Float<W> most, Float<W>* lanes) const {
    const Float<W> zero = Float<W>::Set(0.0f);
    for (size_t key = block_.keys.start; key < keys_.start; ++key) zero.Store(At(key));
    for (size_t key = keys_.start; key < keys_.end; ++key) {
      const Float<W> e = Select(sight_.Hides(key), zero, Exp(Float<W>::Load(At(key)) - most));
      e.Store(At(key));
      lanes[key % kSumLanes] = lanes[key % kSumLanes] + e;
    }
    for (size_t key = keys_.end; key < block_.keys.end; ++key) zero.Store(At(key));
  }

 private:
  QUANTD_LANE float* At(size_t key) const { return scores_ + (key - first_key_) * kScoreStride; }

  const Block& block_;
  const size_t start_;
  const Sight sight_;
  const Range keys_;
  float* const scores_;
  const size_t first_key_ = block_.keys.start;
};

QUANTD_LANE Float<W> LoadSinks(const Block& block, size_t start) {
  const AttentionHead& head = block.head;
  if (head.sinks == nullptr) return Float<W>::Set(head.sink);
  float sinks[W];
  for (size_t l = 0; l < W; ++l) {
    sinks[l] = head.sinks[(block.first + Smaller(start + l, block.count - 1)) * head.sink_stride];
  }
  return Float<W>::Load(sinks);
}

// Scores of W queries become e; `sums` gets S.
QUANTD_LANE void SoftmaxLanes(const Block* blocks, size_t sets, const Distances& distances,
                              size_t start, float* sums) {
  const Float<W> sink = LoadSinks(*blocks, start);
  Float<W> most = sink;
  for (size_t s = 0; s < sets; ++s) most = Scores(blocks[s], start).Scale(most, distances);
  Float<W> lanes[kSumLanes];
  for (int l = 0; l < kSumLanes; ++l) lanes[l] = Float<W>::Set(0.0f);
  for (size_t s = 0; s < sets; ++s) Scores(blocks[s], start).Exponentiate(most, lanes);
  for (int half = kSumLanes / 2; half > 0; half /= 2) {
    for (int l = 0; l < half; ++l) lanes[l] = lanes[l] + lanes[l + half];
  }
  (lanes[0] + Exp(sink - most)).Store(sums + start);
}

// The columns [column, column + count) of the values of some keys; anything past them is not read.
QUANTD_LANE void PackValues(const Block& block, Range keys, size_t column, size_t count) {
  float* into = block.values;
  for (size_t key = keys.start; key < keys.end; ++key, into += kTileColumns) {
    const float* const from = block.set.values + key * block.set.stride + column;
    ForColumns(count, [=]<int V>(Width<V>, size_t i) { Float<V>::Load(from + i).Store(into + i); });
  }
}

// Continues the chains of kValueQueries queries and kTileColumns columns by `count` keys.
QUANTD_LANE void ValueTile(const float* e, const float* values, size_t count, float* outputs) {
  Float<W> sums[kValueQueries][kValueVectors];
#pragma GCC unroll 16
  for (int q = 0; q < kValueQueries; ++q) {
#pragma GCC unroll 4
    for (int v = 0; v < kValueVectors; ++v) {
      sums[q][v] = Float<W>::Load(outputs + q * kTileColumns + v * W);
    }
  }
  for (size_t key = 0; key < count; ++key) {
    Float<W> columns[kValueVectors];
#pragma GCC unroll 4
    for (int v = 0; v < kValueVectors; ++v) {
      columns[v] = Float<W>::Load(values + key * kTileColumns + static_cast<size_t>(v) * W);
    }
#pragma GCC unroll 16
    for (int q = 0; q < kValueQueries; ++q) {
      const Float<W> weight = Float<W>::Set(e[key * kScoreStride + static_cast<size_t>(q)]);
#pragma GCC unroll 4
      for (int v = 0; v < kValueVectors; ++v) sums[q][v] = Fma(weight, columns[v], sums[q][v]);
    }
  }
#pragma GCC unroll 16
  for (int q = 0; q < kValueQueries; ++q) {
#pragma GCC unroll 4
    for (int v = 0; v < kValueVectors; ++v) sums[q][v].Store(outputs + q * kTileColumns + v * W);
  }
}

// Adds the values of some keys to the outputs of all queries.
QUANTD_LANE void AddKeys(const Block& block, Range packed) {
  for (size_t start = 0; start < block.count; start += kValueQueries) {
    const size_t last = block.first + Smaller(start + kValueQueries, block.count) - 1;
    const Range seen = KeysOf(block.set, block.first + start, last);
    const size_t from = seen.start > packed.start ? seen.start : packed.start;
    const size_t end = Smaller(seen.end, packed.end);
    if (from >= end) continue;
    ValueTile(block.scores + (from - block.keys.start) * kScoreStride + start,
              block.values + (from - packed.start) * kTileColumns, end - from,
              block.outputs + start * kTileColumns);
  }
}

// The columns [column, column + count) of the block's output.
QUANTD_LANE void StoreOutputs(const Block& block, const float* sums, size_t column, size_t count) {
  for (size_t q = 0; q < block.count; ++q) {
    const float* const from = block.outputs + q * kTileColumns;
    float* const into = block.head.into + (block.first + q) * block.head.into_stride + column;
    ForColumns(count, [=]<int V>(Width<V>, size_t i) {
      const Float<V> sum = Float<V>::Load(from + i) + Float<V>::Set(0.0f);
      (sum / Float<V>::Set(sums[q])).Store(into + i);
    });
  }
}

QUANTD_LANE void AddValues(const Block* blocks, size_t sets, const float* sums) {
  const AttentionHead& head = blocks->head;
  for (size_t column = 0; column < head.width; column += kTileColumns) {
    const size_t count = Smaller(kTileColumns, head.width - column);
    for (size_t i = 0; i < kOutputFloats; ++i) blocks->outputs[i] = 0.0f;
    for (size_t s = 0; s < sets; ++s) {
      const Block block = blocks[s];
      for (size_t key = block.keys.start; key < block.keys.end; key += kValueKeys) {
        const Range packed = {key, Smaller(key + kValueKeys, block.keys.end)};
        PackValues(block, packed, column, count);
        AddKeys(block, packed);
      }
    }
    StoreOutputs(*blocks, sums, column, count);
  }
}

constexpr size_t kValueFloats = kValueKeys * kTileColumns;
constexpr size_t kTileFloats = kScoreKeys * kColumns;
size_t PanelFloats(size_t width) { return kQueries * width; }
size_t ScoreFloats(size_t keys) { return (keys + kScoreKeys) * kScoreStride; }

}  // namespace

size_t AttentionScratch(size_t keys, size_t width, size_t relative_width) {
  // Each set of keys may end in a part of a tile.
  return PanelFloats(width) + kTileFloats + kValueFloats + kOutputFloats + ScoreFloats(keys) +
         ScoreFloats(0) + Distances::Floats(keys, relative_width);
}

void Attention(const AttentionHead& head, size_t first, size_t count, float* scratch) {
  float* const tile = scratch + PanelFloats(head.width);
  float* const values = tile + kTileFloats;
  float* const outputs = values + kValueFloats;
  float* const relative = outputs + kOutputFloats;
  float* const scores = relative + Distances::Floats(head.positions, head.relative.width);
  const KeySet own = {head.keys, head.values, head.key_stride, head.window, 1};
  const KeySet summaries = {head.summaries, head.summaries, head.ratio * head.key_stride, 0,
                            head.ratio};
  const size_t sets = head.summaries == nullptr ? 1 : 2;
  for (size_t done = 0; done < count; done += kQueries) {
    const size_t start = first + done;
    const size_t queries = Smaller(kQueries, count - done);
    const auto block_of = [&](const KeySet& set, float* at) {
      const Range keys = KeysOf(set, start, start + queries - 1);
      return Block{head, set, start, queries, scratch, at, tile, values, outputs, keys};
    };
    const Block blocks[] = {block_of(own, scores),
                            block_of(summaries, scores + ScoreFloats(head.positions))};
    PackQueries(*blocks);
    alignas(64) float sums[kQueries];
    // A copy, which stores of numbers cannot alias.
    for (size_t s = 0; s < sets; ++s) ScoreBlock(Block(blocks[s]));
    const Distances distances(*blocks, relative);
    for (size_t lanes = 0; lanes < queries; lanes += W) {
      SoftmaxLanes(blocks, sets, distances, lanes, sums);
    }
    AddValues(blocks, sets, sums);
  }
}

}  // namespace quantd::QUANTD_ISA
