#include "hash/read-ahead.h"

namespace quantd {
namespace {

// Large enough that the calls cost nothing, small enough that it stays in the L2 cache.
constexpr size_t kReadBytes = 1 << 18;
// A disk of a few GB/s has this much in flight; requested in halves, so that it never runs dry.
constexpr uint64_t kAheadBytes = 16 << 20;

uint8_t* GrowTo(std::vector<uint8_t>& buffer, size_t size) {
  if (buffer.size() < size) buffer.resize(size);
  return buffer.data();
}

}  // namespace

ReadAhead::ReadAhead(const os::File& file, uint64_t offset, uint64_t size,
                     std::vector<uint8_t>& buffer)
    : file_(file),
      offset_(offset),
      end_(size < UINT64_MAX - offset ? offset + size : UINT64_MAX),
      step_(GrowTo(buffer, kReadBytes)),
      announced_(offset) {}

void ReadAhead::Announce() {
  if (announced_ >= end_ || announced_ > offset_ + kAheadBytes / 2) return;
  const uint64_t left = end_ - announced_;
  const uint64_t bytes = left < kAheadBytes ? left : kAheadBytes;
  // Only a hint: if it is refused, reading waits as it would have without it.
  file_.Prefetch(announced_, static_cast<uint32_t>(bytes));
  announced_ += bytes;
}

ReadStep ReadAhead::Next() {
  Announce();
  const uint64_t left = end_ - offset_;
  const auto wanted = static_cast<uint32_t>(left < kReadBytes ? left : kReadBytes);
  size_t count = 0;
  if (const int error = file_.Read(offset_, step_, wanted, count)) return {nullptr, 0, error};
  offset_ += count;
  return {step_, count, 0};
}

}  // namespace quantd
