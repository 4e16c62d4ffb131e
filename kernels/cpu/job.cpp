#include "cpu/job.h"

#include <algorithm>

#include "cpu/forward/forward-dispatch.h"
#include "math/refine/keep-grid.h"
#include "math/simd/rounding.h"
#include "system/stopwatch.h"
#include "math/quantize/bad-blocks.h"

namespace quantd {
namespace {

QuantizeRows ChooseQuantizer(const Kernels& kernels, const QuantizeRequest& request,
                             const Target& target) {
  if (StartsRough(kernels, request, target)) return kernels.make[target.format].rough;
  return FindQuantizer(kernels, target.format, request.importance != nullptr);
}

struct Failure {
  Outcome outcome;
  size_t element;
  size_t target;
};

// Quantizes a span in every format, and finds the first element that one could not store. Returns
// false when there is one.
bool MakeSpan(const Kernels& kernels, const QuantizeRequest& request, const Span& span,
              const float* values, Failure& failure) {
  const size_t count = span.rows * span.columns;
  size_t first = count;
  for (size_t t = 0; t < request.targets.size(); ++t) {
    const Target& target = request.targets[t];
    const Format& format = kFormats[target.format];
    uint8_t* into = target.into + span.start / format.block_elements * format.block_bytes;
    const QuantizeRows make = ChooseQuantizer(kernels, request, target);
    size_t made = count;
    if (request.form.has_scales_apart && request.format == kMXFP4 && target.format == kMXFP4) {
      JoinBlocks(StoredOf(request), span.start / request.columns, span.rows, into);
    } else {
      made = make(values, span.rows, span.columns, request.importance, into);
      if (target.keeps_grid) KeepGrid(values, made, into);
    }
    const size_t bad =
        FindBadBlock(kernels, target.format, into, made / format.block_elements) *
        format.block_elements;
    if (bad < first) {
      first = bad;
      const Outcome outcome = bad < made ? Outcome::kScaleOverflow : Outcome::kNoGridPoint;
      failure = {outcome, span.start + bad, t};
    }
  }
  return first == count;
}

// The blocks of a span in one of its formats.
struct Made {
  const uint8_t* bytes;
  size_t size;
};

Made FindMade(const Target& target, const Span& span) {
  const Format& format = kFormats[target.format];
  const size_t blocks = span.rows * span.columns / format.block_elements;
  return {target.into + span.start / format.block_elements * format.block_bytes,
          blocks * format.block_bytes};
}

void SumSpan(const QuantizeRequest& request, const Span& span, std::vector<Checksum>& sums) {
  for (size_t t = 0; t < request.targets.size(); ++t) {
    const Made made = FindMade(request.targets[t], span);
    ChecksumUpdate(sums[t], made.bytes, made.size);
  }
}

// Two targets at a time, which is faster than one after the other.
void HashSpan(const QuantizeRequest& request, const Span& span, std::vector<Sha256>& hashes) {
  const size_t count = hashes.size();
  for (size_t t = 0; t < count; t += 2) {
    const Made first = FindMade(request.targets[t], span);
    size_t both = 0;
    if (t + 1 < count) {
      const Made second = FindMade(request.targets[t + 1], span);
      both = first.size < second.size ? first.size : second.size;
      Sha256UpdateTwo(hashes[t], first.bytes, hashes[t + 1], second.bytes, both);
      Sha256Update(hashes[t + 1], second.bytes + both, second.size - both);
    }
    Sha256Update(hashes[t], first.bytes + both, first.size - both);
  }
}

// The next span from `start`: as many whole rows as fit, or a piece of a row that does not. With
// importance or a form a row is never split.
Span NextSpan(const QuantizeRequest& request, size_t start) {
  const size_t left = request.rows * request.columns - start;
  if (request.columns > kSpanElements) {
    if (request.importance != nullptr || !request.form.IsPlain())
      return {start, 1, request.columns};
    const size_t in_row = request.columns - start % request.columns;
    return {start, 1, in_row < kSpanElements ? in_row : kSpanElements};
  }
  const size_t rows = kSpanElements / request.columns;
  const size_t rows_left = left / request.columns;
  return {start, rows < rows_left ? rows : rows_left, request.columns};
}

void ReadSpan(const Kernels& kernels, const QuantizeRequest& request, const Span& span,
              float* values) {
  ReadSource(kernels, request, span, values);
  if (request.channel_factors == nullptr) return;
  const float* const of_columns = request.channel_factors + span.start % request.columns;
  const float* const of_rows =
      request.channel_factors + request.columns + span.start / request.columns;
  const ForwardKernels& forward = *FindForward(kernels.isa);
  for (size_t r = 0; r < span.rows; ++r, values += span.columns) {
    forward.multiply(of_columns, span.columns, values);
    forward.scale(of_rows[r], span.columns, values);
  }
}

// Refines the finished blocks of a target, a few rows at a time.
void Refine(const Kernels& kernels, const QuantizeRequest& request, const Target& target,
            JobMemory& memory, const std::function<bool()>& goes_on) {
  const Format& format = kFormats[target.format];
  const size_t row_bytes = request.columns / format.block_elements * format.block_bytes;
  const size_t most = RefinedRowsMax(request.columns);
  const JobMemory::Array<float> values(memory, std::min(most, request.rows) * request.columns);
  for (size_t first = 0; first < request.rows && goes_on(); first += most) {
    const size_t rows = std::min(most, request.rows - first);
    ReadSpan(kernels, request, {first * request.columns, rows, request.columns}, values.At(0));
    RefineRows(kernels, *PickForward(kernels.isa),
               {target.format, rows, request.columns, request.gram, values.At(0),
                target.into + first * row_bytes, request.channel_factors, request.gram_span},
               memory, goes_on);
  }
}

// Makes plain blocks. Returns false if the format cannot hold the values.
bool MakeRows(const Kernels& kernels, const QuantizeRequest& request, const Target& target,
              const float* values, size_t rows, uint8_t* into) {
  const size_t count = rows * request.columns;
  const auto* const bytes = reinterpret_cast<const uint8_t*>(values);
  if (kernels.find_non_finite[kF32](bytes, count) < count) return false;
  const QuantizeRows make = ChooseQuantizer(kernels, request, target);
  if (make(values, rows, request.columns, request.importance, into) < count) return false;
  const size_t blocks = count / kFormats[target.format].block_elements;
  return FindBadBlock(kernels, target.format, into, blocks) == blocks;
}

// Replaces the finished blocks of queries or keys.
void RefineByHeads(const Kernels& kernels, const QuantizeRequest& request, const Target& target,
                   JobMemory& memory, const std::function<bool()>& goes_on) {
  const ForwardKernels& forward = *PickForward(kernels.isa);
  const size_t columns = request.columns;
  const size_t row_bytes = FindMade(target, {0, 1, columns}).size;
  const JobMemory::Array<float> source(memory, request.rows * columns);
  ReadSpan(kernels, request, {0, request.rows, columns}, source.At(0));
  std::vector<size_t> places(request.rows);
  for (size_t r = 0; r < request.rows; ++r) places[r] = request.head_row + SourceRow(request, r);
  const auto round = [&](const std::vector<size_t>& rows, float* values) {
    if (!goes_on()) return;
    std::vector<uint8_t> blocks(rows.size() * row_bytes);
    // A grid is lost with the slightest feedback, so the descent starts from the source's blocks.
    if (target.keeps_grid || !MakeRows(kernels, request, target, values, rows.size(), blocks.data())) {
      for (size_t at = 0; at < rows.size(); ++at) {
        std::copy_n(target.into + rows[at] * row_bytes, row_bytes, &blocks[at * row_bytes]);
      }
    }
    RefineRows(kernels, forward,
               {target.format, rows.size(), columns, request.gram, values, blocks.data(),
                request.channel_factors, request.gram_span},
               memory, goes_on);
    kernels.dequantize[target.format](blocks.data(), rows.size() * columns, values);
    for (size_t at = 0; at < rows.size(); ++at) {
      std::copy_n(&blocks[at * row_bytes], row_bytes, target.into + rows[at] * row_bytes);
    }
  };
  RoundByHeads(forward, request.head_gram, places, columns, source.At(0), round);
}

}  // namespace

size_t FindBadBlock(const Kernels& kernels, uint32_t index, const uint8_t* blocks, size_t count) {
  const Format& format = kFormats[index];
  if (format.check == Check::kNothing) return count;
  if (format.check == Check::kElement) return kernels.find_non_finite[index](blocks, count);
  for (size_t b = 0; b < count; ++b) {
    if (IsBadBlock(format, blocks + b * format.block_bytes)) return b;
  }
  return count;
}

QuantizeReply RunQuantize(const Kernels& kernels, const QuantizeRequest& request, JobMemory& memory,
                          const std::atomic<bool>& stop, Between* between) {
  QuantizeReply reply;
  const size_t count = request.rows * request.columns;
  const auto fail = [&](Outcome outcome, size_t element, size_t target) {
    reply.outcome = outcome;
    reply.row = element / request.columns;
    reply.column = element % request.columns;
    reply.target = target;
    return reply;
  };

  const Stopwatch running;
  double hash_seconds = 0;
  double other_seconds = 0;
  bool failed = false;
  Failure failure = {};
  std::vector<Sha256> hashes(request.targets.size());
  std::vector<Checksum> sums(request.targets.size());
  const auto digest = [&](const Span& span) {
    const Stopwatch hashing;
    HashSpan(request, span, hashes);
    SumSpan(request, span, sums);
    hash_seconds += hashing.Seconds();
  };
  const auto goes_on = [&] {
    if (between != nullptr) {
      const Stopwatch elsewhere;
      between->Run();
      other_seconds += elsewhere.Seconds();
    }
    return !stop.load(std::memory_order_relaxed);
  };
  for (size_t start = 0; start < count;) {
    if (!goes_on()) return fail(Outcome::kStopped, 0, 0);
    const Span span = NextSpan(request, start);
    const size_t size = span.rows * span.columns;
    const JobMemory::Array<float> values(memory, size);
    ReadSpan(kernels, request, span, values.At(0));
    const size_t bad =
        kernels.find_non_finite[kF32](reinterpret_cast<const uint8_t*>(values.At(0)), size);
    if (bad < size) return fail(Outcome::kSourceNotFinite, start + bad, 0);
    // A non-finite input is the more useful error, so the rest is scanned even when nothing is
    // quantized.
    if (!failed) {
      failed = !MakeSpan(kernels, request, span, values.At(0), failure);
    }
    if (!failed && request.gram == nullptr) digest(span);
    start += size;
  }
  if (failed) return fail(failure.outcome, failure.element, failure.target);
  if (request.gram != nullptr) {
    for (const Target& target : request.targets) {
      if (!target.is_refined) continue;
      if (request.head_gram.squares != nullptr) {
        RefineByHeads(kernels, request, target, memory, goes_on);
      } else {
        Refine(kernels, request, target, memory, goes_on);
      }
    }
    if (!goes_on()) return fail(Outcome::kStopped, 0, 0);
    digest({0, request.rows, request.columns});
  }

  const double seconds = running.Seconds() - other_seconds;
  if (seconds > 0) reply.hash_share = hash_seconds / seconds;
  for (const Sha256& hash : hashes) reply.digests.push_back(Sha256Finish(hash));
  for (const Checksum& sum : sums) reply.sums.push_back(ChecksumFinish(sum));
  return reply;
}

}  // namespace quantd
