#include "cpu/refine.h"

#include <algorithm>
#include <vector>

#include "blocks/scaled-gram.h"
#include "math/simd/rounding.h"

namespace quantd {
namespace {

constexpr size_t kRun = kBlockElementsMax;

static_assert(kStripRows == kIntegerRows);

constexpr size_t RoundUp(size_t count, size_t step) { return (count + step - 1) / step * step; }

// Refines the columns that have one Gram matrix. Columns count from the start of that span.
//
// In the matmul, the Gram matrix's lines are the tokens and the errors are the weights. So rows stay in
// the lanes, where the descent has them.
class SpanRefiner {
 public:
  SpanRefiner(const Kernels& kernels, const ForwardKernels& forward, const RefinedRows& given,
              Columns span, const uint8_t* gram, JobMemory& memory)
      : kernels_(kernels),
        matmul_(forward.MatmulFor(WeightType::kF32, Precision::kI8)),
        strips_(forward.integers->i8.strips),
        given_(given),
        span_(span),
        runs_(CountRuns(span.size())),
        scaled_(gram, span.size(), given.factors == nullptr ? nullptr : given.factors + span.begin),
        pulls_(scaled_.Pulls(given.format)),
        square_(memory, kRun * kRefinedStride),
        lines_(memory, matmul_.panel_tokens * span.size()),
        packed_(memory, matmul_.packed_bytes(kRun, span.size())),
        strip_(memory, RoundUp(kRun, matmul_.panel_tokens) * kStripRows),
        errors_(memory, RoundUp(given.rows, kStripRows) / kStripRows * runs_ * strips_.block_bytes),
        kept_(memory, runs_ * RoundUp(given.rows, kLanesMax) * kKeptWords) {}

  void Refine(const std::function<bool()>& goes_on) {
    for (int pass = 0; pass < CountPasses(given_.format); ++pass) {
      for (size_t step = 0; step < runs_; ++step) {
        if (!goes_on()) return;
        const auto [run, behind] = DescentStep(span_.size(), pass, step);
        LoadGram(run, behind);
        for (size_t row = 0; row < given_.rows; row += kStripRows) Step(pass, run, behind, row);
      }
    }
  }

 private:
  size_t BytesOf(size_t elements) const {
    const Format& format = kFormats[given_.format];
    return elements / format.block_elements * format.block_bytes;
  }

  // The rounded errors of the strip at `row`, from the run at `column` on.
  uint8_t* ErrorsAt(size_t row, size_t column) const {
    return errors_.At((row / kStripRows * runs_ + column / kRun) * strips_.block_bytes);
  }

  // Fills the run's square, and packs what its lines have in the columns behind.
  void LoadGram(Columns run, Columns behind) {
    for (size_t c = 0; c < run.size(); ++c) {
      scaled_.FillLine(kernels_, run.begin + c, run, square_.At(c * kRefinedStride));
    }
    if (behind.size() == 0) return;
    std::vector<const float*> panel(matmul_.panel_tokens);
    for (size_t first = 0; first < run.size(); first += panel.size()) {
      const size_t count = std::min(panel.size(), run.size() - first);
      for (size_t c = 0; c < count; ++c) {
        float* const line = lines_.At(c * behind.size());
        scaled_.FillLine(kernels_, run.begin + first + c, behind, line);
        panel[c] = line;
      }
      uint8_t* const into = packed_.At(matmul_.packed_bytes(first, behind.size()));
      matmul_.pack(panel.data(), count, behind.size(), into);
    }
  }

  void Step(int pass, Columns run, Columns behind, size_t row) {
    const size_t rows = std::min(kStripRows, given_.rows - row);
    const size_t element = row * given_.columns + span_.begin + run.begin;
    float* const strip = strip_.At(0);
    std::fill_n(strip, RoundUp(run.size(), matmul_.panel_tokens) * kStripRows, 0.0f);
    strips_.add(packed_.At(0), run.size(), behind.size(), ErrorsAt(row, behind.begin), rows, strip);
    kernels_.descend({
        .format = given_.format,
        .rows = rows,
        .columns = run.size(),
        .gram = square_.At(0),
        .pulls = pulls_.empty() ? nullptr : &pulls_[run.begin],
        .values = given_.values + element,
        .value_stride = given_.columns,
        .blocks = given_.blocks + BytesOf(element),
        .row_bytes = BytesOf(given_.columns),
        .strip = strip,
        .kept = kept_.At((run.begin / kRun * RoundUp(given_.rows, kLanesMax) + row) * kKeptWords),
        .pass = pass,
        .is_last_pass = pass + 1 == CountPasses(given_.format),
    });
    strips_.round(strip, run.size(), rows, ErrorsAt(row, run.begin));
  }

  const Kernels& kernels_;
  const MatmulKernel& matmul_;
  const StripKernel& strips_;
  const RefinedRows& given_;
  const Columns span_;
  const size_t runs_;
  const ScaledGram scaled_;
  const std::vector<float> pulls_;
  JobMemory::Array<float> square_;
  JobMemory::Array<float> lines_;
  JobMemory::Array<uint8_t> packed_;
  JobMemory::Array<float> strip_;
  JobMemory::Array<uint8_t> errors_;  // (strips, runs)
  JobMemory::Array<int32_t> kept_;    // (runs, rows, kKeptWords)
};

}  // namespace

void RefineRows(const Kernels& kernels, const ForwardKernels& forward, const RefinedRows& given,
                JobMemory& memory, const std::function<bool()>& goes_on) {
  const size_t width = given.span;
  for (size_t first = 0; first < given.columns && goes_on(); first += width) {
    const Columns span = {first, std::min(first + width, given.columns)};
    const uint8_t* const gram = given.gram + 2 * first * width;
    SpanRefiner(kernels, forward, given, span, gram, memory).Refine(goes_on);
  }
}

}  // namespace quantd
