#include "gpu/device/floats.h"

#include "gpu/device/kernel.h"

QUANTD_BEGIN_MATH
#include "math/forward/forward.h"
QUANTD_END_MATH

namespace quantd::gpu {
namespace {

constexpr uint32_t kDepth = 16;
// A thread has a square of outputs with this side.
constexpr uint32_t kSide = 4;
constexpr uint32_t kSquares = kFloatTile / kSide;

struct Panels {
  // The padding keeps the threads that store a row on different banks.
  alignas(16) float left[kDepth][kFloatTile + kSide];
  alignas(16) float right[kDepth][kFloatTile + kSide];
};

// The rows or columns of a tile that exist.
struct Extent {
  uint32_t first;
  uint32_t count;

  Extent(uint32_t tile, uint32_t all) : first(tile * kFloatTile), count(Least(kFloatTile, all - first)) {}
};

// Gives store(m, n, a) the chain a = fma(right(n, k), left(m, k), a) over k in [begin, end). In memory,
// neighbours of `left` differ in k, and those of `right` too unless it is transposed.
template <bool kIsTransposed, typename Left, typename Right, typename Store>
void MultiplyTile(Extent rows, Extent columns, uint32_t begin, uint32_t end, const Left& left,
                  const Right& right, const Store& store) {
  Panels& panels = Shared<Panels>();
  struct Square {
    Number of[kSide][kSide];
  };
  PerThread<Square> sums;
  ForThreads([&](int thread) { sums[thread] = {}; });
  for (uint32_t first = begin; first < end; first += kDepth) {
    ForThreads([&](int thread) {
#pragma GCC unroll 4
      for (uint32_t at = thread; at < kDepth * kFloatTile; at += kGroupThreads) {
        const uint32_t m = at / kDepth;
        uint32_t k = at % kDepth;
        // The padding adds −0 · +0, which changes no number.
        panels.left[k][m] = m < rows.count && first + k < end ? left(rows.first + m, first + k) : -0.0f;
        const uint32_t n = kIsTransposed ? at % kFloatTile : m;
        if (kIsTransposed) k = at / kFloatTile;
        panels.right[k][n] =
            n < columns.count && first + k < end ? right(columns.first + n, first + k) : 0.0f;
      }
    });
    ForThreads([&](int thread) {
      const uint32_t m = thread / kSquares * kSide;
      const uint32_t n = thread % kSquares * kSide;
      if (m >= rows.count || n >= columns.count) return;
      Square own = sums[thread];
#pragma GCC unroll 16
      for (uint32_t k = 0; k < kDepth; ++k) {
#pragma GCC unroll 16
        for (uint32_t i = 0; i < kSide * kSide; ++i) {
          Number& sum = own.of[i / kSide][i % kSide];
          sum = Fma(Number{panels.right[k][n + i % kSide]}, Number{panels.left[k][m + i / kSide]}, sum);
        }
      }
      sums[thread] = own;
    });
  }
  ForThreads([&](int thread) {
#pragma GCC unroll 16
    for (uint32_t i = 0; i < kSide * kSide; ++i) {
      const uint32_t m = thread / kSquares * kSide + i / kSide;
      const uint32_t n = thread % kSquares * kSide + i % kSide;
      if (m >= rows.count || n >= columns.count) continue;
      store(rows.first + m, columns.first + n, sums[thread].of[i / kSide][i % kSide].v);
    }
  });
}

// One head of one chunk.
struct Head {
  const AttentionHeads& of;
  uint32_t index;  // Among those of the launch.

