// A team of threads that share one parallel loop, whose work items may run in any order.
//
//   ForEach(count, stop, turn) ──▶ turn(index, member), each index once, on any free thread
//
// The pool of thread-pool.h runs many small tasks side by side; a layer is one task that wants every core,
// and must leave that pool free for hashing. Read next: executor.cpp.
#ifndef QUANTD_CPU_EXECUTOR_THREAD_TEAM_H_
#define QUANTD_CPU_EXECUTOR_THREAD_TEAM_H_

#include <stddef.h>
#include <stdint.h>

#include <atomic>
#include <condition_variable>
#include <mutex>
#include <thread>
#include <vector>

namespace quantd {

// While this exists, every team computes on one thread less. A quantization that overlaps with a
// pass thus stays within the user's number of threads.
class CoreClaim {
 public:
  CoreClaim();
  ~CoreClaim();
  CoreClaim(const CoreClaim&) = delete;
  CoreClaim& operator=(const CoreClaim&) = delete;
};

class Team {
 public:
  // The thread that calls ForEach is one of them, the others sleep between two loops.
  explicit Team(uint32_t threads);
  // No loop may be running.
  ~Team();
  Team(const Team&) = delete;
  Team& operator=(const Team&) = delete;

  uint32_t size() const { return size_; }

  // turn(index, member) for each index below `count`, member below size(); returns when all have
  // ended. When `stop` is set, no further work item starts. One caller at a time.
  template <typename WorkItem>
  void ForEach(size_t count, const std::atomic<bool>& stop, const WorkItem& work_item) {
    const auto call = [](const void* context, size_t index, size_t member) {
      (*static_cast<const WorkItem*>(context))(index, member);
    };
    Loop loop{count, stop, call, &work_item, {}};
    Run(loop);
  }

 private:
  struct Loop {
    const size_t count;
    const std::atomic<bool>& stop;
    void (*const call)(const void* context, size_t index, size_t member);
    const void* const context;
    std::atomic<size_t> next;

    bool HasWork() const { return next < count && !stop; }
  };

  void Run(Loop& loop);
  void TakeWorkItems(Loop& loop, size_t member) const;
  void Serve(size_t member);
  bool HasCore(size_t member) const;
  void WaitForCore(size_t member) const;

  const uint32_t size_;
  std::mutex mutex_;
  std::condition_variable begun_;
  std::condition_variable left_;
  // The loop that may be joined, or null.
  Loop* loop_ = nullptr;
  // Threads that have joined it, besides the caller.
  size_t inside_ = 0;
  std::atomic<bool> ending_{false};
  std::vector<std::thread> others_;
};

}  // namespace quantd

#endif
