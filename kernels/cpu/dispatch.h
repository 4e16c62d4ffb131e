// Detects which kernels this CPU supports, and chooses the ones to use.
#ifndef QUANTD_CPU_DISPATCH_H_
#define QUANTD_CPU_DISPATCH_H_

#include <span>

#include "hash/crc32c.h"
#include "math/kernels.h"
#include "hash/sha256.h"

namespace quantd {

// The fastest table that was built and that this CPU supports, or the one called `forced`; null
// when that one was not built or does not run here.
const Kernels* PickKernels(const char* forced);

// Every table that was built and that this CPU supports, fastest first, null-terminated.
const Kernels* const* RunnableKernels();

// Every table that was built and that this CPU does not support, fastest first, null-terminated.
const Kernels* const* LackingKernels();

// Whether this CPU runs code that was compiled for `set`, built or not.
bool CpuRuns(const char* set);

// Every SHA-256 implementation that this CPU supports, fastest first.
std::span<const Sha256Code> RunnableSha256();

// The same for checksums.
std::span<const ChecksumCode> RunnableChecksums();

// The name of the SHA-256 implementation that was built and that this CPU does not support, or
// null.
const char* LackingSha256();

// Pretends from now on that the CPU lacks `sets`, a comma-separated list (`avx512,sha-ni`), or
// nothing if null. For the check and bench programs, before any other call.
void FeignCpuWithout(const char* sets);

}  // namespace quantd

#endif
