#include "executor/mapped-file.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

namespace quantd {
namespace {

uint64_t PageBytes() {
  const long bytes = sysconf(_SC_PAGESIZE);
  return bytes > 0 ? static_cast<uint64_t>(bytes) : 4096;
}

}  // namespace

MappedFile::~MappedFile() {
  if (memory_ != nullptr) munmap(memory_, static_cast<size_t>(end_ - begin_));
}

FileError MappedFile::Open(const char* path, uint64_t begin, uint64_t end) {
  // A pipe must not wait for a writer.
  const int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (file < 0) return {errno, "open"};
  path_ = path;
  const FileError error = Map(file, begin, end);
  close(file);
  return error;
}

FileError MappedFile::Map(int file, uint64_t begin, uint64_t end) {
  struct stat status;
  if (fstat(file, &status) != 0) return {errno, "fstat"};
  if (!S_ISREG(status.st_mode)) return {EINVAL, "open"};
  if (static_cast<uint64_t>(status.st_size) < end) return {ENODATA, "mmap"};
  device_ = status.st_dev;
  inode_ = status.st_ino;
  begin_ = begin - begin % PageBytes();
  end_ = end;
  void* const memory = mmap(nullptr, static_cast<size_t>(end_ - begin_), PROT_READ, MAP_SHARED,
                            file, static_cast<off_t>(begin_));
  if (memory == MAP_FAILED) return {errno, "mmap"};
  memory_ = static_cast<uint8_t*>(memory);
  return {};
}

void MappedFile::Announce(uint64_t offset, uint64_t size) const {
  const uint64_t start = offset - offset % PageBytes();
  // Not MADV_SEQUENTIAL: such pages are evicted first, and each micro-batch needs them again.
  madvise(memory_ + (start - begin_), static_cast<size_t>(offset + size - start), MADV_WILLNEED);
}

bool MappedFile::IsIntact() const {
  // A file that was deleted or replaced stays mapped as it was.
  const int file = open(path_.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (file < 0) return true;
  struct stat status;
  const int failed = fstat(file, &status);
  close(file);
  if (failed != 0) return false;
  if (status.st_dev != device_ || status.st_ino != inode_) return true;
  return static_cast<uint64_t>(status.st_size) >= end_;
}

}  // namespace quantd
