// MXFP4, NVFP4: 4-bit floats with an 8-bit scale (mxfp4-nvfp4.cpp).
#ifndef QUANTD_MATH_QUANTIZE_MXFP4_NVFP4_H_
#define QUANTD_MATH_QUANTIZE_MXFP4_NVFP4_H_

#include "math/quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeMXFP4;
QuantizeFunction QuantizeNVFP4;

}  // namespace quantd::QUANTD_ISA

#endif
