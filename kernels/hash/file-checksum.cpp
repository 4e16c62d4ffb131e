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
uint32_t Crc32(uint32_t before, const uint8_t* bytes, size_t size) {
  uint32_t crc = ~before;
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

void FileChecksum::Update(const uint8_t* bytes, size_t size) {
  size_t at = std::min(size, kHeadBytes - head_bytes_);
  if (at > 0) Sha256Update(state_, bytes, at);
  head_bytes_ += at;
  while (at < size) {
    const size_t step = std::min(kBlockBytes - block_bytes_, size - at);
    crc_ = Crc32(crc_, bytes + at, step);
    at += step;
    block_bytes_ += step;
    if (block_bytes_ == kBlockBytes) EndBlock();
  }
}

Digest FileChecksum::Finish() {
  if (block_bytes_ > 0) EndBlock();
  return Sha256Finish(state_);
}

void FileChecksum::EndBlock() {
  Sha256Update(state_, reinterpret_cast<const uint8_t*>(&crc_), sizeof crc_);
  block_bytes_ = 0;
  crc_ = 0;
}

}  // namespace quantd
