// The inner loop of the integer matmul in vector registers, DET-1.md §18.
#ifndef QUANTD_FORWARD_INTEGER_TILE_H_
#define QUANTD_FORWARD_INTEGER_TILE_H_

#include "forward/integer/integer-blocks.h"

namespace quantd {
namespace {

template <int T, typename Precision>
__attribute__((noinline)) void RunTile(const PackedToken<Precision>* tokens,
                                       const PackedRows<Precision>& panel, size_t length,
                                       float* sums) {
  using Step = typename Precision::Step;
  const size_t words = length / Precision::kWordColumns;
  const size_t run_words = Step::kIsNarrow ? RoundedBlock<Precision>::kRunWords : words;
  Words totals[T][kTileVectors];
  for (size_t word = 0, run = 0;; ++run) {
    typename Step::Sum partial[T][kTileVectors];
    ForTile<T>([&](int t, int v) {
      partial[t][v] = Step::Start(Words::Set(tokens[t].header[1 + run]));
    });
    const size_t end = word + run_words;
    do {
#pragma GCC unroll 4
      for (size_t k = word; k < word + 4; ++k) {
        Words weights[kTileVectors];
        ForTile<1>([&](int, int v) { weights[v] = panel.words[k][v]; });
        ForTile<T>([&](int t, int v) {
          partial[t][v] = Step::Add(partial[t][v], weights[v], Words::Set(tokens[t].words[k]));
        });
      }
      word += 4;
    } while (word < end);
    const auto total = [&](int t, int v) {
      const Words own = Step::Finish(partial[t][v]);
      return Step::kIsNarrow && run > 0 ? totals[t][v] + own : own;
    };
    if (Step::kIsNarrow && word < words) {
      ForTile<T>([&](int t, int v) { totals[t][v] = total(t, v); });
      // They stay in memory: the registers are for the partial sums.
      __asm__ volatile("" : "+m"(totals));
      continue;
    }
    ForTile<T>([&](int t, int v) {
      AddScaled(total(t, v), tokens[t].header[0], panel.scales[v],
                sums + t * kIntegerRows + v * kWidth);
    });
    return;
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
