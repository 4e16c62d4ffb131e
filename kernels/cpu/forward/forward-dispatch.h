// Detects which forward-pass tables this CPU supports, and chooses the one to use.
#ifndef QUANTD_CPU_FORWARD_FORWARD_DISPATCH_H_
#define QUANTD_CPU_FORWARD_FORWARD_DISPATCH_H_

#include <vector>

#include "math/forward/forward.h"

namespace quantd {

// Returns the table that goes with the kernels called `isa`, or null if it was not built or does not run
// here. The CPU's fastest set also gets the fastest integer upgrade that passes its self-test, which
// the first call finds in a few milliseconds. A slower set that is asked for stays plain.
const ForwardKernels* PickForward(const char* isa);

// The integer kernels with dot products or matrix instructions that go with a set and run here.
std::vector<const IntegerKernels*> ListIntegerUpgrades(const char* isa);

// Returns the table of this name without an upgrade, or null as above.
const ForwardKernels* FindForward(const char* name);

// Every table that was built and that this CPU supports, fastest first, null-terminated.
const ForwardKernels* const* RunnableForward();

// The names of those that were built and that this CPU does not support, null-terminated.
const char* const* LackingForward();

}  // namespace quantd

#endif