  uint32_t InChunk() const { return (of.first + index) % of.heads; }
  size_t Token(uint32_t position) const {
    return size_t{(of.first + index) / of.heads} * of.positions + position;
  }
  size_t QueryAt(uint32_t position) const { return (Token(position) * of.heads + InChunk()) * of.width; }
  size_t KeyAt(uint32_t position) const {
    return (Token(position) * of.key_heads + InChunk() / (of.heads / of.key_heads)) * of.width;
  }
  float* Scores(uint32_t query) const {
    return of.scores + (size_t{index} * of.positions + query) * of.positions;
  }
  uint32_t FirstKey(uint32_t query) const {
    return static_cast<uint32_t>(FirstVisibleKey(query, of.window));
  }
};

}  // namespace

QUANTD_GROUP_KERNEL(MultiplyFloats, FloatProduct) {
  const uint32_t across = CountFloatTiles(a.row_count);
  MultiplyTile<false>(
      {item / across, a.token_count}, {item % across, a.row_count}, 0, a.columns,
      [&](uint32_t token, uint32_t k) {
        return a.tokens[size_t{a.order == nullptr ? token : a.order[token]} * a.token_stride + k];
      },
      [&](uint32_t row, uint32_t k) { return a.weights[size_t{row} * a.columns + k]; },
      [&](uint32_t token, uint32_t row, float sum) { a.into[size_t{token} * a.into_stride + row] = sum; });
}

QUANTD_GROUP_KERNEL(ScoreKeys, AttentionHeads) {
  const uint32_t tiles = CountFloatTiles(a.positions);
  const Head head = {a, item / tiles / tiles};
  const Extent queries(item / tiles % tiles, a.positions);
  const Extent keys(item % tiles, a.positions);
  if (keys.first > queries.first || keys.first + keys.count <= head.FirstKey(queries.first)) return;
  MultiplyTile<false>(
      queries, keys, 0, a.width,
      [&](uint32_t query, uint32_t c) { return a.queries[head.QueryAt(query) + c]; },
      [&](uint32_t key, uint32_t c) { return a.keys[head.KeyAt(key) + c]; },
      [&](uint32_t query, uint32_t key, float sum) { head.Scores(query)[key] = sum * a.scale; });
}

QUANTD_GROUP_KERNEL(WeighKeys, AttentionHeads) {
  // The visible keys of a query whose positions belong to a lane.
  const auto for_keys = [&](uint32_t row, uint32_t lane, const auto& visit) {
    const Head head = {a, row / a.positions};
    const uint32_t query = row % a.positions;
    const uint32_t first = head.FirstKey(query);
    float* const scores = head.Scores(query);
    for (uint32_t key = first + (lane - first) % kSumLanes; key <= query; key += kSumLanes) {
      visit(scores[key]);
    }
  };
  const auto sink_of = [&](uint32_t row) {
    return a.sinks == nullptr ? -__builtin_inff() : a.sinks[Head{a, row / a.positions}.InChunk()];
  };
  const auto larger = [](float left, float right) { return left > right ? left : right; };
  const auto thread_of = [](uint32_t row, int lane) { return row % kGroupRows * kSumLanes + lane; };
  const uint32_t rows = a.count * a.positions;
  PerThread<float> largest;
  const auto largest_of_lane = [&](uint32_t row, int lane) {
    float most = sink_of(row);
    for_keys(row, lane, [&](float score) { most = larger(most, score); });
    return most;
  };
  JoinRows(item, rows, largest_of_lane, larger,
           [&](uint32_t row, int lane, float most) { largest[thread_of(row, lane)] = most; });
  const auto sum_of_lane = [&](uint32_t row, int lane) {
    float sum = 0.0f;
    for_keys(row, lane, [&](float& score) {
      score = Exp(Number{score - largest[thread_of(row, lane)]}).v;
      sum = sum + score;
    });
    return sum;
  };
  JoinRows(item, rows, sum_of_lane, kSum, [&](uint32_t row, int lane, float sum) {
    if (lane == 0) a.totals[row] = sum + Exp(Number{sink_of(row) - largest[thread_of(row, 0)]}).v;
  });
}

QUANTD_GROUP_KERNEL(SumValues, AttentionHeads) {
  const uint32_t tiles = CountFloatTiles(a.positions);
  const uint32_t across = CountFloatTiles(a.width);
  const Head head = {a, item / across / tiles};
  const Extent queries(item / across % tiles, a.positions);
  MultiplyTile<true>(
      queries, {item % across, a.width}, head.FirstKey(queries.first), queries.first + queries.count,
      [&](uint32_t query, uint32_t key) {
        return key <= query && key >= head.FirstKey(query) ? head.Scores(query)[key] : 0.0f;
      },
      [&](uint32_t c, uint32_t key) { return a.values[head.KeyAt(key) + c]; },
      [&](uint32_t query, uint32_t c, float sum) {
        a.into[head.QueryAt(query) + c] = (sum + 0.0f) / a.totals[head.index * a.positions + query];
      });
}

}  // namespace quantd::gpu
