// Maps a byte range of a file read-only (mmap).
//
//   path, range ──▶ Open ──▶ At(offset)
//
// The range is compared with the file's size first, because touching a page past the end of a file
// kills the process. A file that shrinks later still does: IsIntact rechecks before each use, which
// leaves a short race. Truncating a checkpoint during a run breaks it anyway.
#ifndef QUANTD_LAYER_MAPPED_FILE_H_
#define QUANTD_LAYER_MAPPED_FILE_H_

#include <stddef.h>
#include <stdint.h>

#include <span>
#include <string>

#include "system/system.h"

namespace quantd {

struct FileError {
  int error = 0;             // errno; ENODATA where the file ends early; 0 is none.
  const char* syscall = "";  // Which call gave it.
};

class MappedFile {
 public:
  MappedFile() = default;
  ~MappedFile();
  MappedFile(const MappedFile&) = delete;
  MappedFile& operator=(const MappedFile&) = delete;

  // Bytes [begin, end) of a regular file, begin < end. Call once.
  FileError Open(const char* path, uint64_t begin, uint64_t end);
  // In place of Open: the first `end` bytes of this memory stand for a file.
  FileError Borrow(std::span<const uint8_t> memory, uint64_t end);
  // Where the byte at `offset` of the file is; offset is in the range.
  const uint8_t* At(uint64_t offset) const { return memory_ + (offset - begin_); }
  // Asks the OS to prefetch bytes [offset, offset + size) of the range. Only a hint.
  void Announce(uint64_t offset, uint64_t size) const;
  // Whether the file still has the whole range.
  bool IsIntact() const;

 private:
  // No descriptor stays open: a worker may map tens of thousands of files.
  std::string path_;
  os::FileId id_;
  uint8_t* memory_ = nullptr;
  uint64_t begin_ = 0;  // At the beginning of a page.
  uint64_t end_ = 0;
};

}  // namespace quantd

#endif
