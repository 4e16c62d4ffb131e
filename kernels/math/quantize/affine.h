// Q2_K, Q4_K, Q5_K, Q4_1, Q5_1: blocks with a scale and a minimum (affine.cpp).
#ifndef QUANTD_MATH_QUANTIZE_AFFINE_H_
#define QUANTD_MATH_QUANTIZE_AFFINE_H_

#include "math/quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeQ4_1;
QuantizeFunction QuantizeQ5_1;
QuantizeFunction QuantizeQ2_K;
QuantizeFunction QuantizeQ4_K;
QuantizeFunction QuantizeQ5_K;
QuantizeFunction QuantizeRoughQ2_K;
QuantizeFunction QuantizeRoughQ4_K;
QuantizeFunction QuantizeRoughQ5_K;

}  // namespace quantd::QUANTD_ISA

#endif
