// IQ4_NL, IQ4_XS (iq4.cpp).
#ifndef QUANTD_MATH_QUANTIZE_IQ4_H_
#define QUANTD_MATH_QUANTIZE_IQ4_H_

#include "math/quantize/quantizers.h"

namespace quantd::QUANTD_ISA {

QuantizeFunction QuantizeIQ4_NL;
QuantizeFunction QuantizeIQ4_XS;

}  // namespace quantd::QUANTD_ISA

#endif
