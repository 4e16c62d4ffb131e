// Reads rows in GGUF layout from a source that stores them in another layout.
//
//   bytes + StoredForm ──▶ ReadRows ──▶ binary32       for job.cpp and for weights.cpp
//
// The forms are those of daemon/core/models/stored-form.ts. Nothing is checked here but by IsValid.
#ifndef QUANTD_DEQUANTIZE_STORED_ROWS_H_
#define QUANTD_DEQUANTIZE_STORED_ROWS_H_

#include "dequantize/fp8.h"
#include "kernels.h"

namespace quantd {

enum class Alternating : uint32_t { kNothing, kRows, kColumns };
enum class Change : uint32_t { kNone, kPlusOne, kNegativeExp, kSoftplus };

struct StoredForm {
  // The source has twice the rows or columns: the even ones count, or the odd ones.
  Alternating alternating = Alternating::kNothing;
  bool is_odd = false;
  // Column-major.
  bool is_transposed = false;
  // MXFP4 whose bytes hold neighbouring elements, and whose scales are elsewhere.
  bool has_scales_apart = false;
  // If not 0: a row is this many groups of runs, and the groups give a run each in turn.
  size_t groups = 0;
  size_t run = 0;
  Change change = Change::kNone;

  bool operator==(const StoredForm&) const = default;
  bool IsPlain() const { return *this == StoredForm{}; }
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

// Neighbouring rows; of a transposed matrix all of them.
struct StoredRows {
  RowCoding coding;
  size_t rows;
  const uint8_t* bytes;
  const uint8_t* scales;  // Where they lie apart.
  const FactorGrid* grid;  // Of eight bits; the first row is its `grid_row`.
  size_t grid_row;
};

// Rows [first, first + count) into (count, columns).
void ReadRows(const Kernels& kernels, const StoredRows& stored, size_t first, size_t count,
              float* into);

// The same rows as blocks of MXFP4, where their scales are apart. Nothing is rounded.
void JoinBlocks(const StoredRows& stored, size_t first, size_t count, uint8_t* into);

}  // namespace quantd

#endif
