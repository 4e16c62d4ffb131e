// Stopwatches: seconds since construction.
#ifndef QUANTD_SYSTEM_STOPWATCH_H_
#define QUANTD_SYSTEM_STOPWATCH_H_

#include <chrono>

#include "system/system.h"

namespace quantd {

// Wall-clock time.
class Stopwatch {
 public:
  double Seconds() const {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - start_).count();
  }

 private:
  const std::chrono::steady_clock::time_point start_ = std::chrono::steady_clock::now();
};

// CPU time of this thread, which excludes other programs. It is too slow and too coarse for
// anything shorter than a job.
class CpuStopwatch {
 public:
  double Seconds() const { return os::ThreadCpuSeconds() - start_; }

 private:
  const double start_ = os::ThreadCpuSeconds();
};

}  // namespace quantd

#endif
