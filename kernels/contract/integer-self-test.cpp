#include "contract/integer-self-test.h"

#include <string.h>

#include "contract/output-hash.h"
#include "contract/forward-samples.h"
#include "cpu/fp-environment.h"

namespace quantd {
namespace {

struct Stored {
  const char* operation;
  const char* hash;
};
// In the order in which they are tested.
const Stored kStored[] = {
#include "contract/integer-hashes.inc"
};

struct alignas(64) Line {
  uint8_t bytes[64];
};

struct Shape {
  size_t tokens;
  size_t columns;
  size_t rows;
};

// Every length of a block, more than one slice, panel and strip, and what is left over of a tile.
constexpr Shape kMatmulShapes[] = {{29, 275, 5}, {2, 2150, 3}, {4, 200, 131}};
constexpr Shape kGramShapes[] = {{3, 139, 0}, {330, 19, 0}};

// Every fourth row has the signs that the transform undoes, so that it becomes one large number.
std::vector<float> SampleRows(ForwardSamples& samples, size_t rows, size_t columns) {
  constexpr Spread kSpreads[] = {kUsual, {126, 2}, {62, 8}};
  std::vector<float> numbers;
  for (size_t row = 0; row < rows; ++row) {
    for (size_t c = 0; c < columns; ++c) {
      const float sign = __builtin_parityll(c & c >> 1 & 127) ? -1.0f : 1.0f;
      numbers.push_back(row % 4 == 3 ? sign : samples.Number(kSpreads[row % 4]));
    }
  }
  return numbers;
}

void HashMatmuls(const IntegerMatmuls& kernels, ForwardSamples& samples, OutputHash& digest) {
  for (const Shape& shape : kMatmulShapes) {
    const std::vector<float> x = SampleRows(samples, shape.tokens, shape.columns);
    std::vector<const float*> inputs;
    for (size_t t = 0; t < shape.tokens; ++t) inputs.push_back(&x[t * shape.columns]);
    const auto multiply = [&](WeightType type, const auto& weights) {
      const MatmulKernel& matmuls = kernels.matmuls[static_cast<uint32_t>(type)];
      std::vector<Line> packed(matmuls.packed_bytes(shape.tokens, shape.columns) / sizeof(Line));
      auto* const bytes = reinterpret_cast<uint8_t*>(packed.data());
      matmuls.pack(inputs.data(), shape.tokens, shape.columns, bytes);
      std::vector<float> into(shape.tokens * shape.rows);
      matmuls.multiply(bytes, shape.tokens, shape.columns,
                       reinterpret_cast<const uint8_t*>(weights.data()),
                       shape.columns * sizeof weights[0], shape.rows, into.data(), shape.rows);
      digest.Add(into);
    };
    multiply(WeightType::kF32, SampleRows(samples, shape.rows, shape.columns));
    multiply(WeightType::kF16, samples.Halves(shape.rows * shape.columns));
    multiply(WeightType::kBF16, samples.Bfloat16s(shape.rows * shape.columns, kUsual));
  }
}

void HashGram(const IntegerMatmuls& kernels, ForwardSamples& samples, OutputHash& digest) {
  for (const Shape& shape : kGramShapes) {
    const std::vector<float> x = SampleRows(samples, shape.tokens, shape.columns);
    const std::vector<float> factors = samples.Numbers(shape.tokens, kUsual);
    std::vector<float> triangle = samples.Numbers(shape.columns * (shape.columns + 1) / 2, kUsual);
    std::vector<Line> packed(kernels.gram.packed_bytes(shape.tokens, shape.columns) / sizeof(Line));
    const GramChunk chunk = {x.data(),     shape.columns, factors.data(),
                             shape.tokens, shape.columns, reinterpret_cast<uint8_t*>(packed.data())};
    const size_t strips = (shape.columns + kIntegerRows - 1) / kIntegerRows;
    for (size_t strip = 0; strip < strips; ++strip) kernels.gram.pack(chunk, strip);
    for (size_t strip = 0; strip < strips; ++strip) {
      kernels.gram.add(chunk, strip, 0, shape.columns, triangle.data());
    }
    digest.Add(triangle);
  }
}

}  // namespace

const char* RunIntegerSelfTest(const IntegerKernels& kernels) {
  const FpEnvironment controlled;
  const Stored* stored = kStored;
  for (const IntegerMatmuls* precision : {&kernels.i8, &kernels.i16}) {
    for (const auto operation : {HashMatmuls, HashGram}) {
      ForwardSamples samples(0);
      OutputHash digest;
      operation(*precision, samples, digest);
      if (digest.Hex() != stored->hash) return stored->operation;
      ++stored;
    }
  }
  return nullptr;
}

}  // namespace quantd
