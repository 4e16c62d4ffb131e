#include "hash/file-checksum.h"

#include <algorithm>

namespace quantd {
namespace {

constexpr size_t kHeadBytes = 4096;
constexpr size_t kBlockBytes = 64 * 1024;
constexpr uint32_t kPolynomial = 0xEDB88320;
constexpr size_t kSlices = 16;

// entries[n][b] is the remainder of the byte b followed by n zero bytes.
struct CrcTables {
  uint32_t entries[kSlices][256] = {};
  constexpr CrcTables() {
    for (uint32_t byte = 0; byte < 256; ++byte) {
      uint32_t crc = byte;
      for (auto& table : entries) {
        for (int bit = 0; bit < 8; ++bit) crc = crc >> 1 ^ (crc & 1) * kPolynomial;
        table[byte] = crc;
      }
    }
  }
};

constexpr CrcTables kTables;

// zlib's CRC-32.
uint32_t Crc32(const uint8_t* bytes, size_t size) {
  uint32_t crc = ~0u;
  for (; size >= kSlices; size -= kSlices, bytes += kSlices) {
    uint32_t next = 0;
#pragma GCC unroll 16
    for (size_t n = 0; n < kSlices; ++n) {
      const size_t at = kSlices - 1 - n;
      next ^= kTables.entries[n][at < 4 ? (bytes[at] ^ crc >> 8 * at) & 255 : bytes[at]];
    }
    crc = next;
  }
  for (; size > 0; --size) crc = crc >> 8 ^ kTables.entries[0][(crc ^ *bytes++) & 255];
  return ~crc;
}

}  // namespace

void ComputeFileChecksum(const Sha256Code& sha256, const uint8_t* bytes, size_t size,
                         uint8_t checksum[kSha256Bytes]) {
  Sha256 state;
  Sha256Start(state);
  Sha256Update(sha256, state, bytes, std::min(size, kHeadBytes));
  for (size_t at = kHeadBytes; at < size; at += kBlockBytes) {
    const uint32_t crc = Crc32(bytes + at, std::min(kBlockBytes, size - at));
    Sha256Update(sha256, state, reinterpret_cast<const uint8_t*>(&crc), sizeof crc);
  }
  Sha256Finish(sha256, state, checksum);
}

}  // namespace quantd
