// All that the kernels know of NVIDIA's cards. gpu/emulator/emulated.h defines the same names.
#ifndef QUANTD_GPU_DEVICE_NVIDIA_H_
#define QUANTD_GPU_DEVICE_NVIDIA_H_

#include "gpu/device/launch.h"

// Each is followed by the body of a function of `a` and `item`.
#define QUANTD_ITEM_KERNEL(name, Arguments)                                             \
  static void name##Item(const Arguments& a, uint32_t item);                            \
  extern "C" [[clang::device_kernel]] void name(const Arguments a, LaunchPart part) {   \
    const uint32_t item = part.first + GroupIndex() * GroupSize() + ThreadIndex();      \
    if (item < part.end) name##Item(a, item);                                           \
  }                                                                                     \
  static void name##Item(const Arguments& a, uint32_t item)

#define QUANTD_GROUP_KERNEL(name, Arguments)                                            \
  static void name##Item(const Arguments& a, uint32_t item);                            \
  extern "C" [[clang::device_kernel]] void name(const Arguments a, LaunchPart part) {   \
    name##Item(a, part.first + GroupIndex());                                           \
  }                                                                                     \
  static void name##Item(const Arguments& a, uint32_t item)

// The functions between these two are left out of the module unless a kernel calls them.
#define QUANTD_BEGIN_MATH \
  _Pragma("clang attribute push(__attribute__((internal_linkage)), apply_to = function)")
#define QUANTD_END_MATH _Pragma("clang attribute pop")

namespace quantd::gpu {
namespace {

[[maybe_unused]] inline int ThreadIndex() { return __nvvm_read_ptx_sreg_tid_x(); }
[[maybe_unused]] inline uint32_t GroupIndex() { return __nvvm_read_ptx_sreg_ctaid_x(); }
[[maybe_unused]] inline uint32_t GroupSize() { return __nvvm_read_ptx_sreg_ntid_x(); }

// Runs phase(thread) on every thread of the group, and waits for all. Outside of phases, a kernel only
// computes what is the same for all its threads.
template <typename Phase>
void ForThreads(const Phase& phase) {
  phase(ThreadIndex());
  __syncthreads();
}

// What a thread keeps from one phase to the next.
template <typename Value>
struct PerThread {
  Value value;
  Value& operator[](int) { return value; }
};

// The group's only object of this type. It is not initialized.
template <typename Value>
Value& Shared() {
  [[clang::loader_uninitialized]] static __attribute__((address_space(3))) Value value;
  return *(Value*)&value;
}

// For a pointer that was read from memory, of which the compiler cannot tell where it points.
template <typename Value>
Value* Global(Value* pointer) {
  __builtin_assume(__nvvm_isspacep_global(pointer));
  return pointer;
}

[[maybe_unused]] inline uint32_t SharedOffset(const int8_t* at) {
  using Bytes = const __attribute__((address_space(3))) int8_t*;
  return static_cast<uint32_t>(reinterpret_cast<uintptr_t>((Bytes)at));
}

// Copies 16 bytes into shared memory in the background.
[[maybe_unused]] inline void StartCopy(int8_t* into, const int8_t* from) {
  asm volatile("cp.async.cg.shared.global [%0], [%1], 16;" ::"r"(SharedOffset(into)), "l"(from));
}
[[maybe_unused]] inline void EndCopies() { asm volatile("cp.async.commit_group;"); }
[[maybe_unused]] inline void AwaitAllButLastCopies() {
  asm volatile("cp.async.wait_group 1;" ::: "memory");
}

// Four matrices of 8 × 16 bytes, spread over a warp.
struct Matrices {
  uint32_t words[4];
};

// row_of(8m + r) is where row r of matrix m is in shared memory.
template <typename RowOf>
Matrices LoadMatrices(int lane, const RowOf& row_of) {
  Matrices loaded;
  uint32_t(&w)[4] = loaded.words;
  asm volatile("ldmatrix.sync.aligned.m8n8.x4.shared.b16 {%0,%1,%2,%3}, [%4];"
               : "=r"(w[0]), "=r"(w[1]), "=r"(w[2]), "=r"(w[3])
               : "r"(SharedOffset(row_of(lane))));
  return loaded;
}

// A warp multiplies 16 × 32 bytes with the 8 × 32 bytes in one half of `right`. The sums wrap around.
template <bool kLeftSigned, bool kRightSigned>
void MultiplyMatrices(int, const Matrices& left, const Matrices& right, int half, int32_t (&sums)[4]) {
#define QUANTD_MMA(types)                                                                   \
  asm("mma.sync.aligned.m16n8k32.row.col.s32." types                                        \
      ".s32 {%0,%1,%2,%3}, {%4,%5,%6,%7}, {%8,%9}, {%0,%1,%2,%3};"                          \
      : "+r"(sums[0]), "+r"(sums[1]), "+r"(sums[2]), "+r"(sums[3])                          \
      : "r"(left.words[0]), "r"(left.words[1]), "r"(left.words[2]), "r"(left.words[3]),     \
        "r"(right.words[2 * half]), "r"(right.words[2 * half + 1]))
  if constexpr (kLeftSigned && kRightSigned) QUANTD_MMA("s8.s8");
  if constexpr (kLeftSigned && !kRightSigned) QUANTD_MMA("s8.u8");
  if constexpr (!kLeftSigned && kRightSigned) QUANTD_MMA("u8.s8");
  if constexpr (!kLeftSigned && !kRightSigned) QUANTD_MMA("u8.u8");
#undef QUANTD_MMA
}

constexpr bool UsesMatrixUnits() { return true; }

}  // namespace
}  // namespace quantd::gpu

#endif
