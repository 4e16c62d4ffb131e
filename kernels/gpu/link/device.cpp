#include "gpu/link/device.h"

#include <string.h>

#include <algorithm>
#include <utility>

namespace quantd::gpu {
namespace {

using Clock = std::chrono::steady_clock;

constexpr int kCompilingPatiences = 10;
// Launches of the largest size that may be under way, so that no wait is long enough to look like a hang.
constexpr uint64_t kQueuedLaunchesMax = 32;
constexpr size_t kStagedAlignment = 256;
constexpr size_t kCopiedBytes = 1 << 20;
constexpr uint32_t kLongItemThreads = 64;

uint64_t AddressOf(const void* memory) { return reinterpret_cast<uintptr_t>(memory); }

std::string NamesOf(const Kernel& kernel) { return std::string(kernel.module) + '\0' + kernel.name; }

}  // namespace

template <typename Condition>
bool Device::Await(const Condition& condition, int patiences) {
  uint64_t done = channel_.done;
  for (auto since = Clock::now(); IsFine() && !condition();) {
    const auto now = Clock::now();
    const uint64_t before = std::exchange(done, channel_.done);
    if (done != before) since = now;
    if (channel_.state == Channel::kFailed) {
      Fail(Failure::kCrash, channel_.error);
    } else if (is_lost_) {
      Fail(Failure::kCrash, "its driver has crashed");
    } else if (now - since > patiences * limits_.patience) {
      Fail(Failure::kHang, "it has stopped answering");
    }
    Pause(now - since);
  }
  return IsFine();
}

bool Device::Open() {
  return Await([&] { return channel_.state == Channel::kReady; }, kCompilingPatiences);
}

void Device::Fail(Failure::Kind kind, std::string why) {
  if (IsFine()) failure_ = {kind, std::move(why)};
}

void Device::Post(const Command& command) {
  if (!Await([&] { return posted_ - channel_.done < Channel::kCommands; })) return;
  channel_.commands[posted_ % Channel::kCommands] = command;
  channel_.posted = ++posted_;
}

uint64_t Device::Ask(const Command& command, int patiences) {
  Post(command);
  return Await([&] { return channel_.done == posted_; }, patiences) ? channel_.answer : 0;
}

uint32_t Device::Load(const Kernel& kernel) {
  const std::string names = NamesOf(kernel);
  const auto [known, is_new] = kernels_.try_emplace(names);
  if (is_new) {
    Command command = {Action::kLoad};
    names.copy(command.payload, names.size());
    known->second = static_cast<uint32_t>(Ask(command, kCompilingPatiences));
  }
  return known->second;
}

bool Device::HasLoaded(const Kernel& kernel) const { return kernels_.contains(NamesOf(kernel)); }

size_t Device::AvailableBytes() { return Ask({Action::kFreeMemory}); }

uint8_t* Device::Allocate(size_t bytes) {
  return reinterpret_cast<uint8_t*>(Ask({.action = Action::kAllocate, .bytes = bytes}));
}

void Device::Free(void* memory) { Post({.action = Action::kFree, .address = AddressOf(memory)}); }

void Device::Copy(void* into, const void* from, size_t bytes) {
  if (bytes <= kCopiedBytes) {
    memcpy(into, from, bytes);
    return;
  }
  const std::atomic<bool> never{false};
  team_.ForEach((bytes + kCopiedBytes - 1) / kCopiedBytes, never, [&](size_t index, size_t) {
    const size_t at = index * kCopiedBytes;
    memcpy(static_cast<uint8_t*>(into) + at, static_cast<const uint8_t*>(from) + at,
           std::min(kCopiedBytes, bytes - at));
  });
}

void Device::Deliver(Segment& segment) {
  for (const auto& [into, staged_at, bytes] : segment.deliveries) {
    if (IsFine()) Copy(into, channel_.staging + staged_at, bytes);
  }
  segment = {};
}

size_t Device::Stage(size_t& bytes) {
  if (staged_bytes_ == kSegmentBytes) {
    Post({.action = Action::kMark, .index = segment_});
    segments_[segment_].is_marked = true;
    segment_ = (segment_ + 1) % kSegments;
    staged_bytes_ = 0;
    if (segments_[segment_].is_marked) Ask({.action = Action::kAwaitMark, .index = segment_});
    Deliver(segments_[segment_]);
  }
  const size_t at = segment_ * kSegmentBytes + staged_bytes_;
  bytes = std::min(bytes, kSegmentBytes - staged_bytes_);
  staged_bytes_ += (bytes + kStagedAlignment - 1) / kStagedAlignment * kStagedAlignment;
  return at;
}

void Device::Upload(void* into, const void* from, size_t bytes) {
  for (size_t done = 0; done < bytes;) {
    size_t some = bytes - done;
    const size_t at = Stage(some);
    if (!IsFine()) return;
    Copy(channel_.staging + at, static_cast<const uint8_t*>(from) + done, some);
    Post({.action = Action::kUpload, .queue = queue_, .address = AddressOf(into) + done,
          .staged_at = at, .bytes = some});
    done += some;
  }
}

void Device::Download(void* into, const void* from, size_t bytes) {
  for (size_t done = 0; done < bytes && IsFine();) {
    size_t some = bytes - done;
    const size_t at = Stage(some);
    Post({.action = Action::kDownload, .queue = queue_, .address = AddressOf(from) + done,
          .staged_at = at, .bytes = some});
    segments_[segment_].deliveries.push_back({static_cast<uint8_t*>(into) + done, at, some});
    done += some;
  }
}

void Device::Clear(void* memory, size_t bytes) {
  if (bytes == 0) return;
  Post({.action = Action::kClear, .queue = queue_, .address = AddressOf(memory), .bytes = bytes});
}

void Device::Launch(const Kernel& kernel, size_t items, uint64_t item_operations,
                    const void* argument, size_t argument_bytes) {
  Command command = {.action = Action::kLaunch, .queue = queue_, .index = Load(kernel)};
  memcpy(command.payload, argument, argument_bytes);
  command.threads = kernel.layout == Layout::kLongItems ? kLongItemThreads : kGroupThreads;
  const uint32_t group_items = kernel.layout == Layout::kGroups ? 1 : command.threads;
  item_operations = std::max<uint64_t>(item_operations, 1);
  const size_t most = std::max<size_t>(1, limits_.launch_operations / item_operations);
  for (size_t first = 0; first < items; first += most) {
    const size_t count = std::min(most, items - first);
    command.groups = static_cast<uint32_t>((count + group_items - 1) / group_items);
    command.part = {static_cast<uint32_t>(first), static_cast<uint32_t>(first + count),
                    count * item_operations};
    Post(command);
    queued_operations_ += command.part.operations;
    if (queued_operations_ < kQueuedLaunchesMax * kLaunchOperationsMax) continue;
    Post({Action::kSynchronize});
    queued_operations_ = 0;
  }
}

bool Device::Finish() {
  Ask({Action::kSynchronize});
  for (Segment& segment : segments_) Deliver(segment);
  staged_bytes_ = 0;
  queued_operations_ = 0;
  return IsFine();
}

}  // namespace quantd::gpu
