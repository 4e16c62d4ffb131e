// Tests integer matmuls and Gram matrices against stored hashes before they are trusted. The hashes
// are those of cluster-tests/reference/integers.test.ts, which takes the same samples.
#ifndef QUANTD_CONTRACT_INTEGER_SELF_TEST_H_
#define QUANTD_CONTRACT_INTEGER_SELF_TEST_H_

#include "math/forward/forward.h"

namespace quantd {

// Null when every kernel of the table gives what is stored; otherwise the name of the first that
// does not.
const char* RunIntegerSelfTest(const IntegerKernels& kernels);

}  // namespace quantd

#endif
