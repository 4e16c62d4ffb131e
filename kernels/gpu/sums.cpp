// Launches what adds to the sums and to the Gram matrices of a layer.
#include "gpu/device/tokens.h"
#include "gpu/slice.h"
#include "math/refine/refining.h"

namespace quantd::gpu {
namespace {

// Adds the Gram matrices of some parts, whose blocks fit `rounded`.
void AddBatch(Slice& slice, Index statistic, const float* from, const float* factors,
              std::span<const ChunkRows> parts, const Rounded& rounded) {
  Work& work = slice.work;
  const Work::Scope scope(work);
  const StatisticSpec& spec = slice.layer.statistics[statistic];
  struct Matrix {
    uint32_t index;
    uint32_t first_block;
    uint32_t blocks;
  };
  std::vector<TokenBlock> blocks;
  std::vector<Matrix> matrices;
  for (const ChunkRows& part : parts) {
    if (matrices.empty() || matrices.back().index != part.matrix) {
      matrices.push_back({part.matrix, Count(blocks.size()), 0});
    }
    matrices.back().blocks += CountBlocks(part.count);
    for (uint32_t done = 0; done < part.count; done += kBlockColumns) {
      const size_t count = std::min<size_t>(kBlockColumns, part.count - done);
      blocks.push_back({part.first + done, static_cast<uint16_t>(count), done + count == part.count});
    }
  }
  const TokenBlock* const on_card = work.Put(blocks);
  work.Launch(CountRoundings(spec.columns, blocks.size()), kRoundingItem,
              RoundColumns{from, factors, on_card, rounded, Count(spec.columns)});
  std::vector<Product> products;
  uint32_t items = 0;
  for (const Matrix& matrix : matrices) {
    float* triangle = FindGram(slice.layer, statistic, slice.sums.memory, matrix.index) + 1;
    for (size_t first = 0; first < spec.columns; first += spec.Span()) {
      const uint32_t width = Count(std::min(spec.Span(), spec.columns - first));
      const Rounded lines = rounded.From(first, matrix.first_block);
      products.push_back({lines, lines, triangle, on_card + matrix.first_block, width, width,
                          matrix.blocks, 0, items});
      items += Count(Triangle(CountTiles(width)));
      triangle += Triangle(width);
    }
  }
  const uint32_t longest = std::ranges::max(matrices, {}, &Matrix::blocks).blocks;
  work.Launch(kGrams[rounded.planes - 1], items, 2 * kTileBlock * longest * rounded.planes * rounded.planes,
              Products{work.Put(products), Count(products.size())});
}

}  // namespace

void Collect(Slice& slice, Index statistic, const float* from, size_t stride, const uint32_t* order,
             const std::vector<ChunkRows>& parts) {
  if (slice.sums.memory == nullptr) return;
  Work& work = slice.work;
  const Work::Scope scope(work);
  const StatisticSpec& spec = slice.layer.statistics[statistic];
  std::vector<uint32_t> first_parts(spec.matrices + 1);
  std::vector<size_t> rows(spec.matrices);
  for (const ChunkRows& part : parts) {
    ++first_parts[part.matrix + 1];
    rows[part.matrix] += part.count;
  }
  for (size_t matrix = 0; matrix < spec.matrices; ++matrix) {
    first_parts[matrix + 1] += first_parts[matrix];
    slice.sums.counted.push_back({statistic, matrix, rows[matrix]});
  }
  const auto sums_at = [&](size_t matrix) {
    return slice.sums.memory + SumsOffset(slice.layer, statistic, matrix, 0);
  };
  work.Launch(spec.matrices * spec.columns, std::ranges::max(rows) * kWideNumber,
              SumColumns{from, order, work.Put(parts), work.Put(first_parts), sums_at(0),
                         spec.is_signed ? sums_at(spec.matrices) : nullptr, slice.is_bad,
                         Count(spec.columns), Count(stride)});
}

void AddGram(Slice& slice, Index statistic, const float* from, const float* factors,
             const std::vector<ChunkRows>& parts) {
  const Work::Scope scope(slice.work);
  const StatisticSpec& spec = slice.layer.statistics[statistic];
  const uint32_t planes = CountPlanes(slice.layer.precision);
  // The routing must not change the size, or the dry run would not know it.
  const size_t chunk_blocks = CountBlocks(slice.positions);
  const size_t capacity = std::clamp(slice.spare_bytes / RoundedBytes(spec.columns, 1, planes),
                                     chunk_blocks, spec.gram * slice.chunks * chunk_blocks);
  const Rounded rounded = TakeRounded(slice.work, spec.columns, capacity, planes);
  for (std::span<const ChunkRows> left = parts; !left.empty();) {
    size_t count = 0;
    for (size_t blocks = 0; count < left.size(); ++count) {
      blocks += CountBlocks(left[count].count);
      if (blocks > capacity) break;
    }
    AddBatch(slice, statistic, from, factors, left.first(count), rounded);
    left = left.subspan(count);
  }
  for (const ChunkRows& part : parts) slice.sums.counted_in_gram.push_back({statistic, part.matrix, part.count});
}

void Run(Slice& slice, const CollectStep& step) {
  const size_t columns = slice.layer.statistics[step.statistic].columns;
  std::vector<ChunkRows> parts;
  for (size_t first = 0; first < slice.Tokens(); first += slice.positions) {
    for (size_t column = 0; column < slice.Width(step.from); column += columns) {
      parts.push_back({0, Count(first), Count(slice.positions), Count(column)});
    }
  }
  Collect(slice, step.statistic, slice.Rows(step.from), slice.Width(step.from), nullptr, parts);
}

void Run(Slice& slice, const GramStep& step) {
  if (slice.sums.memory == nullptr) return;
  Work& work = slice.work;
  const float* const from = slice.Rows(step.from);
  const size_t columns = slice.Width(step.from);
  const size_t chunk_numbers = slice.positions * columns;
  float* const first_squares = step.weighs_first ? work.Take<float>(2 * slice.chunks) : nullptr;
  const auto square = [&](const float* rows, size_t count, float* into) {
    work.Launch(CeilDivide(slice.chunks, kGroupRows), kGroupRows * count * kLightItem / 4,
                DotRows{rows, rows, into, Count(slice.chunks), Count(count), Count(chunk_numbers)});
  };
  if (step.weighs_first) {
    square(from, columns, first_squares);
    square(from + columns, chunk_numbers - columns, first_squares + slice.chunks);
  }
  const bool has_hidden = step.hidden != kNone;
  const size_t width = has_hidden ? slice.Width(step.hidden) : 1;
  float* const factors = work.Take<float>(slice.Tokens());
  work.Launch(slice.Tokens(), width * kWideNumber,
              WeighTokens{has_hidden ? slice.Rows(step.hidden) : nullptr, first_squares, factors,
                          Count(width), Count(slice.chunks), Count(slice.positions)});
  std::vector<ChunkRows> parts;
  for (size_t first = 0; first < slice.Tokens(); first += slice.positions) {
    parts.push_back({0, Count(first), Count(slice.positions), 0});
  }
  AddGram(slice, step.statistic, from, factors, parts);
}

}  // namespace quantd::gpu
