// The names of gpu/device/nvidia.h for the CPU. The threads of a group take their turns in each phase.
#ifndef QUANTD_GPU_EMULATOR_EMULATED_H_
#define QUANTD_GPU_EMULATOR_EMULATED_H_

#include "gpu/device/launch.h"

#define QUANTD_ITEM_KERNEL(name, Arguments)                                                   \
  static void name##Item(const Arguments& a, uint32_t item);                                  \
  extern "C" [[gnu::visibility("default")]] void name(const void* a, LaunchPart part,         \
                                                      bool uses_matrix_units) {               \
    emulation.uses_matrix_units = uses_matrix_units;                                          \
    emulation.is_reversed = !emulation.is_reversed;                                           \
    for (uint32_t done = 0; done < part.end - part.first; ++done) {                           \
      const uint32_t item = emulation.is_reversed ? part.end - 1 - done : part.first + done;  \
      name##Item(*static_cast<const Arguments*>(a), item);                                    \
    }                                                                                         \
  }                                                                                           \
  static void name##Item(const Arguments& a, uint32_t item)
#define QUANTD_GROUP_KERNEL QUANTD_ITEM_KERNEL

#define QUANTD_BEGIN_MATH
#define QUANTD_END_MATH

#include <string.h>

namespace quantd::gpu {
namespace {

struct {
  // Every other launch takes items and threads backwards, so that a result that depends on their order shows.
  bool is_reversed = false;
  bool uses_matrix_units = false;
} emulation;

template <typename Phase>
void ForThreads(const Phase& phase) {
  for (int turn = 0; turn < kGroupThreads; ++turn) {
    phase(emulation.is_reversed ? kGroupThreads - 1 - turn : turn);
  }
}

template <typename Value>
using PerThread = Value[kGroupThreads];

template <typename Value>
Value& Shared() {
  static Value value;
  return value;
}

template <typename Value>
Value* Global(Value* pointer) {
  return pointer;
}

[[maybe_unused]] inline void StartCopy(int8_t* into, const int8_t* from) { memcpy(into, from, 16); }
[[maybe_unused]] inline void EndCopies() {}
[[maybe_unused]] inline void AwaitAllButLastCopies() {}

struct Matrices {
  const int8_t* rows[32];
};

template <typename RowOf>
Matrices LoadMatrices(int, const RowOf& row_of) {
  Matrices loaded;
  for (int lane = 0; lane < 32; ++lane) loaded.rows[lane] = row_of(lane);
  return loaded;
}

// The layouts are those of mma.m16n8k32 in the manual of PTX.
template <bool kLeftSigned, bool kRightSigned>
void MultiplyMatrices(int lane, const Matrices& left, const Matrices& right, int half,
                      int32_t (&sums)[4]) {
  for (int i = 0; i < 4; ++i) {
    auto sum = static_cast<uint32_t>(sums[i]);
    for (int k = 0; k < 32; ++k) {
      const int8_t a = left.rows[8 * (i / 2 + 2 * (k / 16)) + lane / 4][k % 16];
      const int8_t b = right.rows[8 * (2 * half + k / 16) + 2 * (lane % 4) + i % 2][k % 16];
      sum += static_cast<uint32_t>((kLeftSigned ? a : a & 0xFF) * (kRightSigned ? b : b & 0xFF));
    }
    sums[i] = static_cast<int32_t>(sum);
  }
}

// Emulating them is too slow for whole runs.
[[maybe_unused]] inline bool UsesMatrixUnits() { return emulation.uses_matrix_units; }

}  // namespace
}  // namespace quantd::gpu

#endif
