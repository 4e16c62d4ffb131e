// The convolution and the recurrences of tokens.h, which go along the positions of a chunk.
#include "gpu/device/kernel.h"
#include "gpu/device/tokens.h"

QUANTD_BEGIN_MATH
#include "math/forward/linear-attention.cpp"
QUANTD_END_MATH

namespace quantd::gpu {
namespace {

// Where the numbers of an item's head start.
struct HeadPlace {
  uint32_t column;
  uint32_t head;
  size_t at;  // Among the heads of all tokens.
  size_t key_at;

  HeadPlace(const Recurrence& of, uint32_t item)
      : column(item % of.columns), head(item / of.columns % of.heads) {
    const size_t token = size_t{item / of.columns / of.heads} * of.positions;
    const uint32_t key_head = of.is_grouped ? head / (of.heads / of.key_heads) : head % of.key_heads;
    at = token * of.heads + head;
    key_at = (token * of.key_heads + key_head) * of.width;
  }
};

template <typename Head>
void RunColumn(Head head, size_t column) {
  // With a constant width, the state stays in registers.
  constexpr size_t kUsualWidth = 128;
  if (head.width == kUsualWidth) {
    head.width = kUsualWidth;
    scalar::RunTiles<1, 1, kUsualWidth>(head, column, column + 1);
  } else {
    scalar::RunTiles<1, 1>(head, column, column + 1);
  }
}

}  // namespace

QUANTD_ITEM_KERNEL(Convolve, ConvolveChunks) {
  const uint32_t column = item % a.width;
  const uint32_t first = item / a.width % a.dilation;
  if (first >= a.positions) return;
  const size_t token = size_t{item / a.width / a.dilation} * a.positions + first;
  const Convolution convolution = {
      .weights = a.weights + size_t{column} * a.taps,
      .taps = a.taps,
      .positions = (a.positions - first + a.dilation - 1) / a.dilation,
      .columns = 1,
      .rows = a.rows + token * a.width + column,
      .stride = size_t{a.dilation} * a.width,
      .is_linear = a.is_linear,
  };
  for (size_t end = convolution.positions; end > 0; --end) {
    scalar::ConvolveColumns<1>(convolution, end, 0,
                               [&](size_t j) { return Number::Load(convolution.weights + j); });
  }
}

QUANTD_ITEM_KERNEL(Delta, DeltaColumns) {
  const Recurrence& of = a.of;
  const HeadPlace place(of, item);
  const DeltaHead head = {
      .queries = of.queries + place.key_at,
      .keys = of.keys + place.key_at,
      .key_stride = size_t{of.key_heads} * of.width,
      .values = of.values + place.at * of.columns,
      .value_stride = size_t{of.heads} * of.columns,
      .decays = of.steps + place.at,
      .strengths = a.strengths + place.at,
      .gate_stride = of.heads,
      .positions = of.positions,
      .width = of.width,
      .rate = of.rates[place.head],
  };
  RunColumn(head, place.column);
}

QUANTD_ITEM_KERNEL(Scan, ScanColumns) {
  const Recurrence& of = a.of;
  const HeadPlace place(of, item);
  const ScanHead head = {
      .queries = of.queries + place.key_at,
      .keys = of.keys + place.key_at,
      .key_stride = size_t{of.key_heads} * of.width,
      .values = of.values + place.at * of.columns,
      .value_stride = size_t{of.heads} * of.columns,
      .steps = of.steps + place.at,
      .step_stride = of.heads,
      .positions = of.positions,
      .width = of.width,
      .columns = of.columns,
      .rate = of.rates[place.head],
      .skip = a.skips[place.head],
  };
  RunColumn(head, place.column);
}

}  // namespace quantd::gpu
