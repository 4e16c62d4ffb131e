#include "refine/refine.h"

#include <string.h>

#include <algorithm>
#include <optional>
#include <vector>

#include "refine/scaled-gram.h"
#include "simd/rounding.h"

namespace quantd {
namespace {

// Over all columns.
constexpr int kPasses = 2;
constexpr size_t kRun = kBlockElementsMax;

struct alignas(64) Line {
  uint8_t bytes[64];
};

// These steps take half of the multiplications within a run, and give little of the gain.
BlockSteps BlockStepsOf(Descent descent, int pass) {
  if (descent == Descent::kFull) return BlockSteps::kScaleAndMinimum;
  return pass + 1 == kPasses ? BlockSteps::kScale : BlockSteps::kNone;
}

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

// With the stored damping, blocks overfit the calibration text: docs/internals/settings.md.
std::optional<Damping> ExtraDamping(Descent descent, uint32_t format) {
  if (descent == Descent::kRefit) return Damping{1.5f, 1.5f};
  if (descent == Descent::kFast && IsIq2OrIq3(format)) return Damping{3, 0};
  return std::nullopt;
}

// Below 4.5 bits a refit finds less, and further passes more.
int RefitPasses(const Format& format) {
  return 16 * format.block_bytes < 9 * format.block_elements ? 2 * kPasses : kPasses;
}

// Refines the columns that have one Gram matrix. Columns count from the start of that span.
class SpanRefiner {
 public:
  SpanRefiner(const Kernels& kernels, const ForwardKernels& forward, const RefinedRows& given,
              Columns span, const uint8_t* gram)
      : kernels_(kernels),
        forward_(forward),
        matmuls_(forward.MatmulFor(WeightType::kBF16, given.descent == Descent::kFull
                                                          ? Precision::kFloat
                                                          : Precision::kI8)),
        given_(given),
        span_(span),
        gram_(gram),
        slopes_(given.rows * kRun),
        square_(kRun * kRefinedStride),
        packed_(matmuls_.packed_bytes(given.rows, span.size()) / sizeof(Line)) {
    for (size_t at = 0; at < span.size(); at += kRun) {
      runs_.push_back({at, std::min(at + kRun, span.size())});
    }
    const float* const factors = given.factors == nullptr ? nullptr : given.factors + span.begin;
    const std::optional<Damping> damping = ExtraDamping(given.descent, given.format);
    if (factors != nullptr || damping) {
      scaled_.emplace(gram, span.size(), factors, damping.value_or(Damping{}));
    }
  }

  // Methods 1 to 3: every run sees the errors of all others.
  void Descend(const std::function<bool()>& goes_on) {
    std::vector<float> errors(runs_.size() * slopes_.size());
    const auto errors_of = [&](Columns run) { return &errors[run.begin * given_.rows]; };
    for (const Columns run : runs_) {
      FindErrors(run, errors_of(run));
      Pack(run, errors_of(run));
    }
    const Columns all = {0, span_.size()};
    for (int pass = 0; pass < kPasses; ++pass) {
      for (const Columns run : runs_) {
        if (!goes_on()) return;
        Multiply(LoadLines(run, all), run, all, slopes_.data());
        Step(run, errors_of(run), Sweep::kTwice, BlockStepsOf(given_.descent, pass));
      }
    }
  }

  // Method 4 goes back and forth. The slopes from the runs ahead are still those that the last pass
  // found, so each pass needs half of the Gram matrix. The first ignores the errors ahead.
  void Refit(const std::function<bool()>& goes_on) {
    const size_t count = slopes_.size();
    std::vector<float> errors(count);
    std::vector<float> from_other_runs(runs_.size() * count);
    for (int pass = 0; pass < RefitPasses(kFormats[given_.format]); ++pass) {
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
        Step(run, errors.data(), pass == 0 ? Sweep::kFirstRefit : Sweep::kRefit);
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
    const uint8_t* const lines =
        scaled_ ? scaled_->Lines(kernels_, run, needed) : gram_ + 2 * run.begin * width;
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

  void Step(Columns run, float* errors, Sweep sweep, BlockSteps steps = BlockSteps::kNone) {
    if (given_.descent != Descent::kFull && IsIq2OrIq3(given_.format)) OffsetShrinkage(run);
    kernels_.descend({given_.format, given_.rows, run.size(), square_.data(), slopes_.data(), errors,
                      given_.blocks + BytesOf(ElementAt(0, run)), BytesOf(given_.columns), sweep,
                      steps});
    Pack(run, errors);
  }

  // Shrinkage is a bias, so it adds up over the layers. This lets the damping pull a run towards
  // larger weights, which hardly moves the directions that the Gram matrix dominates.
  void OffsetShrinkage(Columns run) {
    const float shrinkage = ShrinkageOf(given_.format);
    const float* const damping = scaled_->damping() + run.begin;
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
  const uint8_t* const gram_;
  std::vector<Columns> runs_;
  std::optional<ScaledGram> scaled_;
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
    SpanRefiner refiner(kernels, forward, given, span, given.gram + 2 * first * width);
    if (given.descent == Descent::kRefit) {
      refiner.Refit(goes_on);
    } else {
      refiner.Descend(goes_on);
    }
  }
}

}  // namespace quantd
