#include "layer/stored-rows.h"

#include <string.h>

#include <algorithm>

#include "layer/microscaled.h"

namespace quantd {
namespace {

// Of a block of MXFP4 or INT4.
constexpr size_t kBlockElements = 32;
constexpr size_t kCodeBytes = 16;

size_t Shares(const StoredForm& form) { return form.alternating == Alternating::kNothing ? 1 : 2; }

// In binary64 and rounded once, DET-1.md §14. Non-finite values are preserved.
float NegativeExp(float x) {
  if (!(x < 89.0f && x > -__builtin_inff())) return -__builtin_inff();
  if (x < -104.0f) return -0.0f;
  const double r = static_cast<double>(x) / 256;
  double power = 1;
  for (int k = 16; k > 0; --k) power = 1 + power * r / k;
  for (int k = 0; k < 8; ++k) power = power * power;
  return static_cast<float>(-power);
}

// ln(1 + e^x), DET-1.md §14. Non-finite values are preserved.
float Softplus(float x) {
  if (!(x <= 20.0f && x > -__builtin_inff())) return x;
  double rest = -NegativeExp(x);
  int halvings = 0;
  for (; rest >= 1; ++halvings) rest = (rest - 1) / 2;
  const double z = rest / (2 + rest);
  double series = 0;
  for (int k = 39; k > 0; k -= 2) series = 1.0 / k + series * (z * z);
  return static_cast<float>(halvings * 0.6931471805599453 + 2 * z * series);
}

// Column by column, so that a transposed matrix is read along its cache lines.
template <size_t kBytes>
void GatherElements(const StoredRows& stored, size_t first, size_t count, uint8_t* into) {
  const StoredForm& form = stored.coding.form;
  const size_t columns = stored.coding.columns;
  const size_t row_step = form.alternating == Alternating::kRows ? 2 : 1;
  const size_t column_step = form.alternating == Alternating::kColumns ? 2 : 1;
  const size_t down = kBytes * (form.is_transposed ? 1 : columns * column_step);
  const size_t skipped = form.alternating == Alternating::kHalves ? stored.rows : 0;
  const size_t across = kBytes * (form.is_transposed ? stored.rows * row_step + skipped : 1);
  const size_t odd = form.is_odd ? (row_step - 1 + skipped) * down + (column_step - 1) * across : 0;
  for (size_t c = 0; c < columns; ++c) {
    const uint8_t* const column = stored.bytes + odd + c * column_step * across;
    for (size_t r = 0; r < count; ++r) {
      memcpy(into + (r * columns + c) * kBytes, column + (first + r) * row_step * down, kBytes);
    }
  }
}

// Each product is rounded to bfloat16, as those of FP8 are.
void WidenFourBits(const uint8_t* __restrict codes, const uint8_t* __restrict scales, size_t blocks,
                   float* __restrict into) {
  for (size_t block = 0; block < blocks; ++block, codes += kCodeBytes, into += kBlockElements) {
    const float scale = FloatOf(uint32_t{LoadU16(scales + 2 * block)} << 16);
    int32_t levels[kBlockElements];
    for (size_t j = 0; j < kCodeBytes; ++j) {
      levels[2 * j] = codes[j] & 0x0F;
      levels[2 * j + 1] = codes[j] >> 4;
    }
    for (size_t i = 0; i < kBlockElements; ++i) {
      // The low half of a NaN is zero here, so rounding leaves it a NaN.
      const uint32_t bits = BitsOf(static_cast<float>(levels[i] - 8) * scale);
      into[i] = FloatOf((bits + 0x7FFFu + (bits >> 16 & 1u)) & 0xFFFF0000u);
    }
  }
}

template <typename Integer>
void WidenIntegers(const uint8_t* bytes, size_t count, float* into) {
  for (size_t i = 0; i < count; ++i) {
    Integer number;
    memcpy(&number, bytes + i * sizeof number, sizeof number);
    into[i] = static_cast<float>(number);
  }
}

void ReadIntegers(const StoredRows& stored, size_t first, size_t count, float* into) {
  const RowCoding& coding = stored.coding;
  const uint8_t* const bytes = stored.bytes + first * coding.RowBytes();
  const size_t numbers = count * coding.columns;
  if (coding.form.integers == Integers::kI32) return WidenIntegers<int32_t>(bytes, numbers, into);
  if (coding.form.integers == Integers::kI64) return WidenIntegers<int64_t>(bytes, numbers, into);
  WidenFourBits(bytes, stored.scales + first * coding.ScaleBytes(), numbers / kBlockElements, into);
}

size_t BlockOf(Microscaled type) { return type == Microscaled::kNvfp4 ? kNvfp4Block : kMxfp8Block; }

void ReadMicroscaled(const StoredRows& stored, size_t first, size_t count, float* into) {
  const RowCoding& coding = stored.coding;
  const size_t shares = Shares(coding.form);
  const size_t row_bytes = coding.RowBytes() / shares;
  const size_t blocks = coding.ScaleBytes() / shares;
  for (size_t row = first; row < first + count; ++row, into += coding.columns) {
    const size_t at = row * shares + (coding.form.is_odd ? 1 : 0);
    const uint8_t* const codes = stored.bytes + at * row_bytes;
    if (coding.form.microscaled == Microscaled::kNvfp4) {
      WidenNvfp4(codes, stored.scales + at * blocks, stored.tensor_scale, blocks, into);
    } else {
      WidenMxfp8(codes, stored.scales + at * blocks, blocks, into);
    }
  }
}

bool HasValidGroups(const StoredForm& form, size_t columns) {
  return form.groups == 0 ||
         (form.run > 0 && columns % form.groups == 0 && columns / form.groups % form.run == 0);
}

void ReadTransposedEightBit(const StoredRows& stored, size_t first, size_t count, float* into) {
  const size_t columns = stored.coding.columns;
  thread_local std::vector<float> column;
  column.resize(count);
  for (size_t c = 0; c < columns; ++c) {
    const uint8_t* const from = stored.bytes + c * stored.rows + first;
    WidenRow(*stored.grid, stored.grid_row + c, first, count, from, column.data());
    for (size_t r = 0; r < count; ++r) into[r * columns + c] = column[r];
  }
}

void JoinHalves(const Kernels& kernels, const StoredRows& stored, size_t first, size_t count,
                float* into) {
  const size_t columns = stored.coding.columns / 2;
  const size_t bytes = stored.coding.RowBytes() / 2;
  for (size_t row = first; row < first + count; ++row) {
    for (size_t half = 0; half < 2; ++half, into += columns) {
      const uint8_t* const from = stored.bytes + (half * stored.rows + row) * bytes;
      kernels.dequantize[stored.coding.format](from, columns, into);
    }
  }
}

void ReadElements(const Kernels& kernels, const StoredRows& stored, size_t first, size_t count,
                  float* into) {
  const auto& [format, is_eight_bit, columns, form] = stored.coding;
  if (form.integers != Integers::kNone) return ReadIntegers(stored, first, count, into);
  if (form.microscaled != Microscaled::kNone) return ReadMicroscaled(stored, first, count, into);
  if (form.has_halves_apart) return JoinHalves(kernels, stored, first, count, into);
  if (is_eight_bit) {
    if (form.is_transposed) return ReadTransposedEightBit(stored, first, count, into);
    for (size_t row = first; row < first + count; ++row, into += columns) {
      WidenRow(*stored.grid, stored.grid_row + row, 0, columns, stored.bytes + row * columns, into);
    }
    return;
  }
  const size_t row_bytes = columns / kFormats[format].block_elements * kFormats[format].block_bytes;
  if (!form.has_scales_apart && !form.is_transposed && Shares(form) == 1) {
    return kernels.dequantize[format](stored.bytes + first * row_bytes, count * columns, into);
  }
  thread_local std::vector<uint8_t> rows;
  if (rows.size() < count * row_bytes) rows.resize(count * row_bytes);
  const auto gather = form.has_scales_apart ? JoinBlocks
                      : format == kF32      ? GatherElements<4>
                                            : GatherElements<2>;
  gather(stored, first, count, rows.data());
  kernels.dequantize[format](rows.data(), count * columns, into);
}

void Regroup(const StoredForm& form, size_t columns, float* row) {
  thread_local std::vector<float> before;
  before.assign(row, row + columns);
  const size_t group_columns = columns / form.groups;
  for (size_t at = 0; at < group_columns; at += form.run) {
    for (size_t group = 0; group < form.groups; ++group, row += form.run) {
      memcpy(row, before.data() + group * group_columns + at, form.run * sizeof(float));
    }
  }
}

}  // namespace

bool RowCoding::IsValid() const {
  if (columns % kFormats[format].block_elements != 0) return false;
  if (form.is_odd && Shares(form) == 1) return false;
  if (form.alternating == Alternating::kHalves && !form.is_transposed) return false;
  if (form.has_odd_half && (form.alternating != Alternating::kRows || form.is_transposed)) return false;
  if (form.TensorScaleCount() > 0 && form.microscaled != Microscaled::kNvfp4) return false;
  if (form.integers != Integers::kNone) {
    const bool is_i4 = form.integers == Integers::kI4;
    return form == StoredForm{.has_scales_apart = is_i4, .integers = form.integers} &&
           !is_eight_bit && (is_i4 ? format == kBF16 && columns % kBlockElements == 0 : format == kF32);
  }
  if (form.has_halves_apart) {
    return form == StoredForm{.has_halves_apart = true} && !is_eight_bit && format < kPlainCount &&
           columns % 2 == 0;
  }
  if (form.has_scales_apart || form.microscaled != Microscaled::kNone) {
    if (form.is_transposed || form.is_reversed || form.alternating == Alternating::kColumns ||
        form.change != Change::kNone) {
      return false;
    }
    if (form.microscaled == Microscaled::kNone) return format == kMXFP4 && form.groups == 0;
    return form.has_scales_apart && format == kBF16 && !is_eight_bit &&
           columns % BlockOf(form.microscaled) == 0 && HasValidGroups(form, columns);
  }
  if (format >= kPlainCount) return form.IsPlain();
  if (is_eight_bit && Shares(form) > 1) return false;
  return HasValidGroups(form, columns);
}

size_t RowCoding::RowBytes() const {
  if (is_eight_bit) return columns;
  if (form.integers == Integers::kI4) return columns / 2;
  if (form.integers == Integers::kI64) return columns * sizeof(int64_t);
  if (form.microscaled == Microscaled::kNvfp4) return Shares(form) * columns / 2;
  if (form.microscaled == Microscaled::kMxfp8) return Shares(form) * columns;
  const size_t blocks = Shares(form) * (columns / kFormats[format].block_elements);
  return blocks * (form.has_scales_apart ? kCodeBytes : kFormats[format].block_bytes);
}

size_t RowCoding::ScaleBytes() const {
  if (form.integers == Integers::kI4) return columns / kBlockElements * sizeof(uint16_t);
  const size_t block = form.microscaled == Microscaled::kNone ? kBlockElements : BlockOf(form.microscaled);
  return form.has_scales_apart ? Shares(form) * (columns / block) : 0;
}

float ReadTensorScale(const StoredForm& form, const uint8_t* first, const uint8_t* last) {
  float multiplier = 1;
  float divisor = 1;
  if (form.has_multiplier) memcpy(&multiplier, first, sizeof multiplier);
  if (form.has_divisor) memcpy(&divisor, last, sizeof divisor);
  return multiplier / divisor;
}

void ReadGrid(const Kernels& kernels, FactorType type, const uint8_t* bytes, FactorGrid& grid) {
  if (type != FactorType::kE8M0) {
    const uint32_t format = type == FactorType::kF32 ? kF32 : type == FactorType::kF16 ? kF16 : kBF16;
    return kernels.dequantize[format](bytes, grid.factors.size(), grid.factors.data());
  }
  for (float& factor : grid.factors) factor = FloatFromE8M0(*bytes++);
}

void JoinBlocks(const StoredRows& stored, size_t first, size_t count, uint8_t* into) {
  const StoredForm& form = stored.coding.form;
  const size_t blocks = stored.coding.columns / kBlockElements;
  for (size_t row = first; row < first + count; ++row) {
    const size_t start = (row * Shares(form) + (form.is_odd ? 1 : 0)) * blocks;
    for (size_t block = start; block < start + blocks; ++block, into += 1 + kCodeBytes) {
      // Byte j has the elements 2j and 2j + 1 in the source, j and j + 16 in a GGUF.
      const uint8_t* const from = stored.bytes + block * kCodeBytes;
      uint8_t codes[kCodeBytes];
      for (size_t j = 0; j < kCodeBytes / 2; ++j) {
        codes[2 * j] = static_cast<uint8_t>((from[j] & 0x0F) | from[j + 8] << 4);
        codes[2 * j + 1] = static_cast<uint8_t>(from[j] >> 4 | (from[j + 8] & 0xF0));
      }
      into[0] = stored.scales[block];
      memcpy(into + 1, codes, kCodeBytes);
    }
  }
}

void ReadRows(const Kernels& kernels, const StoredRows& stored, size_t first, size_t count,
              float* into) {
  const StoredForm& form = stored.coding.form;
  const size_t columns = stored.coding.columns;
  ReadElements(kernels, stored, first, count, into);
  for (size_t row = 0; form.is_reversed && row < count; ++row) {
    std::reverse(into + row * columns, into + (row + 1) * columns);
  }
  if (form.groups != 0) {
    for (size_t row = 0; row < count; ++row) Regroup(form, columns, into + row * columns);
  }
  if (form.change == Change::kNone) return;
  for (size_t i = 0; i < count * columns; ++i) {
    into[i] = form.change == Change::kPlusOne    ? into[i] + 1.0f
              : form.change == Change::kSoftplus ? Softplus(into[i])
                                                 : NegativeExp(into[i]);
  }
}

}  // namespace quantd
