// Picks the kernels. A new instruction set is one row below and one list of flags in the build.
//
// The CPU checks live here, not beside the kernels: this file is compiled for every CPU, so
// detecting AVX-512 never requires AVX-512.
#include "cpu/dispatch.h"

#include <string.h>

#include <vector>

#if defined(__x86_64__)
#include <cpuid.h>
#endif

#include "system/system.h"

namespace quantd {
namespace {

#if defined(__x86_64__)

struct Features {
  bool avx2;    // With FMA, F16C and BMI, and an operating system that saves the registers.
  bool avx512;  // The x86-64-v4 level: F, BW, CD, DQ, VL.
  bool avxvnni;
  bool avx512vnni;
  bool amxint8;  // The CPU has the tiles, and this process may use them.
  bool sha;
  bool crc;
};

bool Has(uint32_t bits, uint32_t wanted) { return (bits & wanted) == wanted; }

Features AskCpu() {
  uint32_t a = 0;
  uint32_t b = 0;
  uint32_t c = 0;
  uint32_t d = 0;
  if (!__get_cpuid(1, &a, &b, &c, &d)) return {};
  const uint32_t leaf1 = c;
  if (!__get_cpuid_count(7, 0, &a, &b, &c, &d)) return {};
  const uint32_t leaf7 = b;
  const uint32_t leaf7c = c;
  const uint32_t leaf7d = d;
  uint32_t saved = 0;
  if (Has(leaf1, bit_OSXSAVE)) {
    uint32_t high = 0;
    __asm__ volatile("xgetbv" : "=a"(saved), "=d"(high) : "c"(0));
  }
  // XCR0: 1 SSE, 2 AVX, 5-7 the AVX-512 state.
  const bool avx2 = Has(saved, 0x06) && Has(leaf1, bit_FMA | bit_AVX | bit_F16C) &&
                    Has(leaf7, bit_AVX2 | bit_BMI | bit_BMI2);
  const uint32_t level4 =
      bit_AVX512F | bit_AVX512DQ | bit_AVX512CD | bit_AVX512BW | bit_AVX512VL;
  const bool avx512 = avx2 && Has(saved, 0xE6) && Has(leaf7, level4);
  const bool sha = Has(leaf7, bit_SHA) && Has(leaf1, bit_SSE4_1 | bit_SSSE3);
  constexpr uint32_t kAvxVnni = 1 << 4;
  const uint32_t subleaf1 = __get_cpuid_count(7, 1, &a, &b, &c, &d) ? a : 0;
  // XCR0: 17 the shapes of tiles, 18 the tiles.
  constexpr uint32_t kAmxInt8 = 1 << 24 | 1 << 25;
  return {.avx2 = avx2,
          .avx512 = avx512,
          .avxvnni = avx2 && Has(subleaf1, kAvxVnni),
          .avx512vnni = avx512 && Has(leaf7c, bit_AVX512VNNI),
          .amxint8 = avx512 && Has(leaf7d, kAmxInt8) && Has(saved, 0x60000) && os::RequestAmx(),
          .sha = sha,
          .crc = Has(leaf1, bit_SSE4_2)};
}

const Features& Cpu() {
  static const Features features = AskCpu();
  return features;
}

#elif defined(__aarch64__)

const os::ArmFeatures& Cpu() {
  static const os::ArmFeatures features = os::DetectArmFeatures();
  return features;
}

#endif

// The argument of FeignCpuWithout.
const char* feigned_lacks = "";

bool IsFeignedLack(const char* set) {
  const size_t length = strlen(set);
  for (const char* at = feigned_lacks; (at = strstr(at, set)) != nullptr; ++at) {
    const bool begins = at == feigned_lacks || at[-1] == ',';
    if (begins && (at[length] == ',' || at[length] == '\0')) return true;
  }
  return false;
}

const Kernels* const kFastestFirst[] = {
#if defined(QUANTD_HAVE_AVX512)
    &avx512::kKernels,
#endif
#if defined(QUANTD_HAVE_AVX2)
    &avx2::kKernels,
#endif
#if defined(QUANTD_HAVE_NEON)
    &neon::kKernels,
#endif
#if defined(QUANTD_HAVE_SCALAR)
    &scalar::kKernels,
#endif
};

constexpr size_t kRows = sizeof kFastestFirst / sizeof kFastestFirst[0];

struct Sets {
  const Kernels* runnable[kRows + 1] = {};
  const Kernels* lacking[kRows + 1] = {};
  Sets() {
    const Kernels** run = runnable;
    const Kernels** lack = lacking;
    for (const Kernels* row : kFastestFirst) *(CpuRuns(row->isa) ? run : lack)++ = row;
  }
};

const Sets& KernelSets() {
  static const Sets sets;
  return sets;
}

std::vector<Sha256Code> ListSha256() {
  std::vector<Sha256Code> codes;
#if defined(__x86_64__)
  // Unlike OpenSSL, our code can interleave two messages, which is about 1.45 times as fast.
  if (!LackingSha256()) codes.push_back({"sha-ni", Sha256CompressX86, Sha256CompressTwoX86});
#endif
  if (HasOpenSslSha256()) codes.push_back({"openssl", Sha256CompressOpenSsl});
  codes.push_back({"scalar", Sha256CompressScalar});
  return codes;
}

std::vector<ChecksumCode> ListChecksums() {
  std::vector<ChecksumCode> codes;
#if defined(__x86_64__)
  if (Cpu().crc && !IsFeignedLack("sse4.2")) codes.push_back({"sse4.2", ChecksumBlocksX86});
#elif defined(__aarch64__)
  if (Cpu().crc32 && !IsFeignedLack("crc")) codes.push_back({"crc", ChecksumBlocksArm});
#endif
  codes.push_back({"scalar", ChecksumBlocksScalar});
  return codes;
}

}  // namespace

const Kernels* const* RunnableKernels() { return KernelSets().runnable; }

const Kernels* const* LackingKernels() { return KernelSets().lacking; }

const Kernels* PickKernels(const char* forced) {
  for (const Kernels* const* row = RunnableKernels(); *row != nullptr; ++row) {
    if (forced == nullptr || strcmp(forced, (*row)->isa) == 0) return *row;
  }
  return nullptr;
}

bool CpuRuns(const char* set) {
  const auto is = [set](const char* name) { return strcmp(set, name) == 0; };
  // The scalar kernels are what the others are compared with.
  if (is("scalar")) return true;
  if (IsFeignedLack(set)) return false;
#if defined(__x86_64__)
  return (is("avx2") && Cpu().avx2) || (is("avx512") && Cpu().avx512) ||
         (is("avxvnni") && Cpu().avxvnni) || (is("avx512vnni") && Cpu().avx512vnni) ||
         (is("amxint8") && Cpu().amxint8);
#else
  return is("neon") || (is("neondot") && Cpu().dot_product) || (is("neoni8mm") && Cpu().i8mm);
#endif
}

// These lists are never destroyed, because threads may still hash when the process exits.
std::span<const Sha256Code> RunnableSha256() {
  static const auto& codes = *new std::vector(ListSha256());
  return codes;
}

std::span<const ChecksumCode> RunnableChecksums() {
  static const auto& codes = *new std::vector(ListChecksums());
  return codes;
}

const Sha256Code& FastestSha256() { return RunnableSha256().front(); }

const ChecksumCode& FastestChecksum() { return RunnableChecksums().front(); }

const char* LackingSha256() {
#if defined(__x86_64__)
  if (!Cpu().sha || IsFeignedLack("sha-ni")) return "sha-ni";
#endif
  return nullptr;
}

void FeignCpuWithout(const char* sets) { feigned_lacks = sets == nullptr ? "" : sets; }

}  // namespace quantd
