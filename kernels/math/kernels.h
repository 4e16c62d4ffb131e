// The kernel table that every instruction set fills, and the names of those tables.
//
//   Kernels::make[format].plain(values, rows, columns, null, into)
//   Kernels::make[format].weighted(values, rows, columns, importance, into)
//
// A kernel checks nothing: its caller has checked lengths and that every value is finite.
// Read next: dispatch.h, table.cpp.
#ifndef QUANTD_MATH_KERNELS_H_
#define QUANTD_MATH_KERNELS_H_

#include "math/formats.h"

namespace quantd {

// values (rows, columns), back to back; columns is a multiple of the block size; `into` receives
// the rows' blocks back to back. importance (columns): how much each column counts, the same for
// every row; finite and not negative; null where all count equally. With importance some formats
// look at the whole row a block is in; without it no block depends on another.
//
// Returns rows * columns, or the index of the first element of the first block that cannot be
// quantized (only codebook formats have such blocks, at magnitudes above about 1e12): the blocks
// before it are valid, those from it on are unspecified.
using QuantizeRows = size_t (*)(const float* values, size_t rows, size_t columns,
                                const float* importance, uint8_t* into);

// blocks: whole ones, of `count` elements, at any alignment. What the elements of a source are, as
// docs/internals/quantization.md defines them.
using DequantizeBlocks = void (*)(const uint8_t* blocks, size_t count, float* into);

// The index of the first element that is infinite or NaN; `count` when there is none.
using FindNonFinite = size_t (*)(const uint8_t* source, size_t count);

// Row stride of a Gram matrix: not a power of two, to avoid cache conflicts.
inline constexpr size_t kRefinedStride = kBlockElementsMax + 16;

// The most rows that descend together. The integer matmul takes as many at a time.
inline constexpr size_t kStripRows = 128;
// Between passes, a row keeps a word for each column of a run, and its scales.
inline constexpr size_t kKeptWords = kBlockElementsMax + 48;
// The most lanes of any instruction set.
inline constexpr size_t kLanesMax = 16;

// One pass over a run of at most kBlockElementsMax columns, in a strip of rows (refine.h).
struct DescentRequest {
  uint32_t format;
  size_t rows;
  size_t columns;
  const float* gram;  // (columns, kRefinedStride): of these columns with each other.
  // (columns), or null. Each slope grows by this times its source weight.
  const float* pulls;
  const float* values;  // (rows, value_stride): the source weights.
  size_t value_stride;
  uint8_t* blocks;  // The first pass reads them, and the last one writes them.
  size_t row_bytes;
  // (columns, kStripRows). It brings the slopes from the runs behind, and takes the new errors.
  float* strip;
  int32_t* kept;  // kKeptWords for each row, up to a multiple of kLanesMax rows.
  int pass;       // Even passes go from left to right.
  bool is_last_pass;
};

inline constexpr size_t kUpdateRows = 4;
inline constexpr size_t kUpdateColumns = 32;

// values += scale · left · right, for kUpdateRows rows of panels of kUpdateColumns (lora/merge.h).
struct UpdateTile {
  size_t panels;
  size_t rank;
  float scale;
  const float* left;   // (rank, kUpdateRows)
  const float* right;  // (panels, rank, kUpdateColumns)
  float* values;       // (kUpdateRows, panels · kUpdateColumns)
};

// The quantizers of a format; often both are the same function. Null: there is no such kernel.
// Formats that ignore importance have no weighted one, formats that require it no plain.
struct Quantizer {
  QuantizeRows plain;
  QuantizeRows weighted;
  // A faster form of `weighted` that tries fewer scales, for blocks that will be refined.
  QuantizeRows rough = nullptr;
};

struct Kernels {
  const char* isa;
  Quantizer make[kFormatCount];
  DequantizeBlocks dequantize[kFormatCount];
  FindNonFinite find_non_finite[kPlainCount];
  void (*descend)(const DescentRequest& request);
  // into[c] = from[c] · (factor · factors[c]), from bfloat16.
  void (*scale_gram_row)(const uint8_t* from, float factor, const float* factors, size_t count,
                         float* into);
  void (*add_update)(const UpdateTile& tile);
};

// One namespace per instruction set: the same sources, compiled with other flags.
namespace scalar {
extern const Kernels kKernels;
}
namespace avx2 {
extern const Kernels kKernels;
}
namespace avx512 {
extern const Kernels kKernels;
}
namespace neon {
extern const Kernels kKernels;
}

}  // namespace quantd

#endif
