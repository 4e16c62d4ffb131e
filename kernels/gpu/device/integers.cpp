#include "gpu/device/integers.h"

#include "gpu/device/integer-tile.h"
#include "math/refine/refining.h"

namespace quantd::gpu {
namespace {

template <int kPlanes>
void Matmul(const Products& products, uint32_t item) {
  const Product of = FindRange(products.all, products.count, item);
  // Neighbours in time share their weights and a band of tokens, which then stay in the L2 cache.
  constexpr uint32_t kBand = 8;
  const uint32_t band_items = kBand * CountTiles(of.row_count);
  const uint32_t band = (item - of.first_item) / band_items * kBand;
  const uint32_t within = (item - of.first_item) % band_items;
  const uint32_t band_tiles = Least(kBand, CountTiles(of.token_count) - band);
  const uint32_t token = (band + within % band_tiles) * kTile;
  const uint32_t row = within / band_tiles * kTile;
  float* const into = Global(of.into) + size_t{token} * of.stride + row;
  MultiplyTile<kPlanes>(
      of.tokens.From(token), Least(kTile, of.token_count - token), of.weights.From(row),
      Least(kTile, of.row_count - row), of.blocks, [&](uint32_t block) { return block + 1 == of.blocks; },
      [&](int t, int r, float sum) { into[size_t{of.stride} * t + r] = sum; });
}

// Adds the sum of each chunk to the triangle, in their order.
template <int kPlanes>
void Gram(const Products& products, uint32_t item) {
  const Product of = FindRange(products.all, products.count, item);
  uint32_t down = 0;
  while (Triangle(down + 1) <= item - of.first_item) ++down;
  const uint32_t line = down * kTile;
  const auto column = static_cast<uint32_t>(item - of.first_item - Triangle(down)) * kTile;
  MultiplyTile<kPlanes>(
      of.tokens.From(line), Least(kTile, of.row_count - line), of.tokens.From(column),
      Least(kTile, of.row_count - column), of.blocks,
      [&](uint32_t block) { return of.token_blocks[block].ends_chunk; },
      [&](int t, int r, float sum) {
        const uint32_t i = line + t;
        const uint32_t j = column + r;
        if (j <= i) Global(of.into)[i * (i + 1) / 2 + j] += sum;
      });
}

}  // namespace

QUANTD_GROUP_KERNEL(RoundEachRow, RoundRows) {
  const uint32_t blocks = CountBlocks(a.columns);
  const uint32_t first = item / blocks * kRoundedRows;
  const uint32_t left = item % blocks * kBlockColumns;
  RoundBlocks<false>(
      Least(kRoundedRows, a.rows - first), Least<uint32_t>(kBlockColumns, a.columns - left),
      [&](uint32_t row, uint32_t column) {
        const size_t source = a.order == nullptr ? first + row : a.order[first + row];
        return a.from[source * a.stride + left + column];
      },
      a.into.From(first, item % blocks));
}

QUANTD_GROUP_KERNEL(RoundEachColumn, RoundColumns) {
  const auto across = static_cast<uint32_t>(CountRoundings(a.columns, 1));
  const uint32_t first = item % across * kRoundedRows;
  const TokenBlock block = a.blocks[item / across];
  RoundBlocks<true>(
      Least(kRoundedRows, a.columns - first), block.count,
      [&](uint32_t column, uint32_t t) {
        const size_t token = block.first + t;
        return a.from[token * a.columns + first + column] * a.factors[token];
      },
      a.into.From(first, item / across));
}

QUANTD_GROUP_KERNEL(MatmulI8, Products) { Matmul<1>(a, item); }
QUANTD_GROUP_KERNEL(MatmulI16, Products) { Matmul<2>(a, item); }
QUANTD_GROUP_KERNEL(GramI8, Products) { Gram<1>(a, item); }
QUANTD_GROUP_KERNEL(GramI16, Products) { Gram<2>(a, item); }

}  // namespace quantd::gpu
