// Matmuls with weights and their factors, forward and backward. tape.h documents each function.
#include "cpu/backward/tape.h"
#include "cpu/executor/linear.h"

namespace quantd {
namespace {

// Rows of a weight that are decoded before all tokens go through them, and those of a work item.
constexpr size_t kBlockRows = kTransposedDepthMax;
constexpr size_t kDecodedRows = 4;
// Added to a stride, which as a power of two would cause cache conflicts.
constexpr size_t kPadding = 16;
constexpr size_t kProductColumns = 64;
constexpr size_t kFactorColumns = 256;

// work(first, count) for consecutive parts of at most `size`.
template <typename Work>
void ForParts(const Tape& tape, Team& team, size_t total, size_t size, const Work& work) {
  team.ForEach(CeilDivide(total, size), tape.ubatch.stop, [&](size_t index, size_t) {
    work(index * size, std::min(size, total - index * size));
  });
}

// The size of the parts that an integer matmul cuts this many rows or columns into.
size_t IntegerPart(const Team& team, size_t total) {
  return total < 2 * kIntegerRows * (team.size() - 1) ? kIntegerRowsMin : kIntegerRows;
}

// At least this many numbers, aligned to 64 bytes.
float* Reserve(std::vector<float>& memory, size_t count) {
  if (memory.size() < count + 16) memory.resize(count + 16);
  return memory.data() + (64 - reinterpret_cast<uintptr_t>(memory.data()) % 64) % 64 / sizeof(float);
}

// In thread-local memory, valid until the next call.
const uint8_t* Pack(const Tape& tape, Team& team, const MatmulKernel& matmuls,
                    const std::vector<const float*>& inputs, size_t columns) {
  thread_local std::vector<float> memory;
  auto* const packed = reinterpret_cast<uint8_t*>(
      Reserve(memory, matmuls.packed_bytes(inputs.size(), columns) / sizeof(float)));
  ForParts(tape, team, inputs.size(), PieceTokens(matmuls), [&](size_t first, size_t count) {
    matmuls.pack(&inputs[first], count, columns, packed + matmuls.packed_bytes(first, columns));
  });
  return packed;
}

// The same for rows of a weight, `stride` apart.
const float* Decode(const Tape& tape, Team& team, const WeightRows& rows, size_t stride) {
  thread_local std::vector<float> memory;
  float* const block = Reserve(memory, rows.count * stride);
  ForParts(tape, team, rows.count, kDecodedRows, [&](size_t first, size_t count) {
    rows.weight.VisitRows(rows.first + first, count, [&](const uint8_t* bytes, size_t row, size_t run) {
      for (size_t r = 0; r < run; ++r) {
        memcpy(block + (row + r - rows.first) * stride, bytes + r * rows.weight.row_bytes,
               rows.weight.row_bytes);
      }
    });
  });
  return block;
}

}  // namespace

void Multiply(const Tape& tape, Team& team, const WeightRows& rows,
              const std::vector<const float*>& inputs, float* into) {
  const MatmulKernel& matmuls = tape.ubatch.MatmulFor(rows.weight);
  const uint8_t* const packed = Pack(tape, team, matmuls, inputs, rows.weight.columns);
  ForParts(tape, team, rows.count, IntegerPart(team, rows.count), [&](size_t first, size_t count) {
    MultiplyRows(matmuls, rows.weight, rows.first + first, count, packed, inputs.size(), into + first,
                 rows.count);
  });
}

void AddInputGradient(const Tape& tape, Team& team, const WeightRows& rows, const float* gradient,
                      size_t tokens, float* into) {
  const LoadedWeight& weight = rows.weight;
  const size_t columns = weight.columns;
  const size_t stride = columns + kPadding;
  for (size_t done = 0; done < rows.count; done += kBlockRows) {
    const size_t depth = std::min(kBlockRows, rows.count - done);
    const float* const block = Decode(tape, team, {weight, rows.first + done, depth}, stride);
    if (weight.precision == Precision::kFloat) {
      ForParts(tape, team, columns, kProductColumns, [&](size_t first, size_t count) {
        tape.backward.add_matrix_product({{gradient + done, rows.count}, block + first, stride,
                                          into + first, columns, tokens, depth, count});
      });
      continue;
    }
    const IntegerMatmuls& integers = tape.ubatch.forward.integers->In(weight.precision);
    const uint8_t* const packed = Pack(tape, team, tape.ubatch.MatmulFor(weight),
                                       ListRows(gradient + done, tokens, rows.count), depth);
    ForParts(tape, team, columns, IntegerPart(team, columns), [&](size_t first, size_t count) {
      integers.add_transposed(packed, tokens, depth, block + first, stride, count, into + first, columns);
    });
  }
}

void ApplyFactors(const Tape& tape, Team& team, const Factors& factors, size_t runs, float* numbers) {
  if (factors.count == 0) return;
  ForParts(tape, team, runs, CeilDivide(kWorkItemNumbers, factors.count), [&](size_t first, size_t count) {
    for (size_t run = first; run < first + count; ++run) {
      tape.ubatch.forward.multiply(factors.values, factors.count, numbers + run * factors.count);
    }
  });
}

void DifferentiateFactors(const Tape& tape, Team& team, const Factors& factors, size_t runs,
                          const float* outputs, float* gradient) {
  const size_t part = factors.count < kFactorColumns * (team.size() - 1) ? kFactorColumns / 4 : kFactorColumns;
  ForParts(tape, team, factors.count, part, [&](size_t first, size_t count) {
    float sums[kFactorColumns] = {};
    for (size_t at = first; at < runs * factors.count; at += factors.count) {
      tape.backward.add_products(gradient + at, outputs + at, count, sums);
      tape.ubatch.forward.multiply(factors.values + first, count, gradient + at);
    }
    for (size_t c = 0; c < count; ++c) factors.gradients[first + c] += sums[c] / factors.values[first + c];
  });
}

void Transpose(const float* from, size_t stride, size_t rows, size_t columns, float* into) {
  // Each strip writes whole cache lines.
  constexpr size_t kStrip = 16;
  for (size_t first = 0; first < rows; first += kStrip) {
    const size_t end = std::min(rows, first + kStrip);
    for (size_t c = 0; c < columns; ++c) {
      for (size_t r = first; r < end; ++r) into[c * rows + r] = from[r * stride + c];
    }
  }
}

std::vector<const float*> ListRows(const float* numbers, size_t count, size_t width) {
  std::vector<const float*> rows(count);
  for (size_t row = 0; row < count; ++row) rows[row] = numbers + row * width;
  return rows;
}

}  // namespace quantd
