#include "gpu/device/refining.h"

#include "gpu/device/integer-tile.h"
#include "gpu/device/operations.h"

namespace quantd::gpu {
namespace {

static_assert(kStripRows == kTile && kBlockColumns == kBlockElementsMax);

float ErrorOf(float source, float result) {
  scalar::AddWeighted(&result, -1.0f, 1, &source);
  return source;
}

}  // namespace

QUANTD_GROUP_KERNEL(ScaleLines, ScaleGram) {
  const uint32_t columns = a.into.columns;
  const uint32_t block = item % CountBlocks(columns);
  const uint32_t top = item / CountBlocks(columns) * kRoundedRows;
  const uint32_t left = block * kBlockColumns;
  const auto read = [&](uint32_t row, uint32_t c) {
    const size_t line = top + row;
    const size_t column = left + c;
    const float entry = line == column ? a.diagonal[line]
                                       : ScaleGramEntry(a.square[line * columns + column],
                                                        a.inverses[line], a.inverses[column]);
    if (line / kBlockColumns == block) a.into.squares[line * kRefinedStride + c] = entry;
    return entry;
  };
  RoundBlocks<false>(Least(kRoundedRows, columns - top), Least<uint32_t>(kBlockColumns, columns - left),
                     read, a.into.lines.From(top, block));
}

// The Gram matrix's lines are the tokens of this matmul, and the errors are its weights.
QUANTD_GROUP_KERNEL(FindSlopes, StripStep) {
  const Strip strip = a.strips[item / kSlopeItems];
  if (a.step >= CountRuns(strip.gram.columns)) return;
  const auto [run, behind] = DescentStep(strip.gram.columns, a.pass, a.step);
  const uint32_t top = item % kSlopeItems * kTile;
  if (top >= run.size()) return;
  float* const slopes = Global(strip.slopes) + top * kStripRows;
  const uint32_t blocks = CountBlocks(behind.size());
  if (blocks == 0) {
    return ForThreads([&](int thread) {
      for (uint32_t at = thread; at < kTile * kStripRows; at += kGroupThreads) slopes[at] = 0.0f;
    });
  }
  const size_t first = behind.begin / kBlockColumns;
  MultiplyTile<1>(
      strip.gram.lines.From(run.begin + top, first), Least<uint32_t>(kTile, run.size() - top),
      strip.errors.From(0, first), strip.rows, blocks, [&](uint32_t block) { return block + 1 == blocks; },
      [&](int line, int row, float sum) { slopes[line * kStripRows + row] = sum; });
}

QUANTD_GROUP_KERNEL(RoundErrors, StripStep) {
  const Strip strip = a.strips[item / kErrorItems];
  const uint32_t first = item % kErrorItems * kRoundedRows;
  if (a.step >= CountRuns(strip.gram.columns) || first >= strip.rows) return;
  const Columns run = DescentStep(strip.gram.columns, a.pass, a.step).run;
  const float* const errors = Global(strip.slopes) + first;
  RoundBlocks<true>(
      Least(kRoundedRows, strip.rows - first), static_cast<uint32_t>(run.size()),
      [&](uint32_t row, uint32_t column) { return errors[column * kStripRows + row]; },
      strip.errors.From(first, run.begin / kBlockColumns));
}

QUANTD_ITEM_KERNEL(Feed, FeedErrors) {
  const HeadBatch head = a.heads[item / a.columns];
  const auto place = [&](uint32_t j) { return size_t{head.rows[j]} * a.columns + item % a.columns; };
  for (uint32_t j = head.begin; j < head.end; ++j) {
    const float source = a.source[place(j)];
    float target = source;
#pragma GCC unroll 8
    for (uint32_t k = 0; k < j; ++k) {
      scalar::AddWeighted(a.errors + place(k), head.feedback[j * head.size + k], 1, &target);
    }
    if (!(Magnitude(target) < __builtin_inff())) {
      *a.is_bad = 1;
      target = 0.0f;
    }
    a.targets[place(j)] = target;
    // The other rows of the batch expect this one to meet its target.
    a.errors[place(j)] = ErrorOf(source, target);
  }
}

QUANTD_ITEM_KERNEL(Subtract, SubtractResults) {
  a.results[item] = ErrorOf(a.source[item], a.results[item]);
}

}  // namespace quantd::gpu
