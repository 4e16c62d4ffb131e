// Checks the matmul kernels of every instruction set, bit for bit, against plain loops that follow
// DET-1.md §6.
//
//   check-forward               aborts at the first difference; prints what passed
//   check-forward --quick       a quarter of the shapes, for emulators and sanitizers
//   check-forward --self-test   the stored hashes, and a few shapes in integers
//
// QUANTD_CPU_WITHOUT=avx512,avx512vnni simulates a CPU without these.
//
// Rows, weights and packed panels are exactly as large as they must be, so that a sanitizer sees
// any overrun.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <memory>
#include <new>
#include <vector>

#include "cpu/dispatch.h"
#include "cpu/fp-environment.h"
#include "cpu/forward/forward-dispatch.h"
#include "math/simd/rounding.h"
#include "contract/forward-self-test.h"
#include "contract/integer-self-test.h"
#include "checks/matmul-samples.h"

namespace quantd {
namespace {

constexpr WeightType kTypes[] = {WeightType::kF32, WeightType::kF16, WeightType::kBF16};
// A canary that must not be overwritten.
constexpr float kUntouched = 12345.0f;

[[noreturn]] void Fail(const char* what, const char* set, WeightType type) {
  fprintf(stderr, "check-forward: %s: %s, %s\n", what, set, WeightName(type));
  abort();
}

struct Shape {
  size_t columns;
  size_t rows;
  size_t tokens;
};

// A matmul with its inputs and expected output.
struct Sample {
  WeightType type;
  Shape shape;
  size_t row_bytes;
  std::vector<std::vector<float>> tokens;
  std::vector<uint8_t> weights;  // From the second byte on: not aligned, on purpose.
  std::vector<float> expected;   // [token][row]
};

// The sample must be in F32.
float WeightAt(const Sample& sample, size_t row, size_t k) {
  float weight;
  memcpy(&weight, sample.weights.data() + 1 + row * sample.row_bytes + 4 * k, sizeof weight);
  return weight;
}

// A chain exactly as §6 writes it.
float Chain(const Sample& sample, size_t token, size_t row) {
  const std::vector<float>& x = sample.tokens[token];
  float a = 0.0f;
  for (size_t k = 0; k < x.size(); ++k) a = __builtin_fmaf(WeightAt(sample, row, k), x[k], a);
  return a;
}

// Cycles through the kinds of rows. Only a sample in F32 has an expected output.
Sample MakeSample(WeightType type, Shape shape, size_t gap) {
  const size_t bytes = shape.columns * WeightBytes(type);
  Sample sample = {type, shape, bytes + gap, {}, {}, {}};
  for (size_t t = 0; t < shape.tokens; ++t) {
    std::vector<float> row(shape.columns);
    FillMatmulSample(static_cast<uint32_t>((t + shape.columns) % kMatmulSampleKinds), t,
                      row.size(), row.data());
    sample.tokens.push_back(row);
  }
  sample.weights.resize(1 + (shape.rows - 1) * sample.row_bytes + bytes);
  std::vector<float> row(shape.columns);
  for (size_t n = 0; n < shape.rows; ++n) {
    const uint32_t kind = static_cast<uint32_t>((n + shape.tokens) % kMatmulSampleKinds);
    const bool too_large = kind == 2 && type != WeightType::kF32;
    FillMatmulSample(too_large ? 0 : kind, 99 + n, row.size(), row.data());
    StoreWeights(type, row.data(), row.size(), sample.weights.data() + 1 + n * sample.row_bytes);
  }
  for (size_t t = 0; t < shape.tokens && type == WeightType::kF32; ++t) {
    for (size_t n = 0; n < shape.rows; ++n) sample.expected.push_back(Chain(sample, t, n));
  }
  return sample;
}

struct Aligned {
  void operator()(uint8_t* bytes) const { operator delete[](bytes, std::align_val_t{64}); }
};

// Tokens [begin, end) by rows [first, last) into their places.
void MultiplyPart(const ForwardKernels& kernels, const Sample& sample, size_t begin, size_t end,
                  size_t first, size_t last, float* into, size_t stride) {
  const MatmulKernel& matmuls = *kernels.float_matmul;
  const size_t columns = sample.shape.columns;
  std::vector<const float*> rows;
  for (size_t t = begin; t < end; ++t) rows.push_back(sample.tokens[t].data());
  const size_t bytes = matmuls.packed_bytes(rows.size(), columns);
  if (bytes % 64 != 0) Fail("panels of odd size", kernels.isa, sample.type);
  const std::unique_ptr<uint8_t[], Aligned> packed(new (std::align_val_t{64}) uint8_t[bytes]);
  matmuls.pack(rows.data(), rows.size(), columns, packed.get());
  matmuls.multiply(packed.get(), rows.size(), columns,
                    sample.weights.data() + 1 + first * sample.row_bytes, sample.row_bytes,
                    last - first, into + begin * stride + first, stride);
}

bool Same(float a, float b) { return BitsOf(a) == BitsOf(b) || (a != a && b != b); }

void CompareAll(const ForwardKernels& kernels, const Sample& sample, const std::vector<float>& made,
                size_t stride) {
  const Shape& shape = sample.shape;
  for (size_t i = 0; i < made.size(); ++i) {
    const size_t t = i / stride;
    const size_t n = i % stride;
    const bool inside = n < shape.rows && t < shape.tokens;
    const float expected = inside ? sample.expected[t * shape.rows + n] : kUntouched;
    if (Same(made[i], expected)) continue;
    fprintf(stderr, "token %zu of %zu, row %zu of %zu, %zu columns: %a, not %a\n", t, shape.tokens,
            n, shape.rows, shape.columns, static_cast<double>(made[i]),
            static_cast<double>(expected));
    Fail(inside ? "a product differs" : "writes outside its place", kernels.isa, sample.type);
  }
}

// Whole, then split by rows and tokens.
void CheckSample(const ForwardKernels& kernels, const Sample& sample) {
  const Shape& shape = sample.shape;
  const size_t stride = shape.rows + shape.columns % 3;
  std::vector<float> made((shape.tokens + 1) * stride, kUntouched);
  MultiplyPart(kernels, sample, 0, shape.tokens, 0, shape.rows, made.data(), stride);
  CompareAll(kernels, sample, made, stride);
  const size_t token = shape.columns % shape.tokens;
  const size_t row = shape.columns % shape.rows;
  made.assign(made.size(), kUntouched);
  for (const auto& [begin, end] : {std::pair{size_t{0}, token}, {token, shape.tokens}}) {
    for (const auto& [first, last] : {std::pair{size_t{0}, row}, {row, shape.rows}}) {
      if (begin == end || first == last) continue;
      MultiplyPart(kernels, sample, begin, end, first, last, made.data(), stride);
    }
  }
  CompareAll(kernels, sample, made, stride);
}

// A non-finite number aborts nothing, and shows in the output.
void CheckNotFinite(const ForwardKernels& kernels) {
  for (const uint32_t bits : {0x7FC00001u, 0xFFFFFFFFu, 0x7F800001u, 0x7F800000u, 0xFF800000u}) {
    Sample sample = MakeSample(WeightType::kF32, {35, 13, 33}, 0);
    sample.tokens[32][34] = FloatOf(bits);
    std::vector<float> made(33 * 13);
    MultiplyPart(kernels, sample, 0, 33, 0, 13, made.data(), 13);
    const float shown = made[32 * 13];
    const float weight = WeightAt(sample, 0, 34);
    if (weight != 0 && shown - shown == 0) Fail("a NaN gets lost", kernels.isa, sample.type);
  }
}

void CheckMatmuls(size_t step) {
  const size_t columns[] = {1,  2,  3,  15,  16,  17,  31,  32,  33,   64,  255,
                            256, 257, 300, 511, 512, 513, 515, 704, 1023, 1025};
  const size_t rows[] = {1, 2, 3, 5, 6, 7, 8, 11, 12, 13, 17, 23, 24, 25, 26, 36, 37, 48, 53};
  size_t count = 0;
  for (size_t i = 0; i < 210; i += step, ++count) {
    const Shape shape = {columns[i % 21], rows[(i + i / 21) % 19], 1 + i % 70};
    const Sample sample = MakeSample(WeightType::kF32, shape, i % 4 == 3 ? 5 : 0);
    for (const ForwardKernels* const* set = RunnableForward(); *set != nullptr; ++set) {
      CheckSample(**set, sample);
    }
  }
  // More tokens than are taken at a time; and more of everything than caches hold.
  const Sample long_sample = MakeSample(WeightType::kF32, {33, 5, 1031}, 0);
  const Sample large_sample = MakeSample(WeightType::kF32, {803, step == 1 ? 125u : 29u, 259}, 0);
  for (const ForwardKernels* const* set = RunnableForward(); *set != nullptr; ++set) {
    CheckSample(**set, long_sample);
    CheckSample(**set, large_sample);
    CheckNotFinite(**set);
    printf("%s: %zu shapes hold\n", (*set)->isa, count);
  }
}

// A matmul in integers; the bytes of its weights start at an odd address.
std::vector<float> MultiplyIntegers(const IntegerKernels& kernels, Precision precision,
                                    const Sample& sample) {
  ForwardKernels forward = scalar::kForward;
  forward.float_matmul = &kernels.In(precision).matmuls[static_cast<uint32_t>(sample.type)];
  const Shape& shape = sample.shape;
  std::vector<float> made((shape.tokens + 1) * (shape.rows + 1), kUntouched);
  MultiplyPart(forward, sample, 0, shape.tokens, 0, shape.rows, made.data(), shape.rows + 1);
  // Which NaN it is does not matter.
  for (float& number : made) number = number == number ? number : __builtin_nanf("");
  return made;
}

// Against the scalar kernels, whose sums have 32 bits, on samples that overflow and vanish too.
void CheckIntegers(const IntegerKernels& kernels, size_t step) {
  if (const char* const wrong = RunIntegerSelfTest(kernels)) {
    fprintf(stderr, "check-forward: the stored hash of %s is another: %s\n", wrong, kernels.isa);
    abort();
  }
  const size_t columns[] = {1, 2, 31, 64, 65, 128, 129, 255, 256, 257, 576, 704, 1025, 2305};
  const size_t rows[] = {1, 7, 16, 17, 63, 65, 127, 128, 129};
  for (size_t i = 0; i < 63 && &kernels != &scalar::kIntegers; i += step) {
    const Shape shape = {columns[i % 14], rows[i % 9], 1 + i * 5 % 53};
    const Sample sample = MakeSample(kTypes[i / 4 % 3], shape, i % 5 == 3 ? 5 : 0);
    for (const Precision precision : {Precision::kI8, Precision::kI16}) {
      const std::vector<float> made = MultiplyIntegers(kernels, precision, sample);
      const std::vector<float> expected = MultiplyIntegers(scalar::kIntegers, precision, sample);
      if (memcmp(made.data(), expected.data(), made.size() * sizeof(float)) != 0) {
        Fail("a product in integers differs", kernels.isa, sample.type);
      }
    }
  }
  printf("%s: integers hold\n", kernels.isa);
}

void CheckAllIntegers(size_t step) {
  for (const ForwardKernels* const* set = RunnableForward(); *set != nullptr; ++set) {
    if (strcmp((*set)->integers->isa, (*set)->isa) == 0) CheckIntegers(*(*set)->integers, step);
    for (const IntegerKernels* better : ListIntegerUpgrades((*set)->isa)) CheckIntegers(*better, step);
  }
}

void CheckSelfTests() {
  for (const ForwardKernels* const* set = RunnableForward(); *set != nullptr; ++set) {
    const char* const wrong = RunForwardSelfTest(**set);
    if (wrong != nullptr) {
      fprintf(stderr, "check-forward: the stored hash of %s is another: %s\n", wrong, (*set)->isa);
      abort();
    }
    printf("%s: stored hashes hold\n", (*set)->isa);
  }
  for (const char* const* set = LackingForward(); *set != nullptr; ++set) {
    printf("%s: left out: CPU\n", *set);
  }
}

// A table is chosen for each name, and each table can be requested by its exact name.
void CheckChoice() {
  for (const ForwardKernels* const* set = RunnableForward(); *set != nullptr; ++set) {
    const ForwardKernels* const found = FindForward((*set)->isa);
    const ForwardKernels* const picked = PickForward((*set)->isa);
    if (found != *set || picked == nullptr || strcmp(picked->isa, (*set)->isa) != 0) {
      Fail("another table is chosen", (*set)->isa, WeightType::kBF16);
    }
  }
  if (FindForward("sse9") != nullptr || PickForward("sse9") != nullptr) {
    Fail("a table that there is not", "sse9", WeightType::kBF16);
  }
}

}  // namespace
}  // namespace quantd

int main(int argc, char** argv) {
  quantd::FeignCpuWithout(getenv("QUANTD_CPU_WITHOUT"));
  const quantd::FpEnvironment controlled;
  const char* const option = argc > 1 ? argv[1] : "";
  if (strcmp(option, "--self-test") != 0) {
    quantd::CheckMatmuls(strcmp(option, "--quick") == 0 ? 4 : 1);
  }
  quantd::CheckAllIntegers(*option == '\0' ? 1 : 4);
  quantd::CheckSelfTests();
  quantd::CheckChoice();
  return 0;
}
