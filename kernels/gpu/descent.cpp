#include "gpu/descent.h"

#include <array>

#include "blocks/scaled-gram.h"

namespace quantd::gpu {
namespace {

// Operations for a weight.
constexpr uint64_t QuantizingOperations(uint32_t format) { return IsIq2OrIq3(format) ? 16'384 : 1024; }
constexpr uint64_t kDescendingOperations = 1024;

struct FormatModules {
  std::string quantize;
  std::string descend;
};

const FormatModules& ModulesOf(uint32_t format) {
  static const auto all = [] {
    std::array<FormatModules, kFormatCount> modules;
    for (size_t index = 0; index < kFormatCount; ++index) {
      const std::string name = kFormats[index].name;
      modules[index] = {"quantize-" + name, "descend-" + name};
    }
    return modules;
  }();
  return all[format];
}

const Codebook* FindCodebook(uint32_t format) {
  switch (format) {
    case kIQ2_XXS: return &Iq2XxsCodebook();
    case kIQ2_XS: return &Iq2XsCodebook();
    case kIQ2_S: return &Iq2SCodebook();
    case kIQ3_XXS: return &Iq3XxsCodebook();
    case kIQ3_S: return &Iq3SCodebook();
    default: return nullptr;
  }
}

const Codebook* PutCodebook(Work& work, const Codebook* book) {
  if (book == nullptr) return nullptr;
  const Codebook copy = {work.Put(book->points, book->code_count), work.Put(book->indices, book->code_count),
                         work.Put(book->neighbours, book->neighbour_count), book->code_count,
                         book->neighbour_count};
  return work.Put(&copy, 1);
}

}  // namespace

GramOnCard PutGram(Work& work, const QuantizeRequest& job, const std::vector<uint32_t>& formats) {
  GramOnCard gram;
  for (size_t first = 0; first < job.columns; first += job.gram_span) {
    const size_t width = std::min(job.gram_span, job.columns - first);
    const uint8_t* const square = job.gram + 2 * first * job.gram_span;
    const ScaledGram scaled(square, width, job.channel_factors == nullptr ? nullptr : job.channel_factors + first);
    for (const uint32_t format : formats) {
      if (IsIq2OrIq3(format)) gram.pulls[format].push_back(work.Put(scaled.Pulls(format)));
    }
    const GramSpanOnCard span = {TakeRounded(work, width, CountBlocks(width), 1),
                                 work.Take<float>(width * kRefinedStride), Count(width)};
    gram.spans.push_back(span);
    const Work::Scope scope(work);
    const auto* const stored = reinterpret_cast<const uint16_t*>(work.Put(square, 2 * width * width));
    work.Launch(CountRoundings(width, CountBlocks(width)), kRoundingItem,
                ScaleGram{stored, work.Put(scaled.inverses()), work.Put(scaled.diagonal()), span});
  }
  return gram;
}

FormatLauncher::FormatLauncher(Work& work, uint32_t format)
    : work_(work), format_(format), book_(PutCodebook(work, FindCodebook(format))) {}

void FormatLauncher::Quantize(const std::vector<TargetRows>& all) {
  std::vector<QuantizedRows> ranges;
  size_t items = 0;
  size_t longest = 0;
  for (const TargetRows& of : all) {
    ranges.push_back(of.quantized);
    ranges.back().first_item = Count(items);
    const size_t columns = QuantizedColumns(format_, of.quantized.columns, of.quantized.importance != nullptr);
    items += of.rows * of.quantized.columns / columns;
    longest = std::max(longest, columns);
  }
  work_.Launch({ModulesOf(format_).quantize.c_str(), "Quantize", Layout::kLongItems}, items,
               longest * QuantizingOperations(format_),
               QuantizeRanges{work_.Put(ranges), Count(ranges.size()), format_, book_});
}

void FormatLauncher::Refine(const std::vector<TargetRows>& all, const std::atomic<bool>& stop) {
  std::vector<Strip> strips;
  size_t runs_max = 0;
  for (const auto& [quantized, all_rows, gram] : all) {
    const size_t row_bytes = StoredBytes(format_, quantized.columns);
    for (size_t index = 0, first = 0; index < gram->spans.size(); first += gram->spans[index++].columns) {
      const GramSpanOnCard& span = gram->spans[index];
      const size_t runs = CountRuns(span.columns);
      runs_max = std::max(runs_max, runs);
      for (size_t row = 0; row < all_rows; row += kStripRows) {
        const size_t rows = std::min(kStripRows, all_rows - row);
        strips.push_back({
            .gram = span,
            .pulls = IsIq2OrIq3(format_) ? gram->pulls.at(format_)[index] : nullptr,
            .values = quantized.values + row * quantized.columns + first,
            .blocks = quantized.blocks + row * row_bytes + StoredBytes(format_, first),
            .slopes = work_.Take<float>(kBlockElementsMax * kStripRows),
            .kept = work_.Take<int32_t>(runs * rows * kKeptWords),
            .errors = TakeRounded(work_, rows, runs, 1),
            .rows = Count(rows),
            .value_stride = quantized.columns,
            .row_bytes = Count(row_bytes),
        });
      }
    }
  }
  const Kernel descend = {ModulesOf(format_).descend.c_str(), "Descend", Layout::kLongItems};
  StripStep at = {work_.Put(strips), book_, format_, 0, 0};
  // A dry run has seen every kernel after one step.
  const size_t steps = work_.IsDry() ? 1 : runs_max;
  for (; at.pass < CountPasses(format_) && !stop; ++at.pass) {
    for (at.step = 0; at.step < steps; ++at.step) {
      work_.Launch(kFindSlopes, strips.size() * kSlopeItems, kTileBlock * (at.step + 1), at);
      work_.Launch(descend, strips.size() * kDescentItems, kBlockElementsMax * kDescendingOperations, at);
      work_.Launch(kRoundErrors, strips.size() * kErrorItems, kRoundingItem, at);
    }
  }
}

}  // namespace quantd::gpu
