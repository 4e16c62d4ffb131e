#include "blocks/request.h"

namespace quantd {
namespace {

// Whole rows, or a piece of one.
void ReadEightBit(const QuantizeRequest& request, size_t element, size_t count, float* into) {
  for (const size_t end = element + count; element < end;) {
    const size_t column = element % request.columns;
    const size_t in_row = request.columns - column;
    const size_t some = in_row < end - element ? in_row : end - element;
    WidenRow(request.grid, request.grid_row + element / request.columns, column, some,
             request.source + element, into);
    element += some;
    into += some;
  }
}

}  // namespace

QuantizeRows FindQuantizer(const Kernels& kernels, uint32_t format, bool weighted) {
  const bool uses = weighted && kFormats[format].importance != Importance::kIgnored;
  return uses ? kernels.make[format].weighted : kernels.make[format].plain;
}

bool StartsRough(const Kernels& kernels, const QuantizeRequest& request, const Target& target) {
  return kernels.make[target.format].rough != nullptr && request.importance != nullptr &&
         target.is_refined;
}

StoredRows StoredOf(const QuantizeRequest& request) {
  const RowCoding coding = {request.format, !request.grid.factors.empty(), request.columns,
                            request.form};
  const uint8_t* const scales = request.source + request.rows * coding.RowBytes();
  StoredRows stored = {coding, request.rows, request.source, scales, &request.grid, request.grid_row};
  if (const size_t count = request.form.TensorScaleCount(); count > 0) {
    const uint8_t* const first = scales + request.rows * coding.ScaleBytes();
    stored.tensor_scale = ReadTensorScale(request.form, first, first + (count - 1) * sizeof(float));
  }
  return stored;
}

size_t SourceRow(const QuantizeRequest& request, size_t row) {
  if (request.head_rows == 0) return row;
  const size_t in_head = row % request.head_rows;
  return row - in_head + in_head % 2 * (request.head_rows / 2) + in_head / 2;
}

void ReadSource(const Kernels& kernels, const QuantizeRequest& request, const Span& span,
                float* values) {
  if (!request.form.IsPlain()) {
    const StoredRows stored = StoredOf(request);
    const size_t first = span.start / request.columns;
    if (request.head_rows == 0) return ReadRows(kernels, stored, first, span.rows, values);
    for (size_t r = 0; r < span.rows; ++r) {
      ReadRows(kernels, stored, SourceRow(request, first + r), 1, values + r * span.columns);
    }
    return;
  }
  const Format& format = kFormats[request.format];
  const auto read = [&](size_t element, size_t count, float* into) {
    if (!request.grid.factors.empty()) return ReadEightBit(request, element, count, into);
    const uint8_t* source =
        request.source + element / format.block_elements * format.block_bytes;
    kernels.dequantize[request.format](source, count, into);
  };
  if (request.head_rows == 0) return read(span.start, span.rows * span.columns, values);
  const size_t first = span.start / request.columns;
  const size_t column = span.start % request.columns;
  for (size_t r = 0; r < span.rows; ++r) {
    const size_t row = SourceRow(request, first + r);
    read(row * request.columns + column, span.columns, values + r * span.columns);
  }
}

}  // namespace quantd
