// The daemon's side of the channel: copies and launches, which run in the background.
//
// Pointers to the card's memory are never read here. After the first failure every call does nothing, so
// callers only need to look when they use a result.
#ifndef QUANTD_GPU_LINK_DEVICE_H_
#define QUANTD_GPU_LINK_DEVICE_H_

#include <map>
#include <string>
#include <vector>

#include "cpu/executor/thread-team.h"
#include "gpu/link/channel.h"

namespace quantd::gpu {

struct Failure {
  enum Kind { kNone, kCrash, kHang, kMemory };
  Kind kind = kNone;
  std::string why;
};

struct DeviceLimits {
  // Without any progress for this long, the card counts as hung. Compiling may take ten times as long.
  std::chrono::milliseconds patience;
  uint64_t launch_operations = kLaunchOperationsMax;
};

class Device {
 public:
  Device(Channel& channel, Team& team, const DeviceLimits& limits)
      : channel_(channel), team_(team), limits_(limits) {}

  // Waits until the other process has opened the card.
  bool Open();
  const Failure& failure() const { return failure_; }
  bool IsFine() const { return failure_.kind == Failure::kNone; }
  void Fail(Failure::Kind kind, std::string why);
  // On any thread: the other process has ended.
  void Lose() { is_lost_ = true; }

  // Loading a kernel can take memory, so callers do it before they ask how much is available.
  uint32_t Load(const Kernel& kernel);
  bool HasLoaded(const Kernel& kernel) const;
  size_t AvailableBytes();
  uint8_t* Allocate(size_t bytes);  // Null if the memory is short.
  void Free(void* memory);

  // Chooses the queue of the copies and launches that follow.
  void UseQueue(uint32_t queue) { queue_ = queue; }
  // `from` is free again when it returns.
  void Upload(void* into, const void* from, size_t bytes);
  // `into` is written at any time until Finish.
  void Download(void* into, const void* from, size_t bytes);
  void Clear(void* memory, size_t bytes);
  // Splits the items into launches within the limit of operations.
  void Launch(const Kernel& kernel, size_t items, uint64_t item_operations, const void* argument,
              size_t argument_bytes);
  // Waits for everything. Returns IsFine().
  bool Finish();

  // A memcpy on several threads.
  void Copy(void* into, const void* from, size_t bytes);

 private:
  struct Delivery {
    void* into;
    size_t staged_at;
    size_t bytes;
  };
  struct Segment {
    bool is_marked = false;
    std::vector<Delivery> deliveries;
  };

  template <typename Condition>
  bool Await(const Condition& condition, int patiences = 1);
  void Post(const Command& command);
  uint64_t Ask(const Command& command, int patiences = 1);
  // Returns the offset of up to `bytes` staged bytes, and lowers `bytes` to their number.
  size_t Stage(size_t& bytes);
  void Deliver(Segment& segment);

  Channel& channel_;
  Team& team_;
  const DeviceLimits limits_;
  Failure failure_;
  std::atomic<bool> is_lost_{false};
  std::map<std::string, uint32_t> kernels_;
  uint32_t queue_ = 0;
  uint64_t posted_ = 0;
  uint64_t queued_operations_ = 0;
  Segment segments_[kSegments];
  uint32_t segment_ = 0;
  size_t staged_bytes_ = 0;  // Of that segment.
};

}  // namespace quantd::gpu

#endif
