// SHA-256 (FIPS 180-4) as a plain struct, so that one peer can continue where another stopped.
//
//   Sha256 ──▶ Sha256Update … ──▶ Sha256Finish ──▶ 32 bytes   (read next: sha256.cpp)
#ifndef QUANTD_HASH_SHA256_H_
#define QUANTD_HASH_SHA256_H_

#include <stddef.h>
#include <stdint.h>

#include <array>

namespace quantd {

inline constexpr size_t kSha256Bytes = 32;
inline constexpr size_t kSha256BlockBytes = 64;
// words, byte count, buffer: see Sha256Export.
inline constexpr size_t kSha256StateBytes = 32 + 8 + 64;

// Mixes `count` blocks of 64 bytes into the state.
using Sha256Compress = void (*)(uint32_t words[8], const uint8_t* blocks, size_t count);
// The same for two messages side by side.
using Sha256CompressTwo = void (*)(uint32_t first[8], const uint8_t* first_blocks,
                                   uint32_t second[8], const uint8_t* second_blocks,
                                   size_t count);

struct Sha256Code {
  const char* name;
  Sha256Compress compress;
  // Null where it is no faster than one after the other.
  Sha256CompressTwo compress_two = nullptr;
};

// The fastest implementation that this CPU supports (cpu/dispatch.cpp).
const Sha256Code& FastestSha256();

struct Sha256 {
  uint32_t words[8] = {0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a,
                       0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19};
  uint64_t bytes = 0;  // So far; the last bytes % 64 of them wait in the buffer.
  uint8_t buffer[kSha256BlockBytes] = {};
};

using Digest = std::array<uint8_t, kSha256Bytes>;

void Sha256Update(Sha256& state, const uint8_t* data, size_t size,
                  const Sha256Code& code = FastestSha256());
// As many bytes into each of two states; they may be the same bytes.
void Sha256UpdateTwo(Sha256& first, const uint8_t* first_data, Sha256& second,
                     const uint8_t* second_data, size_t size,
                     const Sha256Code& code = FastestSha256());
// The digest of the bytes so far.
Digest Sha256Finish(Sha256 state, const Sha256Code& code = FastestSha256());

// The state as bytes: eight words and the byte count big endian, then the buffer with its unused
// end zeroed, so that equal states are equal bytes.
void Sha256Export(const Sha256& state, uint8_t into[kSha256StateBytes]);
// False when the bytes are not a valid state: the unused end of the buffer is not zero.
bool Sha256Import(const uint8_t from[kSha256StateBytes], Sha256& state);

void Sha256CompressScalar(uint32_t words[8], const uint8_t* blocks, size_t count);
void Sha256CompressX86(uint32_t words[8], const uint8_t* blocks, size_t count);
void Sha256CompressTwoX86(uint32_t first[8], const uint8_t* first_blocks, uint32_t second[8],
                          const uint8_t* second_blocks, size_t count);
bool HasOpenSslSha256();
void Sha256CompressOpenSsl(uint32_t words[8], const uint8_t* blocks, size_t count);

// The round constants, shared by the implementations. Aligned for vector loads.
extern const uint32_t kSha256Rounds[64];

}  // namespace quantd

#endif
