// Keeps memory from one layer to the next: fresh pages would cost more than the simple operations.
#ifndef QUANTD_CPU_BACKWARD_BUFFERS_H_
#define QUANTD_CPU_BACKWARD_BUFFERS_H_

#include <string.h>

#include <algorithm>
#include <map>
#include <memory>
#include <new>

#include "cpu/executor/thread-team.h"

namespace quantd {

// For one thread.
class BufferPool {
 public:
  struct GiveBack {
    BufferPool* pool;
    size_t count;
    void operator()(float* numbers) const { pool->free_.emplace(count, numbers); }
  };
  using Buffer = std::unique_ptr<float[], GiveBack>;

  BufferPool() = default;
  BufferPool(const BufferPool&) = delete;
  BufferPool& operator=(const BufferPool&) = delete;
  ~BufferPool() { Clear(); }

  // With any content.
  Buffer Take(size_t count) {
    const auto found = free_.lower_bound(count);
    if (found == free_.end() || found->first > 2 * count) {
      return {static_cast<float*>(operator new(count * sizeof(float), kAlignment)), {this, count}};
    }
    Buffer buffer(found->second, {this, found->first});
    free_.erase(found);
    return buffer;
  }

  Buffer Zeros(Team& team, size_t count) {
    Buffer buffer = Take(count);
    ForParts(team, count, [&](size_t at, size_t bytes) { memset(&buffer[at], 0, bytes); });
    return buffer;
  }

  Buffer Copy(Team& team, const float* from, size_t count) {
    Buffer buffer = Take(count);
    ForParts(team, count, [&](size_t at, size_t bytes) { memcpy(&buffer[at], from + at, bytes); });
    return buffer;
  }

  // Frees the buffers that have been given back.
  void Clear() {
    for (const auto& [count, numbers] : free_) operator delete(numbers, kAlignment);
    free_.clear();
  }

 private:
  template <typename Work>
  static void ForParts(Team& team, size_t count, const Work& work) {
    constexpr size_t kPart = 1 << 15;
    const std::atomic<bool> never{false};
    team.ForEach((count + kPart - 1) / kPart, never, [&](size_t index, size_t) {
      work(index * kPart, std::min(kPart, count - index * kPart) * sizeof(float));
    });
  }

  static constexpr std::align_val_t kAlignment{64};
  std::multimap<size_t, float*> free_;
};

using Buffer = BufferPool::Buffer;

}  // namespace quantd

#endif
