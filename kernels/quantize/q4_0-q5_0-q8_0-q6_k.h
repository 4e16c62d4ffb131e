// Symmetric: blocks with a scale and no minimum (q4_0-q5_0-q8_0-q6_k.cpp).
#ifndef QUANTD_QUANTIZE_Q4_0_Q5_0_Q8_0_Q6_K_H_
#define QUANTD_QUANTIZE_Q4_0_Q5_0_Q8_0_Q6_K_H_

#include "quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeQ4_0;
QuantizeFunction QuantizeQ5_0;
QuantizeFunction QuantizeQ8_0;
QuantizeFunction QuantizeQ6_K;

}  // namespace quantd::QUANTD_ISA

#endif
