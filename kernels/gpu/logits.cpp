// Launches the loss and the comparison. Logits exist only for a range of the vocabulary at a time.
#include "gpu/slice.h"

namespace quantd::gpu {
namespace {

constexpr size_t kRangeRowsMax = 8192;
// Operations for a logit of one model.
constexpr uint64_t kLogit = 4 * kLightItem;

size_t RangeRows(const Slice& slice, size_t tokens, size_t rows) {
  const size_t blocks = slice.spare_bytes / (tokens * kLogitBlock * sizeof(float));
  return std::clamp<size_t>(blocks, 1, CeilDivide(std::min(rows, kRangeRowsMax), kLogitBlock)) * kLogitBlock;
}

// The logits of one model.
class Side {
 public:
  Side(Slice& slice, const Logits& of, const uint32_t* places, size_t tokens, size_t stride)
      : slice_(slice),
        weight_(of.weight),
        tokens_(tokens),
        input_(slice.weights.Prepare(of.weight, slice.Rows(of.from), slice.Width(of.from), places, tokens)),
        logits_(slice.work.Take<float>(tokens * stride)) {}

  float* Multiply(const LogitRange& range) const {
    const Segment segment = {0, tokens_, range.first, range.count, logits_, range.stride};
    slice_.weights.Multiply(weight_, input_, {&segment, 1});
    return logits_;
  }

 private:
  Slice& slice_;
  const Index weight_;
  const size_t tokens_;
  const Input input_;
  float* const logits_;
};

}  // namespace

void Run(Slice& slice, const LossStep& step) {
  const size_t rows = slice.layer.weights[step.weight].rows;
  const size_t stride = RangeRows(slice, slice.Tokens(), rows);
  const Side side(slice, {step.from, step.weight, step.softcap}, nullptr, slice.Tokens(), stride);
  for (size_t first = 0; first < rows; first += stride) {
    const LogitRange range = {slice.Rows(step.targets), nullptr, slice.Rows(step.into), Count(first),
                              Count(std::min(stride, rows - first)), Count(stride)};
    slice.work.Launch(slice.Tokens(), range.count * kLogit, FoldLosses{range, side.Multiply(range), step.softcap});
  }
}

void Run(Slice& slice, const CompareStep& step) {
  Work& work = slice.work;
  std::vector<uint32_t> compared;
  for (uint32_t token = 0; token < slice.Tokens(); ++token) {
    if (token % slice.positions >= step.FirstCompared(slice.positions)) compared.push_back(token);
  }
  const size_t tokens = compared.size();
  const uint32_t* const places = work.Put(compared);
  const size_t rows = slice.layer.weights[step.file.weight].rows;
  const size_t stride = RangeRows(slice, tokens, rows);
  const Side source(slice, step.source, places, tokens, stride);
  const Side file(slice, step.file, places, tokens, stride);
  Comparison* const so_far = work.Take<Comparison>(tokens);
  work.Clear(slice.Rows(step.into), slice.Numbers(step.into));
  for (size_t first = 0; first < rows; first += stride) {
    const LogitRange range = {slice.Rows(step.targets), places, slice.Rows(step.into), Count(first),
                              Count(std::min(stride, rows - first)), Count(stride)};
    work.Launch(tokens, range.count * (2 * kLogit + kWideNumber),
                FoldComparisons{range, {source.Multiply(range), file.Multiply(range)},
                                {step.source.softcap, step.file.softcap}, so_far});
  }
}

}  // namespace quantd::gpu
