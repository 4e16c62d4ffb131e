// Multiplies by the weights of a layer, which are uploaded and rounded in parts when they are first needed.
//
//   stored rows ──▶ the card ──▶ numbers ──▶ (as a probe sees them) ──▶ integers and scales, kept by Memory
#ifndef QUANTD_GPU_WEIGHTS_H_
#define QUANTD_GPU_WEIGHTS_H_

#include <span>

#include "cpu/executor/executor.h"
#include "gpu/memory.h"
#include "gpu/rounding.h"

namespace quantd::gpu {

// Rows that one thread of the host decodes at a time.
inline constexpr size_t kHostRows = 32;

// What the host does for the card.
struct Host {
  const Kernels& kernels;
  const ForwardKernels& forward;
  Team& team;
};

// What a dry run does not have.
struct WeightSource {
  std::shared_ptr<const PreparedLayer> layer;
  const std::vector<size_t>& probed;  // As UbatchRequest::rounded.
  const Host& host;
  Memory& memory;
};

// Tokens as a weight takes them: in integers, or as they are.
struct Input {
  Rounded rounded;
  const float* numbers;
  const uint32_t* order;
  size_t stride;
};

// Some tokens of an input times some rows of a weight.
struct Segment {
  size_t first_token;
  size_t tokens;
  size_t first_row;
  size_t rows;
  float* into;  // Of the first token and row.
  size_t stride;
};

class Weights {
 public:
  Weights(Work& work, const LayerSpec& layer, size_t part_bytes, const WeightSource* source)
      : work_(work), layer_(layer), part_bytes_(part_bytes), source_(source) {}

  // Of the weights that have been multiplied by so far, and of their largest part.
  size_t AllBytes() const;
  size_t LargestPartBytes() const;

  // A copy in the workspace of a weight that is read as a vector; null for kNone.
  const float* PutVector(Index weight);
  // `order` has the row of `numbers` for each token, or is null.
  Input Prepare(Index weight, const float* numbers, size_t stride, const uint32_t* order, size_t tokens);
  void Multiply(Index weight, const Input& input, std::span<const Segment> segments);

 private:
  size_t RowBytes(Index weight) const;
  size_t PartRows(Index weight) const;
  uint8_t* ProvidePart(Index weight, size_t first, size_t rows);
  void FillPart(Index weight, size_t first, size_t rows, bool is_probed, uint8_t* part);
  void ReadRows(Index weight, size_t first, size_t rows, bool is_probed, float* into);
  void MultiplyPart(Index weight, const Input& input, std::span<const Segment> segments,
                    uint8_t* part, size_t part_rows);

  Work& work_;
  const LayerSpec& layer_;
  const size_t part_bytes_;
  const WeightSource* const source_;
  // The parts of a probe's weights expire with it.
  const std::shared_ptr<const int> probe_ = std::make_shared<int>();
  std::vector<Index> used_;
  std::vector<float> widened_;
  std::vector<uint16_t> narrowed_;
};

}  // namespace quantd::gpu

#endif
