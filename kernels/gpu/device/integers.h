// The kernels that round to integers and multiply them, DET-1.md §18.
#ifndef QUANTD_GPU_DEVICE_INTEGERS_H_
#define QUANTD_GPU_DEVICE_INTEGERS_H_

#include "gpu/device/launch.h"
#include "math/forward/forward.h"

namespace quantd::gpu {

// An item of a matmul is a tile of this many tokens and rows.
inline constexpr uint32_t kTile = 128;
// An item of a rounding is one block of this many rows.
inline constexpr uint32_t kRoundedRows = 32;

constexpr uint32_t CountTiles(size_t count) { return static_cast<uint32_t>((count + kTile - 1) / kTile); }

constexpr uint32_t CountBlocks(size_t columns) {
  return static_cast<uint32_t>((columns + kBlockColumns - 1) / kBlockColumns);
}

constexpr size_t CountRoundings(size_t rows, size_t blocks) {
  return (rows + kRoundedRows - 1) / kRoundedRows * blocks;
}

struct alignas(8) BlockScale {
  float of_token;
  float of_row;
};

// Rounded rows. A block is padded to 256 columns, and in I16 its low bytes follow its high bytes.
struct Rounded {
  int8_t* bytes;
  BlockScale* scales;
  uint32_t stride;  // Blocks.
  uint32_t planes;  // 1 in I8, 2 in I16.

  // The same rows from this row and block on.
  constexpr Rounded From(size_t row, size_t block = 0) const {
    const size_t at = row * stride + block;
    return {bytes + at * planes * kBlockColumns, scales + at, stride, planes};
  }
};

struct RoundRows {
  QUANTD_KERNEL_OF("integers", RoundEachRow, kGroups);
  const float* from;
  const uint32_t* order;  // The row of `from` for each row, or null.
  Rounded into;
  uint32_t rows;
  uint32_t columns;
  uint32_t stride;
};

// Tokens that are one block in the matmul of a Gram matrix.
struct TokenBlock {
  uint32_t first;
  uint16_t count;
  bool ends_chunk;
};

// Each column of `from` becomes a row, with its tokens times their factors.
struct RoundColumns {
  QUANTD_KERNEL_OF("integers", RoundEachColumn, kGroups);
  const float* from;
  const float* factors;
  const TokenBlock* blocks;
  Rounded into;
  uint32_t columns;
};

struct Product {
  Rounded tokens;
  Rounded weights;
  float* into;  // (tokens, stride); of a Gram matrix, its triangle.
  const TokenBlock* token_blocks;  // Only of a Gram matrix.
  uint32_t token_count;
  uint32_t row_count;
  uint32_t blocks;
  uint32_t stride;
  uint32_t first_item;
};

struct Products {
  const Product* all;
  uint32_t count;
};

inline constexpr Kernel kMatmuls[] = {{"integers", "MatmulI8", Layout::kGroups},
                                      {"integers", "MatmulI16", Layout::kGroups}};
// An item is a tile of the lower triangle.
inline constexpr Kernel kGrams[] = {{"integers", "GramI8", Layout::kGroups},
                                    {"integers", "GramI16", Layout::kGroups}};

}  // namespace quantd::gpu

#endif
