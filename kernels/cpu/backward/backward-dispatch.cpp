// Chooses the table of backward.h, and tests it.
#include <string.h>

#include <string_view>
#include <vector>

#include "cpu/backward/backward.h"

namespace quantd {

const BackwardKernels* PickBackward(const ForwardKernels& forward) {
  const std::string_view isa = forward.isa;
#if defined(QUANTD_HAVE_AVX512)
  if (isa == "avx512") return &avx512::kBackward;
#endif
#if defined(QUANTD_HAVE_AVX2)
  if (isa == "avx2") return &avx2::kBackward;
#endif
#if defined(QUANTD_HAVE_NEON)
  if (isa == "neon") return &neon::kBackward;
#endif
#if defined(QUANTD_HAVE_SCALAR)
  if (isa == "scalar") return &scalar::kBackward;
#endif
  return nullptr;
}

const char* RunBackwardSelfTest(const BackwardKernels& backward) {
  // Whole tiles and parts of them, in every instruction set.
  constexpr size_t kRows = 9, kDepth = 5, kColumns = 70, kCount = kRows * kColumns;
  std::vector<float> left(kCount), right(kCount);
  uint32_t seed = 1;
  for (std::vector<float>* numbers : {&left, &right}) {
    for (float& number : *numbers) {
      seed = seed * 1664525u + 1013904223u;
      number = static_cast<float>(seed >> 8) * 0x1p-21f - 4;
    }
  }
  std::vector<float> found(kCount), wanted(kCount);
  const auto differ = [&] { return memcmp(found.data(), wanted.data(), kCount * sizeof(float)) != 0; };

  backward.add_matrix_product({{left.data(), kDepth}, right.data(), kColumns, found.data(), kColumns,
                               kRows, kDepth, kColumns});
  for (size_t at = 0; at < kCount; ++at) {
    for (size_t k = 0; k < kDepth; ++k) {
      wanted[at] = __builtin_fmaf(left[at / kColumns * kDepth + k], right[k * kColumns + at % kColumns],
                                  wanted[at]);
    }
  }
  if (differ()) return "matrix product of the backward pass";

  for (const Activation activation : {Activation::kGelu, Activation::kSilu, Activation::kSigmoid}) {
    const auto run = [&](size_t at, size_t count, float* into) {
      backward.gate({activation, &left[at], &right[at], &left[at], count, into + at, into + at});
    };
    run(0, kCount, found.data());
    for (size_t at = 0; at < kCount; ++at) run(at, 1, wanted.data());
  }
  return differ() ? "adjoint of a gate" : nullptr;
}

}  // namespace quantd
