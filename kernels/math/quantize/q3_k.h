// Q3_K (q3_k.cpp).
#ifndef QUANTD_MATH_QUANTIZE_Q3_K_H_
#define QUANTD_MATH_QUANTIZE_Q3_K_H_

#include "math/quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeQ3_K;

}  // namespace quantd::QUANTD_ISA

#endif
