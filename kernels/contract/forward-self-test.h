// Tests every operation of the forward pass against a stored hash, as self-test.h does for the
// quantizers. The hashes are those of cluster-tests/reference/, which performs the same operations
// on the same samples in another language.
#ifndef QUANTD_CONTRACT_FORWARD_SELF_TEST_H_
#define QUANTD_CONTRACT_FORWARD_SELF_TEST_H_

#include <string>

#include "math/forward/forward.h"

namespace quantd {

// The name of an operation; null after the last.
const char* ForwardOperation(uint32_t operation);

// SHA-256 of an operation's output for its samples, in hex.
std::string HashForward(const ForwardKernels& kernels, uint32_t operation);

// Null when every operation of the table gives what is stored; otherwise the name of the first
// that does not.
const char* RunForwardSelfTest(const ForwardKernels& kernels);

}  // namespace quantd

#endif
