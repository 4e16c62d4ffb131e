// The inner loop of the integer matmul in vector registers, DET-1.md §18.
#ifndef QUANTD_CPU_FORWARD_INTEGER_TILE_H_
#define QUANTD_CPU_FORWARD_INTEGER_TILE_H_

#include "cpu/forward/integer-blocks.h"

namespace quantd {
namespace {

// Adds 64 columns. The trip count is a constant: with any other, GCC keeps some sums in memory.
template <int T, typename Precision, typename Step = typename Precision::Step>
QUANTD_LANE void AddRun(const PackedToken<Precision>* tokens, const PackedRows<Precision>& panel,
                        size_t run, typename Step::Sum (&sums)[T][kTileVectors]) {
  constexpr size_t kWords = RoundedBlock<Precision>::kRunWords;
  const auto* const rows = panel.words + run * kWords;
#pragma GCC unroll 4
  for (size_t k = 0; k < kWords; ++k) {
    Words weights[kTileVectors];
    ForTile<1>([&](int, int v) { weights[v] = rows[k][v]; });
    Words token = {};
    ForTile<T>([&](int t, int v) {
      // Clang would load it again after the inline assembly of each step.
      if (v == 0) token = Words::Set((tokens[t].words + run * kWords)[k]);
      sums[t][v] = Step::Add(sums[t][v], weights[v], token);
    });
  }
}

// Adds four words, which are the lanes of each token's vector.
template <typename Step, int kLane = 0, int T>
QUANTD_LANE void AddLanes(const Words (&tokens)[T], const Words (*rows)[kTileVectors],
                          Words (&sums)[T][kTileVectors]) {
  ForTile<T>([&](int t, int v) {
    sums[t][v] = Step::template Add<kLane>(sums[t][v], rows[kLane][v], tokens[t]);
  });
  if constexpr (kLane + 1 < kWidth) AddLanes<Step, kLane + 1>(tokens, rows, sums);
}

// AddRun for steps that multiply by lane.
template <int T, typename Precision, typename Step = typename Precision::Step>
QUANTD_LANE void AddRunByLane(const PackedToken<Precision>* tokens, const PackedRows<Precision>& panel,
                              size_t run, Words (&sums)[T][kTileVectors]) {
  constexpr size_t kWords = RoundedBlock<Precision>::kRunWords;
#pragma GCC unroll 1
  for (size_t k = 0; k < kWords; k += kWidth) {
    Words words[T];
#pragma GCC unroll 6
    for (int t = 0; t < T; ++t) words[t] = Words::Load(tokens[t].words + run * kWords + k);
    AddLanes<Step>(words, panel.words + run * kWords + k, sums);
  }
}

template <int T, typename Precision>
__attribute__((noinline)) void RunTile(const PackedToken<Precision>* tokens,
                                       const PackedRows<Precision>& panel, size_t length,
                                       float* sums) {
  using Step = typename Precision::Step;
  typename Step::Sum partial[T][kTileVectors];
  Words totals[T][kTileVectors];
  for (size_t run = 0;; ++run) {
    if (Step::kIsNarrow || run == 0) {
      ForTile<T>([&](int t, int v) {
        partial[t][v] = Step::Start(Words::Set(tokens[t].header[1 + run]));
      });
    }
    if constexpr (Step::kIsByLane) {
      AddRunByLane(tokens, panel, run, partial);
    } else {
      AddRun(tokens, panel, run, partial);
    }
    if ((run + 1) * kRunColumns == length) break;
    if constexpr (Step::kIsNarrow) {
      if (run == 0) {
        ForTile<T>([&](int t, int v) { totals[t][v] = Step::Finish(partial[t][v]); });
      } else {
        ForTile<T>([&](int t, int v) { totals[t][v] = totals[t][v] + Step::Finish(partial[t][v]); });
      }
      // They stay in memory: the registers are for the partial sums.
      __asm__ volatile("" : "+m"(totals));
    }
  }
  const auto store = [&](auto total) {
    ForTile<T>([&](int t, int v) {
      AddScaled(total(t, v), tokens[t].header[0], panel.scales[v],
                sums + t * kIntegerRows + v * kWidth);
    });
  };
  if (Step::kIsNarrow && length > kRunColumns) {
    store([&](int t, int v) { return totals[t][v] + Step::Finish(partial[t][v]); });
  } else {
    store([&](int t, int v) { return Step::Finish(partial[t][v]); });
  }
}

// Adds one block of `count` tokens times a panel of rows to `sums`, which has rows of kIntegerRows.
template <typename Precision>
QUANTD_LANE void AddTile(const PackedToken<Precision>* tokens, size_t count,
                         const PackedRows<Precision>& panel, size_t length, float* sums,
                         Prefetch next) {
  static constexpr decltype(&RunTile<1, Precision>) kTiles[kTileTokens] = {
      RunTile<1>, RunTile<2>, RunTile<3>, RunTile<4>, RunTile<5>, RunTile<6>};
  Fetch(next.at, next.lines);
  kTiles[count - 1](tokens, panel, length, sums);
}

}  // namespace
}  // namespace quantd

#endif
