// Q1_0, Q2_0, TQ1_0, TQ2_0: blocks whose elements are one of two or three multiples of the scale.
#ifndef QUANTD_MATH_QUANTIZE_Q1_0_Q2_0_TQ1_0_TQ2_0_H_
#define QUANTD_MATH_QUANTIZE_Q1_0_Q2_0_TQ1_0_TQ2_0_H_

#include "math/quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeTQ1_0;
QuantizeFunction QuantizeTQ2_0;
QuantizeFunction QuantizeQ1_0;
QuantizeFunction QuantizeQ2_0;

}  // namespace quantd::QUANTD_ISA

#endif
