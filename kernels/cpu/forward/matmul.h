// The matmul in binary32, DET-1.md §6, for one instruction set.
//
//   gathered rows ──pack──▶ panels: tokens side by side ──multiply──▶ one chain per (token, row)
//
// Tokens are the lanes; a weight is broadcast to all of them in place. Chains are independent, so
// neither the width of the lanes nor any split changes a bit. Read next: forward.h for what each
// function promises, matmul-tile.h for the innermost loop.
#ifndef QUANTD_CPU_FORWARD_MATMUL_H_
#define QUANTD_CPU_FORWARD_MATMUL_H_

#include "math/forward/forward.h"

namespace quantd::QUANTD_ISA {

extern const MatmulKernel kFloatMatmul;

}  // namespace quantd::QUANTD_ISA

#endif
