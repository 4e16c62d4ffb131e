// The memory that the daemon shares with the process that drives the card.
//
//   Device (daemon) ──▶ commands, staged bytes ──▶ Serve (its own process) ──▶ Driver
//
// A driver that crashes or hangs thus costs only that process, and the card is free when it has ended. Copies
// to a card go through pinned memory anyway, so sharing that memory adds none.
#ifndef QUANTD_GPU_LINK_CHANNEL_H_
#define QUANTD_GPU_LINK_CHANNEL_H_

#include <atomic>
#include <chrono>
#include <thread>

#include "gpu/device/launch.h"

namespace quantd::gpu {

// What stays free on a card for the desktop and other programs.
inline constexpr size_t kFreeBytesMin = size_t{1} << 30;

// One segment is filled while the card copies from the others.
inline constexpr uint32_t kSegments = 4;
inline constexpr size_t kSegmentBytes = 16 << 20;
// Launches on different queues may overlap. Queue 0 waits for all others, and they wait for it.
inline constexpr uint32_t kQueues = 9;
inline constexpr size_t kArgumentBytesMax = 256;

enum class Action : uint32_t {
  kLoad,         // The payload has the names of a module and of a kernel. Answers with the kernel's number.
  kFreeMemory,   // Answers with the bytes that may be allocated.
  kAllocate,     // Answers with an address, or 0.
  kFree,
  kUpload,
  kDownload,
  kClear,
  kLaunch,       // The payload is the kernel's first argument.
  kMark,         // Notes that all earlier commands are done with a segment.
  kAwaitMark,
  kSynchronize,
};

struct Command {
  Action action;
  uint32_t queue = 0;
  uint32_t index = 0;  // Of a kernel or a segment.
  uint32_t groups = 0;
  uint32_t threads = 0;
  uint64_t address = 0;
  uint64_t staged_at = 0;
  uint64_t bytes = 0;
  LaunchPart part = {};
  alignas(16) char payload[kArgumentBytesMax] = {};
};

struct Channel {
  static constexpr uint64_t kCommands = 2048;
  enum State : uint32_t { kStarting, kReady, kFailed };

  std::atomic<State> state;
  alignas(64) std::atomic<uint64_t> posted;
  alignas(64) std::atomic<uint64_t> done;
  uint64_t answer;  // Of the last command that has one.
  char error[512];
  Command commands[kCommands];
  alignas(4096) uint8_t staging[kSegments * kSegmentBytes];
};

// One step of polling, after so long a wait. It costs no core while the other side is busy.
inline void Pause(std::chrono::steady_clock::duration waited) {
  using namespace std::chrono_literals;
  if (waited < 100us) return std::this_thread::yield();
  std::this_thread::sleep_for(waited < 200ms ? 50us : 2000us);
}

}  // namespace quantd::gpu

#endif
