#include "refine/refine.h"

#include <string.h>

#include <algorithm>
#include <vector>

#include "refine/scaled-gram.h"
#include "simd/rounding.h"

namespace quantd {
namespace {

constexpr size_t kRun = kBlockElementsMax;

struct alignas(64) Line {
  uint8_t bytes[64];
};

// About how much smaller than its source a least-squares fit comes out.
constexpr float ShrinkageOf(uint32_t format) {
  switch (format) {
    case kIQ2_XXS: return 0.1f;
    case kIQ2_XS: return 0.08f;
    case kIQ2_S: return 0.055f;
    case kIQ3_XXS: return 0.03f;
    case kIQ3_S: return 0.016f;
    default: return 0.0f;
  }
}

// Below 4.5 bits a refit finds less, and further passes more. Grids have no refit.
int CountPasses(uint32_t format) {
  if (IsIq2OrIq3(format)) return 4;
  return 16 * kFormats[format].block_bytes < 9 * kFormats[format].block_elements ? 3 : 2;
}

// Refines the columns that have one Gram matrix. Columns count from the start of that span.
class SpanRefiner {
 public:
  SpanRefiner(const Kernels& kernels, const ForwardKernels& forward, const RefinedRows& given,
              Columns span, const uint8_t* gram)
      : kernels_(kernels),
        forward_(forward),
        matmuls_(forward.MatmulFor(WeightType::kBF16, Precision::kI8)),
        given_(given),
        span_(span),
        scaled_(gram, span.size(), given.factors == nullptr ? nullptr : given.factors + span.begin),
        slopes_(given.rows * kRun),
        square_(kRun * kRefinedStride),
        packed_(matmuls_.packed_bytes(given.rows, span.size()) / sizeof(Line)) {
    for (size_t at = 0; at < span.size(); at += kRun) {
      runs_.push_back({at, std::min(at + kRun, span.size())});
    }
  }

  // The passes go back and forth. The slopes from the runs ahead are still those that the last pass
  // found, so each pass needs half of the Gram matrix. The first ignores the errors ahead.
  void Refine(const std::function<bool()>& goes_on) {
    const size_t count = slopes_.size();
    std::vector<float> errors(count);
    std::vector<float> from_other_runs(runs_.size() * count);
    for (int pass = 0; pass < CountPasses(given_.format); ++pass) {
      const bool is_forward = pass % 2 == 0;
      for (const Columns run : runs_) {
        if (!goes_on()) return;
        const Columns behind = is_forward ? Columns{0, run.begin} : Columns{run.end, span_.size()};
        const uint8_t* const lines =
            LoadLines(run, is_forward ? Columns{0, run.end} : Columns{run.begin, span_.size()});
        float* const others = &from_other_runs[run.begin * given_.rows];
        Multiply(lines, run, pass == 0 ? Columns{} : run, slopes_.data());
        if (pass > 0) forward_.add(others, slopes_.data(), count, slopes_.data());
        Multiply(lines, run, behind, others);
        forward_.add(others, slopes_.data(), count, slopes_.data());
        FindErrors(run, errors.data());
        Step(run, errors.data(), pass == 0);
      }
      std::reverse(runs_.begin(), runs_.end());
    }
  }

 private:
  size_t BytesOf(size_t elements) const {
    const Format& format = kFormats[given_.format];
    return elements / format.block_elements * format.block_bytes;
  }
  size_t ElementAt(size_t row, Columns run) const {
    return row * given_.columns + span_.begin + run.begin;
  }

  // Errors and slopes of a run are (rows, kRun).
  void FindErrors(Columns run, float* errors) const {
    for (size_t r = 0; r < given_.rows; ++r, errors += kRun) {
      const size_t at = ElementAt(r, run);
      // The processor does not foresee the jump to the next row.
      for (size_t c = 0; c < run.size() && r + 1 < given_.rows; c += sizeof(Line) / sizeof(float)) {
        __builtin_prefetch(given_.values + at + given_.columns + c);
      }
      kernels_.dequantize[given_.format](given_.blocks + BytesOf(at), run.size(), errors);
      forward_.scale(-1.0f, run.size(), errors);
      forward_.add(given_.values + at, errors, run.size(), errors);
    }
  }

