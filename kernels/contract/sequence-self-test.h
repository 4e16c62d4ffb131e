// The self-tests of operations that go along the positions of a chunk, and the samples that they
// share with the others. Part of forward-self-test.cpp, split out for length.
#ifndef QUANTD_CONTRACT_SEQUENCE_SELF_TEST_H_
#define QUANTD_CONTRACT_SEQUENCE_SELF_TEST_H_

#include <algorithm>
#include <vector>

#include "contract/output-hash.h"
#include "contract/forward-samples.h"
#include "math/forward/forward.h"

namespace quantd {
namespace {

using Floats = std::vector<float>;

// Whole vectors of every width, and what is left over.
constexpr size_t kCounts[] = {1, 7, 16, 37, 70};

constexpr Spread kAroundOne = {120, 14};
constexpr Spread kSubnormal = {0, 3};
// So near each other that the order of a sum shows.
constexpr Spread kEven = {126, 2};
// The squares of these reach below the last bit of a fixed point.
constexpr Spread kSmall = {90, 20};
// Squares of these are infinite.
constexpr Spread kHuge = {200, 40};
// Products of these are close to subnormal.
constexpr Spread kTiny = {62, 20};
// Of queries and keys: scores of about the same size, of which many count; or one counts alone.
constexpr Spread kBlunt = {122, 6};
constexpr Spread kSharp = {126, 6};

void HashConvolve(const ForwardKernels& kernels, ForwardSamples& samples, OutputHash& digest) {
  constexpr size_t kPositions = 6;
  for (const size_t taps : {1, 4, 8}) {
    for (const size_t columns : kCounts) {
      Floats rows = samples.Numbers(kPositions * (columns + 2), kUsual);
      const Floats weights = samples.Numbers(columns * taps, kUsual);
      kernels.convolve({weights.data(), taps, kPositions, columns, rows.data(), columns + 2});
      digest.Add(rows);
    }
  }
}

void HashDelta(const ForwardKernels& kernels, ForwardSamples& samples, OutputHash& digest) {
  for (const float rate : {-0.03125f, -1.5f}) {
    // The widest has whole tiles, a vector and single columns in every instruction set.
    for (const size_t width : {1, 7, 37, 85}) {
      const size_t positions = width < 8 ? 100 : 4;
      const Floats queries = samples.Numbers(positions * (width + 1), kBlunt);
      const Floats keys = samples.Numbers(positions * (width + 1), {120, 6});
      Floats values = samples.Numbers(positions * (width + 3), kUsual);
      const Floats gates = samples.Numbers(positions * 2, kAroundOne);
      kernels.delta({queries.data(), keys.data(), width + 1, values.data(), width + 3, gates.data(),
                     gates.data() + 1, 2, positions, width, rate});
      digest.Add(values);
    }
  }
}

void HashLinearConvolve(const ForwardKernels& kernels, ForwardSamples& samples, OutputHash& digest) {
  constexpr size_t kPositions = 9;
  for (const size_t taps : {1, 3, 7}) {
    for (const size_t columns : kCounts) {
      Floats rows = samples.Numbers(kPositions * (columns + 2), kUsual);
      const Floats weights = samples.Numbers(columns * taps, kUsual);
      const Floats own = samples.Numbers(kPositions * (taps + 1), kUsual);
      for (const float* token_taps : {static_cast<const float*>(nullptr), own.data()}) {
        kernels.convolve({weights.data(), taps, kPositions, columns, rows.data(), columns + 2, true,
                          token_taps, taps + 1});
        digest.Add(rows);
      }
    }
  }
}

void HashChannelDelta(const ForwardKernels& kernels, ForwardSamples& samples, OutputHash& digest) {
  for (const size_t width : {1, 7, 37, 85}) {
    const size_t positions = width < 8 ? 30 : 4;
    const Floats queries = samples.Numbers(positions * (width + 1), kBlunt);
    const Floats keys = samples.Numbers(positions * (width + 1), {120, 6});
    Floats values = samples.Numbers(positions * (width + 3), kUsual);
    const Floats decays = samples.Numbers(positions * (width + 3), kUsual);
    const Floats strengths = samples.Numbers(positions, kAroundOne);
    kernels.delta({queries.data(), keys.data(), width + 1, values.data(), width + 3, decays.data(),
                   strengths.data(), 1, positions, width, -1.5f, -5.0f});
    digest.Add(values);
  }
}

void HashScan(const ForwardKernels& kernels, ForwardSamples& samples, OutputHash& digest) {
  constexpr size_t kPositions = 9;
  for (const size_t width : {1, 19}) {
    for (const size_t columns : {1, 7, 37, 85}) {
      const Floats queries = samples.Numbers(kPositions * (width + 1), kBlunt);
      const Floats keys = samples.Numbers(kPositions * (width + 1), kBlunt);
      Floats values = samples.Numbers(kPositions * (columns + 3), kUsual);
      const Floats steps = samples.Numbers(kPositions, kAroundOne);
      kernels.scan({queries.data(), keys.data(), width + 1, values.data(), columns + 3,
                    steps.data(), 1, kPositions, width, columns, -0.375f, 0.75f});
      digest.Add(values);
    }
  }
}

// With a sink for each position, and a table that is shorter than the chunk.
void HashRelativeAttention(const ForwardKernels& kernels, ForwardSamples& samples, OutputHash& digest) {
  constexpr size_t kHead = 6;
  constexpr size_t kRelative = 5;
  constexpr size_t kRows = 23;
  constexpr size_t kQueries = 64;
  for (const size_t positions : {1, 19, 83}) {
    for (const size_t window : {0, 11}) {
      Floats queries = samples.Numbers(positions * kHead, kBlunt);
      const Floats keys = samples.Numbers(positions * kHead, kBlunt);
      const Floats values = samples.Numbers(positions * kHead, kUsual);
      const Floats sinks = samples.Numbers(positions, kUsual);
      const Floats relative = samples.Numbers(positions * (kRelative + 1), kBlunt);
      const Floats table = samples.Numbers(kRows * kRelative, kBlunt);
      Floats scratch(kernels.attention_scratch(positions, kHead, kRelative));
      AttentionHead head = {queries.data(), kHead,     keys.data(), values.data(), kHead, queries.data(),
                            kHead,          positions, kHead,       window,        0.5f};
      head.sinks = sinks.data();
      head.sink_stride = 1;
      head.relative = {kRelative, relative.data(), kRelative + 1, table.data(), kRows};
      for (size_t first = 0; first < positions; first += kQueries) {
        kernels.attention(head, first, std::min(kQueries, positions - first), scratch.data());
      }
      digest.Add(queries);
    }
  }
}

}  // namespace
}  // namespace quantd

#endif
