// Asks Linux for huge pages, which saves page faults and TLB misses. It is only a hint.
#ifndef QUANTD_HUGE_PAGES_H_
#define QUANTD_HUGE_PAGES_H_

#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>

namespace quantd {

inline void AdviseHugePages([[maybe_unused]] void* memory, [[maybe_unused]] size_t bytes) {
#ifdef MADV_HUGEPAGE
  constexpr uintptr_t kPage = 2 << 20;
  const auto start = reinterpret_cast<uintptr_t>(memory);
  const uintptr_t begin = (start + kPage - 1) / kPage * kPage;
  const uintptr_t end = (start + bytes) / kPage * kPage;
  if (begin < end) madvise(reinterpret_cast<void*>(begin), end - begin, MADV_HUGEPAGE);
#endif
}

}  // namespace quantd

#endif
