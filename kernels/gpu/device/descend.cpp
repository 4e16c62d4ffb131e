// Runs the math's descent with a row in each thread.
#include "gpu/device/format.h"

QUANTD_BEGIN_MATH
#include "math/refine/coordinate-descent.cpp"
QUANTD_END_MATH

namespace quantd::gpu {

QUANTD_ITEM_KERNEL(Descend, StripStep) {
  const uint32_t format = Prepare(a.format, a.book);
  const Format& of = kFormats[format];
  const Strip& strip = a.strips[item / kDescentItems];
  const size_t row = item % kDescentItems;
  if (row >= strip.rows || a.step >= CountRuns(strip.gram.columns)) return;
  const Columns run = DescentStep(strip.gram.columns, a.pass, a.step).run;
  scalar::Descend({
      .format = format,
      .rows = 1,
      .columns = of.block_elements == kBlockElementsMax ? kBlockElementsMax : run.size(),
      .gram = Global(strip.gram.squares) + run.begin * kRefinedStride,
      .pulls = IsIq2OrIq3(format) ? Global(strip.pulls) + run.begin : nullptr,
      .values = Global(strip.values) + row * strip.value_stride + run.begin,
      .value_stride = strip.value_stride,
      .blocks = Global(strip.blocks) + row * strip.row_bytes + run.begin / of.block_elements * of.block_bytes,
      .row_bytes = strip.row_bytes,
      .strip = Global(strip.slopes) + row,
      .kept = Global(strip.kept) + (run.begin / kBlockElementsMax * strip.rows + row) * kKeptWords,
      .pass = a.pass,
      .is_last_pass = a.pass + 1 == CountPasses(format),
  });
}

}  // namespace quantd::gpu