  // visit(first row, rows, where `column` is packed). A panel has its columns in order.
  template <typename Visit>
  void ForPanels(size_t column, const Visit& visit) {
    for (size_t first = 0; first < given_.rows; first += matmuls_.panel_tokens) {
      const size_t rows = std::min(matmuls_.panel_tokens, given_.rows - first);
      const size_t offset =
          matmuls_.packed_bytes(first, span_.size()) + matmuls_.packed_bytes(rows, column);
      visit(first, rows, reinterpret_cast<uint8_t*>(packed_.data()) + offset);
    }
  }

  void Pack(Columns run, const float* errors) {
    std::vector<const float*> panel(matmuls_.panel_tokens);
    ForPanels(run.begin, [&](size_t first, size_t rows, uint8_t* into) {
      for (size_t r = 0; r < rows; ++r) panel[r] = errors + (first + r) * kRun;
      matmuls_.pack(panel.data(), rows, run.size(), into);
    });
  }

  // The packed errors of these columns alone.
  const uint8_t* SelectPacked(Columns columns) {
    if (columns.size() == span_.size()) return reinterpret_cast<uint8_t*>(packed_.data());
    selected_.resize(packed_.size());
    auto* const into = reinterpret_cast<uint8_t*>(selected_.data());
    ForPanels(columns.begin, [&](size_t first, size_t rows, const uint8_t* from) {
      memcpy(into + matmuls_.packed_bytes(first, columns.size()), from,
             matmuls_.packed_bytes(rows, columns.size()));
    });
    return into;
  }

  // Returns the run's rows of the Gram matrix, and keeps their square. `needed` includes the run.
  const uint8_t* LoadLines(Columns run, Columns needed) {
    const size_t width = span_.size();
    const uint8_t* const lines = scaled_.Lines(kernels_, run, needed);
    for (size_t c = 0; c < run.size(); ++c) {
      kernels_.dequantize[kBF16](lines + 2 * (c * width + run.begin), run.size(),
                                 &square_[c * kRefinedStride]);
    }
    return lines;
  }

  // The slopes that the errors of `columns` cause in the run.
  void Multiply(const uint8_t* lines, Columns run, Columns columns, float* slopes) {
    if (columns.size() == 0) return std::fill(slopes, slopes + slopes_.size(), 0.0f);
    matmuls_.multiply(SelectPacked(columns), given_.rows, columns.size(), lines + 2 * columns.begin,
                      2 * span_.size(), run.size(), slopes, kRun);
  }

  void Step(Columns run, float* errors, bool is_first_pass) {
    if (IsIq2OrIq3(given_.format)) OffsetShrinkage(run);
    kernels_.descend({given_.format, given_.rows, run.size(), square_.data(), slopes_.data(), errors,
                      given_.blocks + BytesOf(ElementAt(0, run)), BytesOf(given_.columns),
                      is_first_pass});
    Pack(run, errors);
  }

  // Shrinkage is a bias, so it adds up over the layers. This lets the damping pull a run towards
  // larger weights, which hardly moves the directions that the Gram matrix dominates.
  void OffsetShrinkage(Columns run) {
    const float shrinkage = ShrinkageOf(given_.format);
    const float* const damping = scaled_.damping() + run.begin;
    for (size_t r = 0; r < given_.rows; ++r) {
      const float* const values = given_.values + ElementAt(r, run);
      float* const slopes = &slopes_[r * kRun];
      for (size_t c = 0; c < kRun; ++c) slopes[c] = slopes[c] + damping[c] * shrinkage * values[c];
    }
  }

  const Kernels& kernels_;
  const ForwardKernels& forward_;
  const MatmulKernel& matmuls_;
  const RefinedRows& given_;
  const Columns span_;
  ScaledGram scaled_;
  std::vector<Columns> runs_;
  std::vector<float> slopes_;
  std::vector<float> square_;
  std::vector<Line> packed_;
  std::vector<Line> selected_;
};

}  // namespace

void RefineRows(const Kernels& kernels, const ForwardKernels& forward, const RefinedRows& given,
                const std::function<bool()>& goes_on) {
  const size_t width = given.span;
  for (size_t first = 0; first < given.columns && goes_on(); first += width) {
    const Columns span = {first, std::min(first + width, given.columns)};
    SpanRefiner(kernels, forward, given, span, given.gram + 2 * first * width).Refine(goes_on);
  }
}

}  // namespace quantd
