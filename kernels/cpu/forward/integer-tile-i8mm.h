// The inner loop of the I8 matmul with Arm's smmla, which multiplies two tokens by two rows over
// eight columns. I16 takes the loop of integer-tile.h.
#ifndef QUANTD_CPU_FORWARD_INTEGER_TILE_I8MM_H_
#define QUANTD_CPU_FORWARD_INTEGER_TILE_I8MM_H_

#include "cpu/forward/integer-tile.h"

namespace quantd {
namespace {

// Missing tokens repeat the last one, and their sums are discarded.
__attribute__((noinline)) void AddTile(const PackedToken<I8>* tokens, size_t count,
                                       const PackedRows<I8>& panel, size_t length, float* sums,
                                       Prefetch next) {
  Fetch(next.at, next.lines);
  constexpr int kPairs = kTileTokens / 2;
  const int32_t* words[kTileTokens];
  for (size_t t = 0; t < kTileTokens; ++t) words[t] = tokens[t < count ? t : count - 1].words;
  // These hold the first and the last two rows of each vector.
  int32x4_t first[kPairs][kTileVectors] = {};
  int32x4_t last[kPairs][kTileVectors] = {};
  for (size_t k = 0; k < length / I8::kWordColumns; k += 2) {
    ForTile<kPairs>([&](int p, int v) {
      const int8x16_t x = vreinterpretq_s8_s32(
          vcombine_s32(vld1_s32(words[2 * p] + k), vld1_s32(words[2 * p + 1] + k)));
      const int32x4x2_t rows = vzipq_s32(panel.words[k][v].v, panel.words[k + 1][v].v);
      first[p][v] = vmmlaq_s32(first[p][v], x, vreinterpretq_s8_s32(rows.val[0]));
      last[p][v] = vmmlaq_s32(last[p][v], x, vreinterpretq_s8_s32(rows.val[1]));
    });
  }
  ForTile<kTileTokens>([&](int t, int v) {
    if (static_cast<size_t>(t) >= count) return;
    const auto own = [t](int32x4_t both) { return t % 2 ? vget_high_s32(both) : vget_low_s32(both); };
    const Words total = {vcombine_s32(own(first[t / 2][v]), own(last[t / 2][v]))};
    AddScaled(total, tokens[t].header[0], panel.scales[v], sums + t * kIntegerRows + v * kWidth);
  });
}

}  // namespace
}  // namespace quantd

#endif
