// Reads rows in GGUF layout from a source that stores them in another layout.
//
//   bytes + StoredForm ──▶ ReadRows ──▶ binary32       for job.cpp and for weights.cpp
//
// The forms are those of daemon/core/models/stored-form.ts. Nothing is checked here but by IsValid.
#ifndef QUANTD_LAYER_STORED_ROWS_H_
#define QUANTD_LAYER_STORED_ROWS_H_

#include "layer/fp8.h"
#include "math/kernels.h"

namespace quantd {

enum class Alternating : uint32_t { kNothing, kRows, kColumns, kHalves };
enum class Change : uint32_t { kNone, kPlusOne, kNegativeExp, kSoftplus };
enum class Integers : uint32_t { kNone, kI4, kI32, kI64 };
enum class Microscaled : uint32_t { kNone, kNvfp4, kMxfp8 };
// kE8M0 is a byte b that stands for 2^(b − 127).
enum class FactorType : uint32_t { kF32, kF16, kBF16, kE8M0 };

struct StoredForm {
  // The source has twice the rows or columns: the even ones count, or the odd ones. With kHalves it
  // is transposed, and the first half of its rows counts, or the second.
  Alternating alternating = Alternating::kNothing;
  bool is_odd = false;
  // The first half of each matrix has the even rows, and the second the odd ones.
  bool has_odd_half = false;
  // Column-major.
  bool is_transposed = false;
  // The left half of every row comes first, then the right halves.
  bool has_halves_apart = false;
  // MXFP4, kI4 or microscaled: bytes hold neighbouring elements, and the scales are elsewhere.
  bool has_scales_apart = false;
  // kI4 has an offset of 8 and a bfloat16 scale for every 32, and counts as BF16; others count as F32.
  Integers integers = Integers::kNone;
  // Counts as BF16.
  Microscaled microscaled = Microscaled::kNone;
  // Of kNvfp4: the binary32 numbers that a matrix has besides, in this order.
  bool has_multiplier = false;
  bool has_divisor = false;
  // Each row is read from its end, after any transposing.
  bool is_reversed = false;
  // If not 0: a row is this many groups of runs, and the groups give a run each in turn.
  size_t groups = 0;
  size_t run = 0;
  Change change = Change::kNone;

  bool operator==(const StoredForm&) const = default;
  bool IsPlain() const { return *this == StoredForm{}; }
  size_t TensorScaleCount() const { return size_t{has_multiplier} + size_t{has_divisor}; }
};

// How each row of a tensor is stored.
struct RowCoding {
  uint32_t format;  // Index into kFormats; BF16 for eight bits.
  bool is_eight_bit;
  size_t columns;
  StoredForm form;

  bool IsValid() const;
  // Source bytes for each row that is read, without scales that are apart; and of those.
  size_t RowBytes() const;
  size_t ScaleBytes() const;
};

// Neighbouring rows; all of a matrix that is transposed or has its halves apart.
struct StoredRows {
  RowCoding coding;
  size_t rows;
  const uint8_t* bytes;
  const uint8_t* scales;  // Where they lie apart.
  const FactorGrid* grid;  // Of eight bits; the first row is its `grid_row`.
  size_t grid_row;
  float tensor_scale = 1;  // Of NVFP4.
};

// The multiplier over the divisor, from where the first and the last of them are.
float ReadTensorScale(const StoredForm& form, const uint8_t* first, const uint8_t* last);

constexpr size_t FactorBytes(FactorType type) {
  return type == FactorType::kF32 ? 4 : type == FactorType::kE8M0 ? 1 : 2;
}

// Fills the factors of a grid, which have their size already.
void ReadGrid(const Kernels& kernels, FactorType type, const uint8_t* bytes, FactorGrid& grid);

// Rows [first, first + count) into (count, columns).
void ReadRows(const Kernels& kernels, const StoredRows& stored, size_t first, size_t count,
              float* into);

// The same rows as blocks of MXFP4, where their scales are apart. Nothing is rounded.
void JoinBlocks(const StoredRows& stored, size_t first, size_t count, uint8_t* into);

}  // namespace quantd

#endif
