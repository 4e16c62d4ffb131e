// Tests every kind of matmul against a stored hash before it is trusted, above all vdpbf16ps and
// tdpbf16ps, whose internal behaviour is not fully specified.
#ifndef QUANTD_FORWARD_MATMUL_SELF_TEST_H_
#define QUANTD_FORWARD_MATMUL_SELF_TEST_H_

#include "forward/forward.h"
#include "hash/sha256.h"

namespace quantd {

// A row of finite numbers: bell-shaped, subnormal, around 1e30, around 2^-55, or with many zeros.
constexpr uint32_t kMatmulSampleKinds = 5;
void FillMatmulSample(uint32_t kind, uint64_t seed, size_t count, float* values);

// The nearest weights of a type to `values`.
void StoreWeights(WeightType type, const float* values, size_t count, uint8_t* into);
size_t WeightBytes(WeightType type);
const char* WeightName(WeightType type);

// SHA-256 of the table's output for the samples: a NUL-terminated hex string.
void HashMatmuls(const ForwardKernels& kernels, WeightType type,
                  char hash[2 * kSha256Bytes + 1]);

// Null when all matmuls of the table give what is stored; otherwise the name of the first weight
// type that fails. Takes a few milliseconds.
const char* RunMatmulSelfTest(const ForwardKernels& kernels);

}  // namespace quantd

#endif
