// The matmul kernels of the forward pass, DET-1.md §6, for one instruction set.
//
//   gathered rows ──pack──▶ panels: tokens side by side ──multiply──▶ one chain per (token, row)
//
// Tokens are the lanes; a weight is broadcast to all of them in place. Chains are independent, so
// neither the width of the lanes nor any split changes a bit. Read next: forward.h for what each
// function promises, matmul-tile.h for the innermost loop.
#ifndef QUANTD_FORWARD_MATMUL_H_
#define QUANTD_FORWARD_MATMUL_H_

#include "forward/forward.h"

// The sets that extend avx512 have their own bfloat16 matmul, and share all its other kernels.
#if defined(__AVX512BF16__)
#define QUANTD_BASE_ISA avx512
#else
#define QUANTD_BASE_ISA QUANTD_ISA
#endif

namespace quantd::QUANTD_BASE_ISA {

extern const MatmulKernel kF32Matmuls;
extern const MatmulKernel kF16Matmuls;

}  // namespace quantd::QUANTD_BASE_ISA

namespace quantd::QUANTD_ISA {

extern const MatmulKernel kBf16Matmuls;

bool NeedsFlush(const uint8_t* weights, size_t count);
void Flush(const uint8_t* weights, size_t count, uint8_t* into);

}  // namespace quantd::QUANTD_ISA

#endif
