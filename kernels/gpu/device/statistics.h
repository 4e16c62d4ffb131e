// The kernels for a layer's sums, for the Gram matrices of its heads, and for its logits.
#ifndef QUANTD_GPU_DEVICE_STATISTICS_H_
#define QUANTD_GPU_DEVICE_STATISTICS_H_

#include "gpu/device/launch.h"
#include "math/forward/head-samples.h"
#include "math/forward/logits.h"

namespace quantd::gpu {

// The rows that one chunk adds to one matrix of a statistic.
struct ChunkRows {
  uint32_t matrix;
  uint32_t first;
  uint32_t count;
  uint32_t column;  // Where its numbers start in a row.
};

// An item is a column of a matrix.
struct SumColumns {
  QUANTD_KERNEL_OF("statistics", SumEachColumn, kLongItems);
  const float* from;
  const uint32_t* order;  // The row of `from` for each row, or null.
  const ChunkRows* parts;
  const uint32_t* first_parts;  // By matrix, and one more.
  uint8_t* squares;
  uint8_t* signed_sums;  // Or null.
  uint32_t* is_bad;
  uint32_t columns;
  uint32_t stride;
};

// An item is a token.
struct WeighTokens {
  QUANTD_KERNEL_OF("statistics", WeighEachToken, kLongItems);
  const float* hidden;  // Or null.
  // Or null: the squared norm of each chunk's first token, then those of its others.
  const float* first_squares;
  float* factors;
  uint32_t width;
  uint32_t chunks;
  uint32_t positions;
};

// An item is a place in the routing.
struct WeighExpertRows {
  QUANTD_KERNEL_OF("statistics", WeighEachExpertRow, kLongItems);
  const float* hidden;
  const float* results;
  const float* routing;
  const uint32_t* row_of;
  float* factors;
  uint32_t width;
  uint32_t streams;
  uint32_t used;
};

// The queries and keys of some chunks. A place counts through chunks, heads and every eighth query.
struct HeadSamples {
  const float* queries;
  const float* keys;
  float* scores;   // (places, positions)
  Draw* draws;     // (places, kDrawsPerQuery)
  float* samples;  // (2, draws, width): differences of keys, then queries.
  float* spare;    // The same size.
  float* triangles[2];  // Of the queries' heads and of the keys'.
  HeadRotation rotation;
  uint32_t chunks;
  uint32_t positions;
  uint32_t heads;
  uint32_t key_heads;
  uint32_t window;
  float scale;

  constexpr uint32_t QueriesOfHead() const { return positions / kQueryStride; }
  constexpr uint32_t Places() const { return chunks * heads * QueriesOfHead(); }
};

// An item is a key of a place, a place, a sample, and an entry of the square of any head.
inline constexpr Kernel kScoreDrawnKeys = {"statistics", "ScoreDrawnKeys", Layout::kItems};
inline constexpr Kernel kDrawKeys = {"statistics", "DrawEachQuery", Layout::kLongItems};
inline constexpr Kernel kMakeSamples = {"statistics", "MakeSamples", Layout::kLongItems};
inline constexpr Kernel kAddSamples = {"statistics", "AddSamples", Layout::kItems};

// The rows [first, first + count) of the vocabulary, for every token. An item is a token.
struct LogitRange {
  const float* targets;
  const uint32_t* places;  // Of the tokens in the micro-batch, or null.
  float* into;
  uint32_t first;
  uint32_t count;
  uint32_t stride;
};

struct FoldLosses {
  QUANTD_KERNEL_OF("statistics", FoldEachLoss, kLongItems);
  LogitRange range;
  float* logits;
  float softcap;
};

struct FoldComparisons {
  QUANTD_KERNEL_OF("statistics", FoldEachComparison, kLongItems);
  LogitRange range;
  float* logits[2];  // Of the source and of the file.
  float softcaps[2];
  Comparison* so_far;
};

}  // namespace quantd::gpu

#endif
