// Runs the math's quantizers with a block in each thread. QUANTD_QUANTIZER is the source of the format's.
#include "gpu/device/format.h"

QUANTD_BEGIN_MATH
#include "math/quantize/bad-blocks.h"
#include "math/quantize/quantizers.h"
#include "math/refine/keep-grid.cpp"
#ifdef QUANTD_QUANTIZER
#include QUANTD_QUANTIZER
#endif
QUANTD_END_MATH

namespace quantd::gpu {
namespace {

size_t QuantizeRow(uint32_t format, bool is_rough, const float* values, size_t columns,
                   const float* importance, uint8_t* into) {
  const auto make = [&](auto& quantize) { return quantize(values, 1, columns, importance, into); };
  using namespace scalar;
  switch (format) {
    case kQ4_0: return make(QuantizeQ4_0);
    case kQ4_1: return make(QuantizeQ4_1);
    case kQ5_0: return make(QuantizeQ5_0);
    case kQ5_1: return make(QuantizeQ5_1);
    case kQ2_K: return is_rough ? make(QuantizeRoughQ2_K) : make(QuantizeQ2_K);
    case kQ3_K: return make(QuantizeQ3_K);
    case kQ4_K: return is_rough ? make(QuantizeRoughQ4_K) : make(QuantizeQ4_K);
    case kQ5_K: return is_rough ? make(QuantizeRoughQ5_K) : make(QuantizeQ5_K);
    case kQ6_K: return make(QuantizeQ6_K);
    case kIQ2_XXS: return make(QuantizeIQ2_XXS);
    case kIQ2_XS: return make(QuantizeIQ2_XS);
    case kIQ2_S: return make(QuantizeIQ2_S);
    case kIQ3_XXS: return make(QuantizeIQ3_XXS);
    case kIQ3_S: return make(QuantizeIQ3_S);
    case kIQ4_NL: return make(QuantizeIQ4_NL);
    case kIQ4_XS: return make(QuantizeIQ4_XS);
    default: return 0;
  }
}

}  // namespace

QUANTD_ITEM_KERNEL(Quantize, QuantizeRanges) {
  const uint32_t format = Prepare(a.format, a.book);
  const Format& of = kFormats[format];
  const QuantizedRows rows = FindRange(a.all, a.count, item);
  const size_t count = QuantizedColumns(format, rows.columns, rows.importance != nullptr);
  const size_t first = (item - rows.first_item) * count;
  const float* const values = Global(rows.values) + first;
  const float* const importance =
      rows.importance == nullptr ? nullptr : Global(rows.importance) + first % rows.columns;
  uint8_t* const blocks = Global(rows.blocks) + first / of.block_elements * of.block_bytes;
  bool is_bad = QuantizeRow(format, rows.is_rough, values, count, importance, blocks) < count;
  if (format == kQ4_0 && rows.keeps_grid) KeepGrid(values, count, blocks);
  for (size_t block = 0; block < count / of.block_elements; ++block) {
    is_bad = is_bad || IsBadBlock(of, blocks + block * of.block_bytes);
  }
  if (!is_bad) return;
  *rows.is_bad = 1;
  // The descent still runs, and must find valid blocks.
  memset(blocks, 0, count / of.block_elements * of.block_bytes);
}

}  // namespace quantd::gpu
