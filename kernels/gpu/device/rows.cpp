#include "gpu/device/rows.h"

#include "gpu/device/operations.h"

QUANTD_BEGIN_MATH
#include "math/dequantize/dequantize.cpp"
#include "math/dequantize/i-quants.cpp"
#include "math/dequantize/k-quants.cpp"
#include "math/quantize/f32-f16-bf16.cpp"
#include "math/quantize/q4_0-q5_0-q8_0-q6_k.cpp"
QUANTD_END_MATH

namespace quantd::gpu {

QUANTD_ITEM_KERNEL(Widen, WidenNumbers) {
  const auto number = [&](size_t bytes) { return a.from + item * bytes; };
  if (a.format == kBF16) scalar::DequantizeBF16(number(2), 1, a.into + item);
  if (a.format == kF16) scalar::DequantizeF16(number(2), 1, a.into + item);
  if (a.format == kF32) scalar::DequantizeF32(number(4), 1, a.into + item);
}

QUANTD_ITEM_KERNEL(Decode, DecodeBlocks) {
  switch (a.format) {
#define QUANTD_DECODE(name)                                                                 \
  case k##name: {                                                                           \
    constexpr Format kOf = kFormats[k##name];                                               \
    return scalar::Dequantize##name(a.blocks + size_t{item} * kOf.block_bytes,              \
                                    kOf.block_elements, a.into + size_t{item} * kOf.block_elements); \
  }
    QUANTD_BLOCK_FORMATS(QUANTD_DECODE)
#undef QUANTD_DECODE
  }
}

QUANTD_ITEM_KERNEL(Probe, RoundForProbe) {
  constexpr Format kOf = kFormats[kQ4_0];
  float* const values = a.values + size_t{item} * kOf.block_elements;
  uint8_t block[kOf.block_bytes];
  scalar::QuantizeQ4_0(values, 1, kOf.block_elements, nullptr, block);
  if (a.gain == 1) return scalar::DequantizeQ4_0(block, kOf.block_elements, values);
  float rounded[kOf.block_elements];
  scalar::DequantizeQ4_0(block, kOf.block_elements, rounded);
  scalar::Scale(1 - static_cast<float>(a.gain), kOf.block_elements, values);
  scalar::AddWeighted(rounded, static_cast<float>(a.gain), kOf.block_elements, values);
}

QUANTD_ITEM_KERNEL(Narrow, NarrowNumbers) {
  a.values[item] = FloatOf(uint32_t{Bfloat16FromFloat(a.values[item])} << 16);
}

QUANTD_ITEM_KERNEL(Check, CheckNumbers) {
  if (Magnitude(a.values[item]) < __builtin_inff()) return;
  *a.is_bad = 1;
  a.values[item] = 0.0f;
}

QUANTD_ITEM_KERNEL(Gather, GatherRows) {
  const uint32_t row = item / a.columns;
  const uint32_t column = item % a.columns;
  const float value = a.from[size_t{a.order[row]} * a.columns + column];
  a.into[item] = a.factors == nullptr ? value : value * a.factors[column] * a.factors[a.columns + row];
}

QUANTD_ITEM_KERNEL(Scatter, ScatterRows) {
  a.into[size_t{a.order[item / a.row_bytes]} * a.row_bytes + item % a.row_bytes] = a.from[item];
}

}  // namespace quantd::gpu
