#include "cpu/executor/thread-team.h"

#include "cpu/fp-environment.h"
#include "system/system.h"

namespace quantd {
namespace {

struct Claims {
  std::atomic<size_t> count{0};
  std::mutex mutex;
  std::condition_variable changed;

  void Notify() {
    const std::lock_guard<std::mutex> lock(mutex);
    changed.notify_all();
  }
};

// It is never destroyed, because threads may still wait on it when the process exits.
Claims& claims = *new Claims;

}  // namespace

CoreClaim::CoreClaim() { ++claims.count; }

CoreClaim::~CoreClaim() {
  --claims.count;
  claims.Notify();
}

Team::Team(uint32_t threads) : size_(threads) {
  others_.reserve(threads - 1);
  for (uint32_t member = 1; member < threads; ++member) {
    others_.emplace_back([this, member] { Serve(member); });
  }
}

Team::~Team() {
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    ending_ = true;
  }
  begun_.notify_all();
  claims.Notify();
  for (std::thread& thread : others_) thread.join();
}

// The caller always computes, so that a loop cannot starve.
bool Team::HasCore(size_t member) const { return member == 0 || member + claims.count < size_; }

void Team::WaitForCore(size_t member) const {
  if (HasCore(member)) return;
  std::unique_lock<std::mutex> lock(claims.mutex);
  claims.changed.wait(lock, [&] { return ending_ || HasCore(member); });
}

void Team::TakeWorkItems(Loop& loop, size_t member) const {
  while (!loop.stop.load(std::memory_order_relaxed) && HasCore(member)) {
    const size_t index = loop.next.fetch_add(1, std::memory_order_relaxed);
    if (index >= loop.count) return;
    loop.call(loop.context, index, member);
  }
}

void Team::Run(Loop& loop) {
  // Waking a thread takes longer than most single work items.
  if (loop.count < 2 || others_.empty()) {
    TakeWorkItems(loop, 0);
    return;
  }
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    loop_ = &loop;
  }
  if (loop.count >= size_) {
    begun_.notify_all();
  } else {
    for (size_t woken = 1; woken < loop.count; ++woken) begun_.notify_one();
  }
  TakeWorkItems(loop, 0);
  // Waits for the threads that joined, not for those that have not woken yet: on a busy machine
  // that can take longer than the loop.
  std::unique_lock<std::mutex> lock(mutex_);
  loop_ = nullptr;
  left_.wait(lock, [this] { return inside_ == 0; });
}

void Team::Serve(size_t member) {
  os::LowerPriority(os::Priority::kCompute);
  for (;;) {
    WaitForCore(member);
    std::unique_lock<std::mutex> lock(mutex_);
    begun_.wait(lock, [&] { return ending_ || (loop_ != nullptr && loop_->HasWork()); });
    if (ending_) return;
    Loop* const loop = loop_;
    ++inside_;
    lock.unlock();
    {
      const FpEnvironment controlled;
      TakeWorkItems(*loop, member);
    }
    lock.lock();
    if (--inside_ == 0) left_.notify_one();
  }
}

}  // namespace quantd
