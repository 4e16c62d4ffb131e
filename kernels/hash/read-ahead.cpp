#include "hash/read-ahead.h"

#include <algorithm>

#include "system/stopwatch.h"
#include "system/system.h"

namespace quantd {
namespace {

// Large enough that the calls cost nothing, small enough that it stays in the L2 cache.
constexpr uint64_t kReadBytes = 1 << 18;
// A disk of a few GB/s has this much in flight; requested in halves, so that it never runs dry.
constexpr uint64_t kAheadBytes = 16 << 20;

// The error that says why a file cannot be hashed, or 0.
int CheckRegular(const os::File& file) {
  os::FileStatus status;
  if (const int error = file.Stat(status)) return error;
  if (status.kind == os::FileKind::kDirectory) return os::kIsDirectory;
  // A pipe or a device has no end to wait for.
  return status.kind == os::FileKind::kRegular ? 0 : os::kInvalidArgument;
}

}  // namespace

ReadReply ReadAhead(const char* path, uint64_t offset, uint64_t end, std::vector<uint8_t>& buffer,
                    const std::atomic<bool>& stop,
                    const std::function<void(const uint8_t*, size_t)>& use) {
  os::File file;
  if (const int error = file.Open(path)) return {.error = error, .syscall = "open"};
  if (const int error = CheckRegular(file)) return {.error = error};
  file.AdviseSequential();
  if (buffer.size() < kReadBytes) buffer.resize(kReadBytes);
  ReadReply reply;
  for (uint64_t announced = offset; !stop.load(std::memory_order_relaxed);) {
    const Stopwatch waiting;
    if (announced < end && announced <= offset + kAheadBytes / 2) {
      const uint64_t bytes = std::min(end - announced, kAheadBytes);
      // Only a hint: if it is refused, reading waits as it would have without it.
      file.Prefetch(announced, static_cast<uint32_t>(bytes));
      announced += bytes;
    }
    const auto wanted = static_cast<uint32_t>(std::min(end - offset, kReadBytes));
    size_t count = 0;
    reply.error = file.Read(offset, buffer.data(), wanted, count);
    reply.wait_seconds += waiting.Seconds();
    if (reply.error != 0 || count == 0) return reply;
    use(buffer.data(), count);
    offset += count;
  }
  reply.stopped = true;
  return reply;
}

}  // namespace quantd
