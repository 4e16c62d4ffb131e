// A quantization job: converts source rows to blocks of every requested format, with their digests.
//
//   source bytes ──▶ finite? ──▶ span by span: float (and importance) ──▶ blocks ──▶ valid?
//                                                                             ──▶ SHA-256
//
// Plain C++, so that the check program runs it too. Read next: addon.cpp, which checks what
// JavaScript passes and then calls this.
#ifndef QUANTD_CPU_JOB_H_
#define QUANTD_CPU_JOB_H_

#include <atomic>
#include <vector>

#include "hash/crc32c.h"
#include "math/kernels.h"
#include "blocks/request.h"
#include "cpu/refine.h"
#include "hash/sha256.h"
#include "layer/stored-rows.h"

namespace quantd {

// The floats of one span: 128 KiB, which stays in a core's L2 cache while several formats are made
// of it.
inline constexpr size_t kSpanElements = 32768;
static_assert(kSpanElements % kBlockElementsMax == 0);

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

// The index of the first block that is invalid: a scale, or the number itself, is infinite or NaN.
// `count` when there is none.
size_t FindBadBlock(const Kernels& kernels, uint32_t format, const uint8_t* blocks, size_t count);

// Checks `stop` between spans.
QuantizeReply RunQuantize(const Kernels& kernels, const QuantizeRequest& request, JobMemory& memory,
                          const std::atomic<bool>& stop, Between* between = nullptr);

}  // namespace quantd

#endif
