// Replaces the fmaf of MinGW and of zig's runtime, which both round twice. Only x86-64 code that is
// compiled without FMA instructions calls it.
#include "system/exact-fma.h"

extern "C" float fmaf(float a, float b, float c) { return quantd::ExactFma(a, b, c); }
