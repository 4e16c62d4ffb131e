// Declares the kernels for the instruction set being compiled. The build sets QUANTD_ISA to scalar,
// avx2, avx512 or neon.
//
// Each family has a header of its own, which declares its functions in this namespace by the
// types below: `QuantizeFunction QuantizeQ4_K;`
#ifndef QUANTD_MATH_QUANTIZE_QUANTIZERS_H_
#define QUANTD_MATH_QUANTIZE_QUANTIZERS_H_

#include "math/kernels.h"

#ifndef QUANTD_ISA
#error "kernel sources are compiled once per instruction set: see kernels/build.mjs"
#endif

namespace quantd::QUANTD_ISA {

// The functions that QuantizeRows, DequantizeBlocks and FindNonFinite of kernels.h point to.
using QuantizeFunction = size_t(const float* values, size_t rows, size_t columns,
                                const float* importance, uint8_t* into);
using DequantizeFunction = void(const uint8_t* blocks, size_t count, float* into);
using FindFunction = size_t(const uint8_t* source, size_t count);

// coordinate-descent.cpp
void Descend(const DescentRequest& request);
void ScaleGramRow(const uint8_t* from, float factor, const float* factors, size_t count,
                  float* into);
// lora/add-update.cpp
void AddUpdate(const UpdateTile& tile);

}  // namespace quantd::QUANTD_ISA

#include "math/quantize/affine.h"
#include "math/quantize/iq/quantizers.h"
#include "math/dequantize/dequantize.h"
#include "math/quantize/q3_k.h"
#include "math/quantize/q1_0-q2_0-tq1_0-tq2_0.h"
#include "math/quantize/mxfp4-nvfp4.h"
#include "math/quantize/iq4.h"
#include "math/quantize/f32-f16-bf16.h"
#include "math/quantize/q4_0-q5_0-q8_0-q6_k.h"

#endif
