// Sets the floating-point rounding and flush modes for a job, whatever the thread had.
//
// A library linked with fast-math options may set flush-to-zero in the process that loads it, and
// new threads inherit it. The guard sets nearest-even with subnormals kept, and restores the
// previous modes.
#ifndef QUANTD_CPU_FP_ENVIRONMENT_H_
#define QUANTD_CPU_FP_ENVIRONMENT_H_

#include <stdint.h>

#if defined(__x86_64__)
#include <xmmintrin.h>
#endif

namespace quantd {
namespace {

class FpEnvironment {
 public:
  FpEnvironment() : before_(Read()) { Write(kControlled); }
  ~FpEnvironment() { Write(before_); }
  FpEnvironment(const FpEnvironment&) = delete;
  FpEnvironment& operator=(const FpEnvironment&) = delete;

 private:
#if defined(__x86_64__)
  using State = uint32_t;
  static constexpr State kControlled = 0x1F80;  // All exceptions masked, no DAZ, no FTZ.
  static State Read() { return _mm_getcsr(); }
  static void Write(State state) { _mm_setcsr(state); }
#elif defined(__aarch64__)
  using State = uint64_t;
  static constexpr State kControlled = 0;
  static State Read() {
    State state;
    __asm__ volatile("mrs %0, fpcr" : "=r"(state));
    return state;
  }
  static void Write(State state) { __asm__ volatile("msr fpcr, %0" : : "r"(state)); }
#else
#error "quantd runs on x86-64 and aarch64"
#endif
  State before_;
};

}  // namespace
}  // namespace quantd

#endif
