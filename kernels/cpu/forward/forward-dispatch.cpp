#include "cpu/forward/forward-dispatch.h"

#include <string.h>

#include <algorithm>
#include <memory>
#include <new>
#include <vector>

#include "cpu/dispatch.h"
#include "cpu/fp-environment.h"
#include "contract/integer-self-test.h"
#include "system/stopwatch.h"

namespace quantd {
namespace {

const ForwardKernels* const kFastestFirst[] = {
#if defined(QUANTD_HAVE_AVX512)
    &avx512::kForward,
#endif
#if defined(QUANTD_HAVE_AVX2)
    &avx2::kForward,
#endif
#if defined(QUANTD_HAVE_NEON)
    &neon::kForward,
#endif
#if defined(QUANTD_HAVE_SCALAR)
    &scalar::kForward,
#endif
};

// Integer kernels that replace those of another set.
struct Upgrade {
  const char* of;
  const IntegerKernels* integers;
};
const Upgrade kUpgrades[] = {
#if defined(QUANTD_HAVE_AVX512VNNI)
    {"avx512", &avx512vnni::kIntegers},
#endif
#if defined(QUANTD_HAVE_AMXINT8)
    {"avx512", &amxint8::kIntegers},
#endif
#if defined(QUANTD_HAVE_AVXVNNI)
    {"avx2", &avxvnni::kIntegers},
#endif
#if defined(QUANTD_HAVE_NEONDOT)
    {"neon", &neondot::kIntegers},
#endif
#if defined(QUANTD_HAVE_NEONI8MM)
    {"neon", &neoni8mm::kIntegers},
#endif
    {"", nullptr},  // An array cannot be empty.
};

constexpr size_t kRows = sizeof kFastestFirst / sizeof kFastestFirst[0];

struct Sets {
  const ForwardKernels* runnable[kRows + 1] = {};
  const char* lacking[kRows + 1] = {};
  Sets() {
    const ForwardKernels** run = runnable;
    const char** lack = lacking;
    for (const ForwardKernels* row : kFastestFirst) {
      if (CpuRuns(row->isa)) {
        *run++ = row;
      } else {
        *lack++ = row->isa;
      }
    }
  }
};

const Sets& ForwardSets() {
  static const Sets sets;
  return sets;
}

struct Aligned {
  void operator()(uint8_t* bytes) const { operator delete[](bytes, std::align_val_t{64}); }
};

// Seconds that each of two kernels takes for the same small bfloat16 weights: the minimum over
// alternating rounds. Takes a few milliseconds, whatever the load.
struct Race {
  double first = 1e9;
  double second = 1e9;
};

Race RaceMatmuls(const MatmulKernel& first, const MatmulKernel& second, size_t tokens) {
  constexpr size_t kColumns = 512;
  constexpr size_t kRows = 96;
  constexpr int kWorkItems = 7;
  const FpEnvironment controlled;
  std::vector<float> x(tokens * kColumns, 1.0f);
  constexpr uint8_t kWeightByte = 0x3F;
  const std::vector<uint8_t> weights(kRows * kColumns * 2, kWeightByte);
  std::vector<const float*> rows;
  for (size_t t = 0; t < tokens; ++t) rows.push_back(x.data() + t * kColumns);
  std::vector<float> into(tokens * kRows);
  const auto measure = [&](const MatmulKernel& matmuls) {
    const size_t bytes = matmuls.packed_bytes(tokens, kColumns);
    const std::unique_ptr<uint8_t[], Aligned> packed(new (std::align_val_t{64}) uint8_t[bytes]);
    matmuls.pack(rows.data(), tokens, kColumns, packed.get());
    // CPU time is too coarse on Windows. Taking the best round filters out interruptions.
    const Stopwatch watch;
    matmuls.multiply(packed.get(), tokens, kColumns, weights.data(), kColumns * 2, kRows,
                      into.data(), kRows);
    return watch.Seconds();
  };
  Race race;
  for (int work_item = 0; work_item < kWorkItems; ++work_item) {
    race.first = std::min(race.first, measure(first));
    race.second = std::min(race.second, measure(second));
  }
  return race;
}

// Matrix instructions are not faster than dot products on every core.
const IntegerKernels* ChooseIntegers(const IntegerKernels* plain, const char* isa) {
  // With fewer tokens, rounding the weights would take most of the time.
  constexpr size_t kRaceTokens = 288;
  constexpr auto kType = static_cast<uint32_t>(WeightType::kBF16);
  const IntegerKernels* best = plain;
  for (const IntegerKernels* upgrade : ListIntegerUpgrades(isa)) {
    if (best != plain) {
      const Race race = RaceMatmuls(best->i8.matmuls[kType], upgrade->i8.matmuls[kType], kRaceTokens);
      if (race.first <= race.second) continue;
    }
    if (RunIntegerSelfTest(*upgrade) == nullptr) best = upgrade;
  }
  return best;
}

// The table of the fastest set of this CPU, with all that the CPU has beyond it.
ForwardKernels ChooseBest(const char* isa) {
  ForwardKernels best = *FindForward(isa);
  best.integers = ChooseIntegers(best.integers, isa);
  return best;
}

}  // namespace

std::vector<const IntegerKernels*> ListIntegerUpgrades(const char* isa) {
  std::vector<const IntegerKernels*> upgrades;
  for (const Upgrade& row : kUpgrades) {
    if (row.integers == nullptr || strcmp(isa, row.of) != 0) continue;
    if (CpuRuns(row.integers->isa)) upgrades.push_back(row.integers);
  }
  return upgrades;
}

const ForwardKernels* const* RunnableForward() { return ForwardSets().runnable; }

const char* const* LackingForward() { return ForwardSets().lacking; }

const ForwardKernels* FindForward(const char* name) {
  for (const ForwardKernels* const* row = RunnableForward(); *row != nullptr; ++row) {
    if (strcmp(name, (*row)->isa) == 0) return *row;
  }
  return nullptr;
}

const ForwardKernels* PickForward(const char* isa) {
  const ForwardKernels* const plain = FindForward(isa);
  if (plain == nullptr || strcmp(isa, PickKernels(nullptr)->isa) != 0) return plain;
  static const ForwardKernels best = ChooseBest(isa);
  return &best;
}

}  // namespace quantd
