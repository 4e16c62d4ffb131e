// The addon's own thread pool. Each task runs on one thread; tasks run in parallel.
//
//   Post(task) ──▶ a thread runs it ──▶ finished(context, task)   (read next: addon.cpp)
//
// Never libuv's pool: a handful of long kernels there would block every file read of the process.
// Besides the compute threads there is one for file I/O, so no core is idle while that one waits
// for a disk.
#ifndef QUANTD_ADDON_THREAD_POOL_H_
#define QUANTD_ADDON_THREAD_POOL_H_

#include <atomic>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>
#include <vector>

#include "cpu/job-memory.h"

namespace quantd {

class Pool;

// What a thread owns and lends to the task it runs.
struct Worker {
  Pool* pool = nullptr;
  JobMemory memory;                  // Kept for as long as there are tasks.
  std::vector<uint8_t> read_buffer;  // Grows once, at the first file.
  double urgent_seconds = 0;         // CPU seconds of short tasks that ran within another.
  int urgent_passes = 0;             // How often one was left waiting for a second.
};

// What a task cost the thread that ran it.
struct Spent {
  double compute = 0;  // CPU seconds.
  double hash = 0;     // CPU seconds.
  double digest = 0;   // CPU seconds, of those of `hash`: of blocks as they were made.
  double wait = 0;     // Wall seconds, for bytes of a file.
};

class Task {
 public:
  virtual ~Task() = default;
  // On a pool thread, under the controlled floating-point state.
  virtual void Run(Worker& worker) = 0;
  // For urgent tasks: runs this one together with another.
  virtual void RunBeside(Task& other, Worker& worker) {
    Run(worker);
    other.Run(worker);
  }
  // Any thread may set it; a running task checks it every few milliseconds.
  std::atomic<bool> stop{false};
  // Progress of a task that hashes a whole file; any thread may read it.
  std::atomic<uint64_t> bytes_done{0};
  // Whether it reads a file itself.
  virtual bool WaitsForDisk() const { return false; }
  // Whether it takes a millisecond at most and others wait for it.
  virtual bool IsUrgent() const { return false; }
  // Set by Run.
  Spent spent;
  // Set by the pool; read it after `finished`, or after Stop.
  bool ran = false;
};

class Pool {
 public:
  // Called on a pool thread when a task has run.
  using Finished = void (*)(void* context, Task* task);

  // Starts this many compute threads. The I/O thread starts with its first task.
  Pool(uint32_t threads, Finished finished, void* context);
  ~Pool() { Stop(); }
  Pool(const Pool&) = delete;
  Pool& operator=(const Pool&) = delete;

  // The pool borrows the task until `finished`, or until Stop has returned. Urgent tasks run before
  // all queued ones, on a thread that is idle or has a long task which polls for them. If there are
  // more cores than compute threads, the I/O thread runs them too.
  void Post(Task* task);
  // Called within a long task: runs urgent tasks.
  void RunUrgent(Worker& worker);
  // Drops queued tasks, waits for running ones (set their `stop` first) and joins the threads.
  void Stop();

 private:
  enum class Role { kComputes, kReads };

  void Begin(Role role);
  void BeginReading();
  bool IsForReader(const Task& task) const;
  void Work(Role role);
  bool IsIdle();
  // The first task for a thread of this role, and a second where two are run together; call with
  // the lock held. Null when there is none.
  Task* Next(Role role, Task*& second);
  void RunOne(Task* task, Worker& worker);
  void RunUpToTwo(Task* first, Task* second, Worker& worker);
  // Call with the lock held; null when nothing is urgent.
  Task* NextUrgent();

  const Finished finished_;
  void* const context_;
  std::mutex mutex_;
  // Signalled when there is work, or on shutdown.
  std::condition_variable for_computing_;
  std::condition_variable for_reader_;
  std::deque<Task*> waiting_;
  std::deque<Task*> urgent_;
  // The number of urgent tasks, readable without the lock.
  std::atomic<size_t> urgent_count_{0};
  bool stopping_ = false;
  // There are fewer compute threads than cores.
  const bool has_spare_core_;
  bool has_reader_ = false;
  // The I/O thread exists and is idle.
  bool reader_is_idle_ = false;
  std::vector<std::thread> threads_;
};

}  // namespace quantd

#endif
