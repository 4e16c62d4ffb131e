#include "layer/mapped-file.h"

namespace quantd {

MappedFile::~MappedFile() {
  if (!path_.empty() && memory_ != nullptr) os::Unmap(memory_, end_ - begin_);
}

FileError MappedFile::Open(const char* path, uint64_t begin, uint64_t end) {
  os::File file;
  if (const int error = file.Open(path)) return {error, "open"};
  os::FileStatus status;
  if (const int error = file.Stat(status)) return {error, "fstat"};
  if (status.kind != os::FileKind::kRegular) return {os::kInvalidArgument, "open"};
  if (status.size < end) return {os::kNoData, "mmap"};
  path_ = path;
  id_ = status.id;
  begin_ = begin - begin % os::MapAlignment();
  end_ = end;
  void* memory = nullptr;
  if (const int error = file.Map(begin_, end_ - begin_, memory)) return {error, "mmap"};
  memory_ = static_cast<uint8_t*>(memory);
  return {};
}

FileError MappedFile::Borrow(std::span<const uint8_t> memory, uint64_t end) {
  if (memory.size() < end) return {os::kNoData, "mmap"};
  memory_ = const_cast<uint8_t*>(memory.data());
  return {};
}

void MappedFile::Announce(uint64_t offset, uint64_t size) const {
  if (path_.empty()) return;
  const uint64_t start = offset - offset % os::MapAlignment();
  os::PrefetchMapped(memory_ + (start - begin_), offset + size - start);
}

bool MappedFile::IsIntact() const {
  // A file that was deleted or replaced stays mapped as it was.
  os::File file;
  if (file.Open(path_.c_str()) != 0) return true;
  os::FileStatus status;
  if (file.Stat(status) != 0) return false;
  return status.id != id_ || status.size >= end_;
}

}  // namespace quantd
