// The inner loop of the integer matmul on AMX tiles, DET-1.md §18. One instruction multiplies 16
// tokens by 16 rows over 64 columns of bytes.
//
// A 16-bit number is 256 times a signed byte plus an unsigned one, so it takes four products.
#ifndef QUANTD_CPU_FORWARD_INTEGER_TILE_AMX_H_
#define QUANTD_CPU_FORWARD_INTEGER_TILE_AMX_H_

#include "cpu/forward/integer-blocks.h"

namespace quantd {
namespace {

// GCC does not declare that tile instructions access memory.
QUANTD_LANE void Barrier() { __asm__ volatile("" ::: "memory"); }

// The sums of the tiles 0 to 3.
using TileSums = Words[4][kSide];

QUANTD_LANE void ZeroSums() {
  _tile_zero(0);
  _tile_zero(1);
  _tile_zero(2);
  _tile_zero(3);
}

QUANTD_LANE void StoreSums(TileSums& into) {
  _tile_stored(0, into[0], kLineBytes);
  _tile_stored(1, into[1], kLineBytes);
  _tile_stored(2, into[2], kLineBytes);
  _tile_stored(3, into[3], kLineBytes);
  Barrier();
}

// Tiles outrun the L3 cache, so tokens are prefetched in small parts, while the unit is busy.
QUANTD_LANE void PrefetchSome(Prefetch& next, size_t lines) {
  for (; lines > 0 && next.lines > 0; --lines, --next.lines, next.at += kLine) {
    _mm_prefetch(reinterpret_cast<const char*>(next.at), _MM_HINT_T1);
  }
}

// Two tiles of tokens times two tiles of rows at a time.
QUANTD_LANE void RunTile(const PackedToken<I8>* tokens, size_t count, const PackedRows<I8>& panel,
                         size_t length, float* sums, Prefetch next) {
  for (size_t v = 0; v < kTileVectors; v += 2) {
    ZeroSums();
    for (size_t k = 0; k < length / I8::kWordColumns; k += kSide) {
      _tile_loadd(4, &tokens[0].words[k], sizeof tokens[0]);
      _tile_loadd(6, &panel.words[k][v], sizeof panel.words[0]);
      _tile_dpbssd(0, 4, 6);
      _tile_loadd(7, &panel.words[k][v + 1], sizeof panel.words[0]);
      _tile_dpbssd(2, 4, 7);
      _tile_loadd(5, &tokens[kSide].words[k], sizeof tokens[0]);
      _tile_dpbssd(1, 5, 6);
      _tile_dpbssd(3, 5, 7);
      PrefetchSome(next, 6);
    }
    TileSums totals;
    StoreSums(totals);
    const Floats scales[] = {panel.scales[v], panel.scales[v + 1]};
    for (size_t t = 0; t < count; ++t) {
      const int32_t scale = tokens[t].header[0];
      float* const into = sums + t * kIntegerRows + v * kSide;
      AddScaled(totals[t / kSide][t % kSide], scale, scales[0], into);
      AddScaled(totals[2 + t / kSide][t % kSide], scale, scales[1], into + kSide);
      PrefetchSome(next, t % 2);
    }
  }
}

// The two bytes of one tile of tokens times those of one tile of rows at a time.
template <typename Precision>
QUANTD_LANE void RunTile(const PackedToken<Precision>* tokens, size_t count,
                         const PackedRows<Precision>& panel, size_t length, float* sums,
                         Prefetch next) {
  for (size_t v = 0; v < kTileVectors; ++v) {
    for (size_t first = 0; first < count; first += kSide) {
      ZeroSums();
      for (size_t k = 0; k < length / Precision::kWordColumns; k += 2 * kSide) {
        _tile_loadd(4, &tokens[first].words[k], sizeof tokens[0]);
        _tile_loadd(6, &panel.words[k][v], sizeof panel.words[0]);
        _tile_dpbuud(0, 4, 6);
        _tile_loadd(7, &panel.words[k + kSide][v], sizeof panel.words[0]);
        _tile_dpbusd(1, 4, 7);
        _tile_loadd(5, &tokens[first].words[k + kSide], sizeof tokens[0]);
        _tile_dpbsud(2, 5, 6);
        _tile_dpbssd(3, 5, 7);
        PrefetchSome(next, 5);
      }
      TileSums parts;
      StoreSums(parts);
      const Floats scales = panel.scales[v];
      for (size_t t = 0; t < kSide && first + t < count; ++t) {
        const Words total =
            parts[0][t] + ShiftLeft<8>(parts[1][t] + parts[2][t]) + ShiftLeft<16>(parts[3][t]);
        AddScaled(total, tokens[first + t].header[0], scales,
                  sums + (first + t) * kIntegerRows + v * kSide);
      }
    }
  }
}

// Adds one block of `count` tokens times a panel of rows to `sums`, which has rows of kIntegerRows.
template <typename Precision>
__attribute__((noinline)) void AddTile(const PackedToken<Precision>* tokens, size_t count,
                                       const PackedRows<Precision>& panel, size_t length,
                                       float* sums, Prefetch next) {
  // A tile reads all its tokens, and the last panel is not padded. The extra sums are discarded.
  PackedToken<Precision> padded[kTileTokens];
  if (count < kTileTokens) {
    memcpy(padded, tokens, count * sizeof *tokens);
    tokens = padded;
  }
  Barrier();
  RunTile(tokens, count, panel, length, sums, next);
}

}  // namespace
}  // namespace quantd

#endif
