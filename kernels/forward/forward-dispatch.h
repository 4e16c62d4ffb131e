// Detects which forward-pass tables this CPU supports, and chooses the one to use.
#ifndef QUANTD_FORWARD_FORWARD_DISPATCH_H_
#define QUANTD_FORWARD_FORWARD_DISPATCH_H_

#include <vector>

#include "forward/forward.h"

namespace quantd {

// The table that goes with the kernels called `isa`: for avx512, amx or avx512bf16 where the CPU
// has it, its matmuls pass their self-test and are the fastest ones, which the first call finds out
// in a few milliseconds. The CPU's fastest set also gets the fastest integer upgrade that passes its
// self-test; a slower one that is asked for stays plain. Null when it was not built or does not run here.
const ForwardKernels* PickForward(const char* isa);

// The integer kernels with dot products or matrix instructions that go with a set and run here.
std::vector<const IntegerKernels*> ListIntegerUpgrades(const char* isa);

// The table of exactly this name; null as above. `avx512` is the one that does without bfloat16
// instructions.
const ForwardKernels* FindForward(const char* name);

// Every table that was built and that this CPU supports, fastest first, null-terminated.
const ForwardKernels* const* RunnableForward();

// The names of those that were built and that this CPU does not support, null-terminated.
const char* const* LackingForward();

}  // namespace quantd

#endif
