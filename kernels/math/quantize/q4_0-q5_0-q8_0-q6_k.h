// Q4_0, Q5_0, Q8_0, Q6_K: blocks with a scale and no minimum.
#ifndef QUANTD_MATH_QUANTIZE_Q4_0_Q5_0_Q8_0_Q6_K_H_
#define QUANTD_MATH_QUANTIZE_Q4_0_Q5_0_Q8_0_Q6_K_H_

#include "math/quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeQ4_0;
QuantizeFunction QuantizeQ5_0;
QuantizeFunction QuantizeQ8_0;
QuantizeFunction QuantizeQ6_K;

}  // namespace quantd::QUANTD_ISA

#endif
