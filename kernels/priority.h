// Lowers the priority of compute threads below anything interactive.
#ifndef QUANTD_PRIORITY_H_
#define QUANTD_PRIORITY_H_

#if defined(__linux__)
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>
#endif

namespace quantd {
namespace {

// Below the event loop and everything interactive, above idle-priority work.
[[maybe_unused]] constexpr int kNiceness = 10;
// For a thread that works briefly between waits, and that all others ultimately wait for.
[[maybe_unused]] constexpr int kNicenessOfReader = 5;

// Applies to the calling thread.
[[maybe_unused]] void LowerPriority([[maybe_unused]] int niceness = kNiceness) {
#if defined(__linux__)
  // On Linux niceness belongs to a thread. Failure to set it is ignored.
  const auto thread = static_cast<id_t>(syscall(SYS_gettid));
  [[maybe_unused]] const int ignored = setpriority(PRIO_PROCESS, thread, niceness);
#endif
}

}  // namespace
}  // namespace quantd

#endif
