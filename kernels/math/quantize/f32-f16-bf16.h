// F32, F16, BF16: unquantized elements (f32-f16-bf16.cpp).
#ifndef QUANTD_MATH_QUANTIZE_F32_F16_BF16_H_
#define QUANTD_MATH_QUANTIZE_F32_F16_BF16_H_

#include "math/quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeF32;
QuantizeFunction QuantizeF16;
QuantizeFunction QuantizeBF16;
DequantizeFunction DequantizeF32;
DequantizeFunction DequantizeF16;
DequantizeFunction DequantizeBF16;
FindFunction FindNonFiniteF32;
FindFunction FindNonFiniteF16;
FindFunction FindNonFiniteBF16;

}  // namespace quantd::QUANTD_ISA

#endif
