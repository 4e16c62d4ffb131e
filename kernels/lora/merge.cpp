#include "lora/merge.h"

#include <algorithm>
#include <vector>

namespace quantd {
namespace {

// As UpdateTile::right, with zeros after the last column.
std::vector<float> PackRight(const MergeRequest& request, size_t panels) {
  std::vector<float> packed(panels * request.rank * kUpdateColumns);
  for (size_t first = 0; first < request.columns; first += kUpdateColumns) {
    const size_t count = std::min(kUpdateColumns, request.columns - first);
    for (size_t j = 0; j < request.rank; ++j) {
      float* const into = packed.data() + first * request.rank + j * kUpdateColumns;
      for (size_t c = 0; c < count; ++c) into[c] = request.right.At(first + c, j);
    }
  }
  return packed;
}

// The squares are exact in binary64. Four sums keep the adder busy.
void Rescale(float magnitude, size_t columns, float* row) {
  double sums[4] = {};
  for (size_t c = 0; c < columns; ++c) sums[c % 4] += static_cast<double>(row[c]) * row[c];
  const double length = __builtin_sqrt((sums[0] + sums[1]) + (sums[2] + sums[3]));
  const float factor = static_cast<float>(magnitude / length);
  for (size_t c = 0; c < columns; ++c) row[c] = factor * row[c];
}

}  // namespace

void MergeRows(const Kernels& kernels, const MergeRequest& request) {
  const size_t panels = (request.columns + kUpdateColumns - 1) / kUpdateColumns;
  const size_t stride = panels * kUpdateColumns;
  const size_t row_bytes = request.columns * kFormats[request.format].block_bytes;
  const std::vector<float> right = PackRight(request, panels);
  std::vector<float> left(request.rank * kUpdateRows);
  std::vector<float> values(kUpdateRows * stride);
  for (size_t first = 0; first < request.rows; first += kUpdateRows) {
    const size_t rows = std::min(kUpdateRows, request.rows - first);
    uint8_t* const bytes = request.bytes + first * row_bytes;
    for (size_t r = 0; r < rows; ++r) {
      kernels.dequantize[request.format](bytes + r * row_bytes, request.columns,
                                         values.data() + r * stride);
      for (size_t j = 0; j < request.rank; ++j) {
        left[j * kUpdateRows + r] = request.left.At(first + r, j);
      }
    }
    kernels.add_update(
        {panels, request.rank, request.scale, left.data(), right.data(), values.data()});
    for (size_t r = 0; r < rows; ++r) {
      float* const row = values.data() + r * stride;
      if (request.magnitudes != nullptr) Rescale(request.magnitudes[first + r], request.columns, row);
      kernels.make[request.format].plain(row, 1, request.columns, nullptr, bytes + r * row_bytes);
    }
  }
}

}  // namespace quantd
