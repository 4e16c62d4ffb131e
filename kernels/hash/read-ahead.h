// Reads a file sequentially, keeping the disk a few steps ahead of the consuming thread.
//
//   file ──▶ Next() ──▶ up to 256 KiB at a time, with read-ahead hints to the OS
//
// The thread that uses the bytes copies them itself: they are then in its own cache, which saves
// more than a second thread that copies for it.
#ifndef QUANTD_HASH_READ_AHEAD_H_
#define QUANTD_HASH_READ_AHEAD_H_

#include <stddef.h>
#include <stdint.h>

#include <vector>

#include "system/system.h"

namespace quantd {

struct ReadStep {
  const uint8_t* data = nullptr;
  size_t size = 0;  // 0 at the end of the file or of what was wanted.
  int error = 0;    // errno.
};

class ReadAhead {
 public:
  // Bytes [offset, offset + size) of an open file; less where it ends. `buffer` grows to one step.
  ReadAhead(const os::File& file, uint64_t offset, uint64_t size, std::vector<uint8_t>& buffer);
  ReadAhead(const ReadAhead&) = delete;
  ReadAhead& operator=(const ReadAhead&) = delete;

  // The next step; it lives until the next call. After an end or an error there is none.
  ReadStep Next();

 private:
  // Asks the OS to prefetch what comes after the next step.
  void Announce();

  const os::File& file_;
  uint64_t offset_;
  const uint64_t end_;
  uint8_t* const step_;
  // The end of the range that has been prefetched.
  uint64_t announced_;
};

}  // namespace quantd

#endif
