// A CRC-32C checksum that tells whether a disk returns what was written to it.
//
//   Checksum ──▶ ChecksumUpdate … ──▶ ChecksumFinish ──▶ 16 bytes   (read next: crc32c.cpp)
//
// Four CRC-32C (RFC 3720) side by side: of every 32 bytes each takes eight, so that none waits for
// its own latency. It costs a tenth of SHA-256 and detects accidental corruption, but not
// deliberate tampering.
#ifndef QUANTD_HASH_CRC32C_H_
#define QUANTD_HASH_CRC32C_H_

#include <stddef.h>
#include <stdint.h>

#include <array>

namespace quantd {

inline constexpr size_t kChecksumBytes = 16;
inline constexpr size_t kChecksumBlockBytes = 32;

// Mixes `count` blocks of 32 bytes into the four lanes.
using ChecksumBlocks = void (*)(uint32_t lanes[4], const uint8_t* blocks, size_t count);

struct ChecksumCode {
  const char* name;
  ChecksumBlocks mix;
};

// The fastest implementation that this CPU supports (cpu/dispatch.cpp).
const ChecksumCode& FastestChecksum();

struct Checksum {
  uint32_t lanes[4] = {0xFFFFFFFF, 0xFFFFFFFF, 0xFFFFFFFF, 0xFFFFFFFF};
  uint64_t bytes = 0;  // So far; the last bytes % 32 of them wait in the buffer.
  uint8_t buffer[kChecksumBlockBytes] = {};
};

using Sum = std::array<uint8_t, kChecksumBytes>;

void ChecksumUpdate(Checksum& state, const uint8_t* data, size_t size,
                    const ChecksumCode& code = FastestChecksum());
// The lanes in their order, little endian. A partial last block is processed like the others, its
// last bytes one by one into the lane whose turn it is.
Sum ChecksumFinish(Checksum state);

void ChecksumBlocksScalar(uint32_t lanes[4], const uint8_t* blocks, size_t count);
void ChecksumBlocksX86(uint32_t lanes[4], const uint8_t* blocks, size_t count);
void ChecksumBlocksArm(uint32_t lanes[4], const uint8_t* blocks, size_t count);

}  // namespace quantd

#endif
