// What the host and a kernel know of a launch.
#ifndef QUANTD_GPU_DEVICE_LAUNCH_H_
#define QUANTD_GPU_DEVICE_LAUNCH_H_

#include <stddef.h>
#include <stdint.h>

namespace quantd::gpu {

// No launch has more operations, of which a matrix unit's multiplication is a sixteenth. An RTX 3050 does
// three trillion a second, so this takes it a tenth of a second at a ninth of its peak. The desktop
// waits for a launch, and Windows resets a card after two seconds.
inline constexpr uint64_t kLaunchOperationsMax = uint64_t{1} << 35;

inline constexpr int kGroupThreads = 256;
// Of a group that sums along rows.
inline constexpr uint32_t kGroupRows = 16;

enum class Layout : uint32_t {
  kItems,      // A thread for each item.
  kLongItems,  // The same in small groups, so that a few thousand items reach all processors.
  kGroups,     // kGroupThreads threads for each item.
};

struct Kernel {
  const char* module;
  const char* name;
  Layout layout;
};

// The second argument of every kernel: the items of this launch.
struct LaunchPart {
  uint32_t first;
  uint32_t end;
  uint64_t operations;
};

// Names the kernel that takes the struct in which it stands.
#define QUANTD_KERNEL_OF(module, name, layout) \
  static constexpr Kernel kKernel = {module, #name, Layout::layout}

}  // namespace quantd::gpu

#endif
