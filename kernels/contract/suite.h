// Hashes whole layers and whole jobs on any back end, and compares them with stored hashes.
//
// The other self-tests look at one kernel at a time. These also cover the order in which a back end takes
// tokens, experts, chunks, passes and heads.
#ifndef QUANTD_CONTRACT_SUITE_H_
#define QUANTD_CONTRACT_SUITE_H_

#include <string>

#include "contract/back-end.h"

namespace quantd {

// Such as "layer I8", "long layer I16" and "jobs Q4_K".
std::vector<std::string> ListSuite();

// The case of a format that can be refined.
std::string JobsName(uint32_t format);

// SHA-256, in hex. The name must be one of the suite.
std::string HashCase(BackEnd& back_end, const std::string& name);

// Empty for a name that the suite does not have.
std::string FindStoredHash(const std::string& name);

// What a CPU is tested with when it starts, after its kernels. Returns the name of a wrong case, or null.
const char* RunQuickSuite(BackEnd& back_end);

// Multiplications a second in a layer of I8 matmuls, with all copies; 0 if it fails.
double TimeMatmuls(BackEnd& back_end);

}  // namespace quantd

#endif
