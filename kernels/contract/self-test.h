// Tests every kernel against a stored hash, so that a broken CPU, emulator or build is found before
// it computes a block. Two tables of one process are never merely compared with each other: under a
// wrong floating-point state both would be wrong alike.
#ifndef QUANTD_CONTRACT_SELF_TEST_H_
#define QUANTD_CONTRACT_SELF_TEST_H_

#include <string>

#include "cpu/dispatch.h"

namespace quantd {

// SHA-256 of the output of a kernel, which must exist, for every kind of sample, in hex.
std::string HashKernel(const Kernels& kernels, uint32_t format, bool weighted);

// The name under which the hash of HashFarValues is stored, beside those of the formats.
inline constexpr char kFarValues[] = "far values";

// SHA-256 of the affine formats' blocks for outliers with zero importance. Folding it into the hashes
// of the types would change the digests in stored journals and lockfiles.
std::string HashFarValues(const Kernels& kernels);

inline constexpr char kRefined[] = "refined";

// SHA-256 of refined blocks of every format that has them.
std::string HashRefined(const Kernels& kernels);

inline constexpr char kScaled[] = "scaled";

// SHA-256 of refined blocks of scaled channels, and of kept grids.
std::string HashScaled(const Kernels& kernels);

// SHA-256 of the floats that random blocks of a format stand for.
std::string HashDequantizer(DequantizeBlocks dequantize, uint32_t format);

// Null when every kernel of the table, those of the forward pass that go with it, and every SHA-256
// implementation give what is stored; otherwise the name of the first that does not.
const char* RunSelfTest(const Kernels& kernels);

}  // namespace quantd

#endif
