// The temporary arrays of the jobs on one thread.
//
// A refining job needs tens of megabytes. The C library would give that memory back to the system
// after each job, and the next one would pay a page fault for every page.
#ifndef QUANTD_CPU_JOB_MEMORY_H_
#define QUANTD_CPU_JOB_MEMORY_H_

#include <stddef.h>
#include <stdint.h>

#include <memory>
#include <vector>

namespace quantd {

class JobMemory {
 public:
  // An array that is aligned to a cache line, and is not cleared. Arrays end in the reverse order
  // of their creation, as local variables and members do.
  template <typename Element>
  class Array {
   public:
    Array(JobMemory& memory, size_t count)
        : memory_(memory), data_(static_cast<Element*>(memory.Push(count * sizeof(Element)))) {}
    ~Array() { --memory_.used_; }
    Array(const Array&) = delete;
    Array& operator=(const Array&) = delete;

    Element* At(size_t index) const { return data_ + index; }

   private:
    JobMemory& memory_;
    Element* const data_;
  };

  // Call it only between jobs, when no array is in use.
  void Free() { blocks_.clear(); }

 private:
  struct alignas(64) Line {
    uint8_t bytes[64];
  };

  struct Block {
    std::unique_ptr<Line[]> lines;
    size_t count = 0;
  };

  void* Push(size_t bytes) {
    if (used_ == blocks_.size()) blocks_.emplace_back();
    Block& block = blocks_[used_];
    const size_t count = (bytes + sizeof(Line) - 1) / sizeof(Line);
    if (block.count < count) {
      block = {};
      block = {std::make_unique_for_overwrite<Line[]>(count), count};
    }
    ++used_;
    return block.lines.get();
  }

  std::vector<Block> blocks_;
  size_t used_ = 0;
};

}  // namespace quantd

#endif
