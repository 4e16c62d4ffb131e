// Reads a regular file sequentially in order to hash it, and keeps the disk a few steps ahead.
//
// The thread that hashes the bytes copies them itself: they are then in its own cache, which saves
// more than a second thread that copies for it.
#ifndef QUANTD_HASH_READ_AHEAD_H_
#define QUANTD_HASH_READ_AHEAD_H_

#include <stddef.h>
#include <stdint.h>

#include <atomic>
#include <functional>
#include <vector>

namespace quantd {

struct ReadReply {
  bool stopped = false;
  int error = 0;                 // errno.
  const char* syscall = "read";  // Which call gave the error.
  double wait_seconds = 0;       // The time spent waiting for the disk.
};

// Hands the bytes [offset, end) to `use`, or fewer if the file ends. `buffer` grows to one step.
// Checks `stop` between steps.
ReadReply ReadAhead(const char* path, uint64_t offset, uint64_t end, std::vector<uint8_t>& buffer,
                    const std::atomic<bool>& stop,
                    const std::function<void(const uint8_t*, size_t)>& use);

}  // namespace quantd

#endif
