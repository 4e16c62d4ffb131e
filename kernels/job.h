// A quantization job: converts source rows to blocks of every requested format, with their digests.
//
//   source bytes ──▶ finite? ──▶ span by span: float (and importance) ──▶ blocks ──▶ valid?
//                                                                             ──▶ SHA-256
//
// Plain C++, so that the check program runs it too. Read next: addon.cpp, which checks what
// JavaScript passes and then calls this.
#ifndef QUANTD_JOB_H_
#define QUANTD_JOB_H_

#include <atomic>
#include <vector>

#include "hash/crc32c.h"
#include "kernels.h"
#include "refine/head-feedback.h"
#include "refine/refine.h"
#include "hash/sha256.h"
#include "dequantize/stored-rows.h"

namespace quantd {

// The floats of one span: 128 KiB, which stays in a core's L2 cache while several formats are made
// of it.
inline constexpr size_t kSpanElements = 32768;
static_assert(kSpanElements % kBlockElementsMax == 0);

// Rows with importance or a form go through the kernels whole; this bounds the floats of one, 4 MiB.
inline constexpr size_t kWeightedColumnsMax = 1 << 20;

struct Target {
  uint32_t format;  // Index into kFormats.
  uint8_t* into;    // Exactly the bytes of the rows in this format.
  bool is_refined = false;  // Only if the format IsRefinable and there is a Gram matrix.
  bool keeps_grid = false;  // Only in Q4_0: see refine/keep-grid.h.
};

struct QuantizeRequest {
  const uint8_t* source;
  uint32_t format;  // Of the source: index into kFormats.
  size_t rows;
  size_t columns;  // A whole number of blocks of the source and of every target.
  // If not 0, each head of this many rows has two halves, which are interleaved: 0, head_rows / 2,
  // 1, head_rows / 2 + 1, … It is even and divides the rows.
  size_t head_rows;
  // (columns), or null. If given, columns <= kWeightedColumnsMax.
  const float* importance;
  // Each has a kernel (FindQuantizer).
  std::vector<Target> targets;
  // If it has factors, the source is FP8 and counts as `format`, BF16; the first row is `grid_row`
  // of the matrix that they belong to.
  FactorGrid grid = {};
  size_t grid_row = 0;
  // With head_rows only if it is microscaled. Scales that are apart follow the rows, and the numbers
  // of a tensor scale follow those.
  StoredForm form = {};
  // Of GramBytes, or null. If given, columns <= kWeightedColumnsMax.
  const uint8_t* gram = nullptr;
  // (columns + rows), or null: each element is multiplied by the factor of its column, then by that of
  // its row. `importance` is that of the results, `gram` that of the source.
  const float* channel_factors = nullptr;
  // If it has squares, refined targets are rounded by heads. The first row is `head_row` of their rows.
  HeadGram head_gram = {};
  size_t head_row = 0;
  size_t gram_span = 0;  // Of `gram`; IsGramSpan.
};

struct Digest {
  uint8_t bytes[kSha256Bytes];
};

struct Sum {
  uint8_t bytes[kChecksumBytes];
};

// The hash implementations to use.
struct DigestCodes {
  const Sha256Code& sha256;
  const ChecksumCode& checksum;
};

// What a thread does between two spans, a few thousand times a second.
struct Between {
  virtual ~Between() = default;
  virtual void Run() = 0;
};

enum class Outcome {
  kDone,
  kSourceNotFinite,
  kScaleOverflow,  // A scale or a plain number became infinite: the format cannot hold the row.
  kNoGridPoint,    // A codebook has no entry for so large a number.
  kStopped,
};

struct QuantizeReply {
  Outcome outcome = Outcome::kDone;
  // Where it failed: the first row, in it the first column (of the first bad block), there the
  // first target.
  size_t row = 0;
  size_t column = 0;
  size_t target = 0;
  std::vector<Digest> digests;  // One per target, and so of sums.
  std::vector<Sum> sums;
  double hash_share = 0;  // Of the time that the job took.
};

// The kernel for a format with or without importance available, null when there is none. Formats
// that ignore importance have one kernel for both.
QuantizeRows FindQuantizer(const Kernels& kernels, uint32_t format, bool weighted);

// The index of the first block that is invalid: a scale, or the number itself, is infinite or NaN.
// `count` when there is none.
size_t FindBadBlock(const Kernels& kernels, uint32_t format, const uint8_t* blocks, size_t count);

// scratch grows to the floats of one span. Checks `stop` between spans.
QuantizeReply RunQuantize(const Kernels& kernels, const DigestCodes& codes,
                          const QuantizeRequest& request, std::vector<float>& scratch,
                          const std::atomic<bool>& stop, Between* between = nullptr);

}  // namespace quantd

#endif
