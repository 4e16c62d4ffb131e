// The matmul micro-kernel, and the SIMD helpers that it needs beyond lanes.h.
//
//   weights [row][k] × tokens [k][lanes] ──▶ R × V vectors of chains ──▶ rows
//
// A tile keeps R rows × V vectors of tokens in registers while k ascends. A chain that is split in k
// resumes from its partial value, so a split changes no bit. A word is one binary32 number.
#ifndef QUANTD_CPU_FORWARD_MATMUL_TILE_H_
#define QUANTD_CPU_FORWARD_MATMUL_TILE_H_

#include <stddef.h>
#include <string.h>

#include <array>
#include <utility>

#include "math/forward/forward-lanes.h"

namespace quantd {
namespace {

// How many rows and vectors make a tile, so that all chains stay in registers, and enough of them
// run side by side to hide the latency of a step. `kGroup` rows by one vector serve few tokens.
// `kDepth` words of k at a time: of a panel and of a group of rows together they stay in the L1
// cache.
template <int W>
struct TileShape;
template <>
struct TileShape<1> {
  static constexpr int kRows = 4;
  static constexpr int kVectors = 4;
  static constexpr int kGroup = 4;
  static constexpr size_t kDepth = 256;
};
template <>
struct TileShape<4> {
  static constexpr int kRows = 8;
  static constexpr int kVectors = 2;
  static constexpr int kGroup = 16;
  static constexpr size_t kDepth = 256;
};
template <>
struct TileShape<8> {
  static constexpr int kRows = 6;
  static constexpr int kVectors = 2;
  static constexpr int kGroup = 12;
  static constexpr size_t kDepth = 256;
};
template <>
struct TileShape<16> {
  static constexpr int kRows = 12;
  static constexpr int kVectors = 2;
  static constexpr int kGroup = 24;
  static constexpr size_t kDepth = 128;
};

// ---- W × W transposes ----

QUANTD_LANE void Transpose(Float<1> (&)[1]) {}

#if defined(__AVX512F__)
QUANTD_LANE void Transpose(F16x (&r)[16]) {
  __m512 a[16];
#pragma GCC unroll 8
  for (int i = 0; i < 8; ++i) {
    a[2 * i] = _mm512_unpacklo_ps(r[2 * i].v, r[2 * i + 1].v);
    a[2 * i + 1] = _mm512_unpackhi_ps(r[2 * i].v, r[2 * i + 1].v);
  }
  __m512 b[16];
#pragma GCC unroll 4
  for (int i = 0; i < 4; ++i) {
    const __m512d low0 = _mm512_castps_pd(a[4 * i]);
    const __m512d low1 = _mm512_castps_pd(a[4 * i + 2]);
    const __m512d high0 = _mm512_castps_pd(a[4 * i + 1]);
    const __m512d high1 = _mm512_castps_pd(a[4 * i + 3]);
    b[4 * i] = _mm512_castpd_ps(_mm512_unpacklo_pd(low0, low1));
    b[4 * i + 1] = _mm512_castpd_ps(_mm512_unpackhi_pd(low0, low1));
    b[4 * i + 2] = _mm512_castpd_ps(_mm512_unpacklo_pd(high0, high1));
    b[4 * i + 3] = _mm512_castpd_ps(_mm512_unpackhi_pd(high0, high1));
  }
  // b[4 i + j] holds column 4 q + j of rows 4 i … 4 i + 3 in its quarter q.
#pragma GCC unroll 4
  for (int j = 0; j < 4; ++j) {
    const __m512 even01 = _mm512_shuffle_f32x4(b[j], b[4 + j], 0x88);
    const __m512 odd01 = _mm512_shuffle_f32x4(b[j], b[4 + j], 0xDD);
    const __m512 even23 = _mm512_shuffle_f32x4(b[8 + j], b[12 + j], 0x88);
    const __m512 odd23 = _mm512_shuffle_f32x4(b[8 + j], b[12 + j], 0xDD);
    r[j].v = _mm512_shuffle_f32x4(even01, even23, 0x88);
    r[4 + j].v = _mm512_shuffle_f32x4(odd01, odd23, 0x88);
    r[8 + j].v = _mm512_shuffle_f32x4(even01, even23, 0xDD);
    r[12 + j].v = _mm512_shuffle_f32x4(odd01, odd23, 0xDD);
  }
}
#elif defined(__AVX2__)
QUANTD_LANE void Transpose(F8x (&r)[8]) {
  __m256 a[8];
#pragma GCC unroll 4
  for (int i = 0; i < 4; ++i) {
    a[2 * i] = _mm256_unpacklo_ps(r[2 * i].v, r[2 * i + 1].v);
    a[2 * i + 1] = _mm256_unpackhi_ps(r[2 * i].v, r[2 * i + 1].v);
  }
  __m256 b[8];
#pragma GCC unroll 2
  for (int i = 0; i < 2; ++i) {
    b[4 * i] = _mm256_shuffle_ps(a[4 * i], a[4 * i + 2], 0x44);
    b[4 * i + 1] = _mm256_shuffle_ps(a[4 * i], a[4 * i + 2], 0xEE);
    b[4 * i + 2] = _mm256_shuffle_ps(a[4 * i + 1], a[4 * i + 3], 0x44);
    b[4 * i + 3] = _mm256_shuffle_ps(a[4 * i + 1], a[4 * i + 3], 0xEE);
  }
#pragma GCC unroll 4
  for (int j = 0; j < 4; ++j) {
    r[j].v = _mm256_permute2f128_ps(b[j], b[4 + j], 0x20);
    r[4 + j].v = _mm256_permute2f128_ps(b[j], b[4 + j], 0x31);
  }
}
#elif defined(__aarch64__) && defined(__ARM_NEON)
QUANTD_LANE void Transpose(F4x (&r)[4]) {
  const float32x4x2_t low = vzipq_f32(r[0].v, r[2].v);
  const float32x4x2_t high = vzipq_f32(r[1].v, r[3].v);
  const float32x4x2_t first = vzipq_f32(low.val[0], high.val[0]);
  const float32x4x2_t second = vzipq_f32(low.val[1], high.val[1]);
  r[0].v = first.val[0];
  r[1].v = first.val[1];
  r[2].v = second.val[0];
  r[3].v = second.val[1];
}
#endif

// The first N numbers of a vector into memory that ends there.
template <int N, int W>
QUANTD_LANE void StoreFirst(Float<W> vector, float* into) {
  if constexpr (N == W) return vector.Store(into);
#if defined(__AVX512F__)
  if constexpr (W == 16) return _mm512_mask_storeu_ps(into, (1u << N) - 1, vector.v);
#endif
  alignas(64) float whole[W];
  vector.Store(whole);
  memcpy(into, whole, N * sizeof(float));
}

// ---- tiles ----

// Memory that is needed soon, prefetched while the multipliers are busy: at every eighth word some
// lines from `at` on, which moves by `step`. Little by little, because too much at once fills the
// queues to memory and stalls the tile; and without a branch, because a misprediction costs as much
// as the words between.
struct Ahead {
  uintptr_t at;
  size_t step;
};
constexpr size_t kAheadWords = 8;
constexpr size_t kAheadLines = 3;
constexpr size_t kLine = 64;

// Past the end of an array too, which does no harm.
QUANTD_LANE void Fetch(uintptr_t at, size_t lines) {
#pragma GCC unroll 4
  for (size_t line = 0; line < lines; ++line) {
    __builtin_prefetch(reinterpret_cast<const void*>(at + line * kLine));
  }
}

struct Place {
  float* into;  // Of the tile's first token and row.
  size_t stride;
  size_t tokens;  // Of those in the vectors; the others are nobody's.
  float* sums;  // R × V vectors: what a cut leaves for the next one.
  bool begins;  // They begin here at +0,
  bool ends;    // and end here: they go to their place, transposed to token order.
};

// How many of the rows from `first` on a square of W takes.
template <int R, int W>
constexpr int SquareRows(int first) {
  return R - first < W ? R - first : W;
}

template <int W, int R, int V, int kFirst = 0>
QUANTD_LANE void StoreChains(const Place& place, const Float<W> (&a)[R][V]) {
  if constexpr (kFirst < R) {
    constexpr int kCount = SquareRows<R, W>(kFirst);
#pragma GCC unroll 4
    for (int v = 0; v < V; ++v) {
      Float<W> square[W];
#pragma GCC unroll 16
      for (int r = 0; r < W; ++r) {
        square[r] = r < kCount ? a[kFirst + (r < kCount ? r : 0)][v] : Float<W>::Set(0.0f);
      }
      Transpose(square);
      float* into = place.into + static_cast<size_t>(v) * W * place.stride + kFirst;
      const size_t here = static_cast<size_t>(v) * W;
#pragma GCC unroll 16
      for (size_t l = 0; l < W; ++l) {
        if (here + l < place.tokens) StoreFirst<kCount, W>(square[l], into + l * place.stride);
      }
    }
    StoreChains<W, R, V, kFirst + W>(place, a);
  }
}

template <int W, int R, int V>
QUANTD_LANE void ClearVectors(Float<W> (&a)[R][V]) {
#pragma GCC unroll 24
  for (int r = 0; r < R; ++r) {
#pragma GCC unroll 4
    for (int v = 0; v < V; ++v) a[r][v] = Float<W>::Set(0.0f);
  }
}

template <int W, int R, int V>
QUANTD_LANE void LoadVectors(const float* from, Float<W> (&a)[R][V]) {
#pragma GCC unroll 24
  for (int r = 0; r < R; ++r) {
#pragma GCC unroll 4
    for (int v = 0; v < V; ++v) a[r][v] = Float<W>::Load(from + (r * V + v) * W);
  }
}

template <int W, int R, int V>
QUANTD_LANE void StoreVectors(const Float<W> (&a)[R][V], float* into) {
#pragma GCC unroll 24
  for (int r = 0; r < R; ++r) {
#pragma GCC unroll 4
    for (int v = 0; v < V; ++v) a[r][v].Store(into + (r * V + v) * W);
  }
}

// The first `end` words of R rows of TileShape<W>::kDepth words and of V vectors of tokens.
template <int W, int R, int V, bool kFetches>
QUANTD_LANE void RunWords(const float* weights, const float* tokens, size_t end,
                          [[maybe_unused]] Ahead& ahead, Float<W> (&a)[R][V]) {
  for (size_t k = 0; k < end;) {
    size_t stop = end;
    if constexpr (kFetches) {
      if (end - k > kAheadWords) stop = k + kAheadWords;
      Fetch(ahead.at, kAheadLines);
      ahead.at += ahead.step;
    }
    for (; k < stop; ++k) {
      Float<W> x[V];
#pragma GCC unroll 4
      for (int v = 0; v < V; ++v) x[v] = Float<W>::Load(tokens + (k * V + v) * W);
#pragma GCC unroll 24
      for (int r = 0; r < R; ++r) {
        const Float<W> w = Float<W>::Set(weights[r * TileShape<W>::kDepth + k]);
#pragma GCC unroll 4
        for (int v = 0; v < V; ++v) a[r][v] = Fma(w, x[v], a[r][v]);
      }
    }
  }
}

// `depth` is at least 1.
template <int W, int R, int V, bool kFetches>
void RunTile(const float* weights, const float* tokens, size_t depth, const Place& place,
             Ahead ahead) {
  Float<W> a[R][V];
  if (place.begins) {
    ClearVectors(a);
  } else {
    LoadVectors(place.sums, a);
  }
  RunWords<W, R, V, kFetches>(weights, tokens, depth, ahead, a);
  if (place.ends) return StoreChains<W, R, V>(place, a);
  StoreVectors(a, place.sums);
}

using Tile = void (*)(const float* weights, const float* tokens, size_t depth, const Place& place,
                      Ahead ahead);

template <int W, int V, bool kFetches, int... R>
constexpr std::array<Tile, sizeof...(R)> ListTiles(std::integer_sequence<int, R...>) {
  return {RunTile<W, R + 1, V, kFetches>...};
}

// The tiles, by their rows less one.
template <int W>
struct Tiles {
  using Shape = TileShape<W>;
  static constexpr auto kWide =
      ListTiles<W, Shape::kVectors, false>(std::make_integer_sequence<int, Shape::kRows>());
  static constexpr auto kWideFetching =
      ListTiles<W, Shape::kVectors, true>(std::make_integer_sequence<int, Shape::kRows>());
  static constexpr auto kNarrow =
      ListTiles<W, 1, false>(std::make_integer_sequence<int, Shape::kGroup>());
};

}  // namespace
}  // namespace quantd

#endif
