// SHA-256: state, padding and the portable compression. Constants: FIPS 180-4.
#include "hash/sha256.h"

#include <string.h>

namespace quantd {

alignas(64) const uint32_t kSha256Rounds[64] = {
    0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5,
    0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174,
    0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa, 0x5cb0a9dc, 0x76f988da,
    0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967,
    0x27b70a85, 0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85,
    0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070,
    0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
    0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2};

namespace {

inline uint32_t RotateRight(uint32_t value, int by) { return value >> by | value << (32 - by); }

inline uint32_t LoadBigEndian32(const uint8_t* from) {
  return static_cast<uint32_t>(from[0]) << 24 | static_cast<uint32_t>(from[1]) << 16 |
         static_cast<uint32_t>(from[2]) << 8 | from[3];
}

inline void StoreBigEndian32(uint8_t* into, uint32_t value) {
  for (int i = 0; i < 4; ++i) into[i] = static_cast<uint8_t>(value >> (24 - 8 * i));
}

inline void StoreBigEndian64(uint8_t* into, uint64_t value) {
  StoreBigEndian32(into, static_cast<uint32_t>(value >> 32));
  StoreBigEndian32(into + 4, static_cast<uint32_t>(value));
}

// Fills the partial block, if any; returns how many bytes it took.
size_t TopUp(const Sha256Code& code, Sha256& state, const uint8_t* data, size_t size) {
  const size_t waiting = state.bytes % kSha256BlockBytes;
  if (waiting == 0 || size == 0) return 0;
  const size_t missing = kSha256BlockBytes - waiting;
  const size_t taken = size < missing ? size : missing;
  memcpy(state.buffer + waiting, data, taken);
  state.bytes += taken;
  if (taken == missing) code.compress(state.words, state.buffer, 1);
  return taken;
}

// Word i of the message schedule, from a ring of the 16 before it.
inline uint32_t ScheduleWord(const uint32_t ring[16], int i) {
  const uint32_t a = ring[(i - 15) % 16];
  const uint32_t b = ring[(i - 2) % 16];
  return ring[i % 16] + ring[(i - 7) % 16] + (RotateRight(a, 7) ^ RotateRight(a, 18) ^ a >> 3) +
         (RotateRight(b, 17) ^ RotateRight(b, 19) ^ b >> 10);
}

}  // namespace

void Sha256CompressScalar(uint32_t words[8], const uint8_t* blocks, size_t count) {
  for (; count > 0; --count, blocks += kSha256BlockBytes) {
    uint32_t ring[16];
    uint32_t state[8];
    memcpy(state, words, sizeof state);
    // Unrolled, the state stays in registers.
#pragma GCC unroll 64
    for (int i = 0; i < 64; ++i) {
      const uint32_t word = i < 16 ? LoadBigEndian32(blocks + 4 * i) : ScheduleWord(ring, i);
      ring[i % 16] = word;
      // The indices rotate instead of the words, which Clang would shift through memory.
      const auto s = [&state, i](int j) -> uint32_t& { return state[(j - i) & 7]; };
      const uint32_t mixed_e = RotateRight(s(4), 6) ^ RotateRight(s(4), 11) ^ RotateRight(s(4), 25);
      const uint32_t choice = (s(4) & s(5)) ^ (~s(4) & s(6));
      const uint32_t first = s(7) + mixed_e + choice + kSha256Rounds[i] + word;
      const uint32_t mixed_a = RotateRight(s(0), 2) ^ RotateRight(s(0), 13) ^ RotateRight(s(0), 22);
      const uint32_t majority = s(1) ^ ((s(0) ^ s(1)) & (s(1) ^ s(2)));
      s(3) += first;
      s(7) = first + mixed_a + majority;
    }
#pragma GCC unroll 8
    for (int j = 0; j < 8; ++j) words[j] += state[j];
  }
}

void Sha256Update(Sha256& state, const uint8_t* data, size_t size, const Sha256Code& code) {
  const size_t taken = TopUp(code, state, data, size);
  data += taken;
  size -= taken;
  if (size == 0) return;
  const size_t blocks = size / kSha256BlockBytes;
  if (blocks > 0) code.compress(state.words, data, blocks);
  memcpy(state.buffer, data + blocks * kSha256BlockBytes, size % kSha256BlockBytes);
  state.bytes += size;
}

void Sha256UpdateTwo(Sha256& first, const uint8_t* first_data, Sha256& second,
                     const uint8_t* second_data, size_t size, const Sha256Code& code) {
  // Their blocks need not begin at the same byte.
  size_t at_first = 0;
  size_t at_second = 0;
  if (code.compress_two != nullptr) {
    at_first = TopUp(code, first, first_data, size);
    at_second = TopUp(code, second, second_data, size);
    const size_t later = at_first > at_second ? at_first : at_second;
    const size_t blocks = (size - later) / kSha256BlockBytes;
    code.compress_two(first.words, first_data + at_first, second.words, second_data + at_second,
                      blocks);
    const size_t bytes = blocks * kSha256BlockBytes;
    first.bytes += bytes;
    second.bytes += bytes;
    at_first += bytes;
    at_second += bytes;
  }
  Sha256Update(first, first_data + at_first, size - at_first, code);
  Sha256Update(second, second_data + at_second, size - at_second, code);
}

Digest Sha256Finish(Sha256 state, const Sha256Code& code) {
  const uint64_t bits = state.bytes * 8;
  const size_t waiting = state.bytes % kSha256BlockBytes;
  uint8_t tail[2 * kSha256BlockBytes] = {};
  memcpy(tail, state.buffer, waiting);
  tail[waiting] = 0x80;
  const size_t blocks = waiting < kSha256BlockBytes - 8 ? 1 : 2;
  StoreBigEndian64(tail + blocks * kSha256BlockBytes - 8, bits);
  code.compress(state.words, tail, blocks);
  Digest digest;
  for (int i = 0; i < 8; ++i) StoreBigEndian32(digest.data() + 4 * i, state.words[i]);
  return digest;
}

void Sha256Export(const Sha256& state, uint8_t into[kSha256StateBytes]) {
  memset(into, 0, kSha256StateBytes);
  for (int i = 0; i < 8; ++i) StoreBigEndian32(into + 4 * i, state.words[i]);
  StoreBigEndian64(into + 32, state.bytes);
  memcpy(into + 40, state.buffer, state.bytes % kSha256BlockBytes);
}

bool Sha256Import(const uint8_t from[kSha256StateBytes], Sha256& state) {
  for (int i = 0; i < 8; ++i) state.words[i] = LoadBigEndian32(from + 4 * i);
  state.bytes =
      static_cast<uint64_t>(LoadBigEndian32(from + 32)) << 32 | LoadBigEndian32(from + 36);
  memcpy(state.buffer, from + 40, kSha256BlockBytes);
  uint8_t unused = 0;
  for (size_t i = state.bytes % kSha256BlockBytes; i < kSha256BlockBytes; ++i) {
    unused |= state.buffer[i];
  }
  return unused == 0;
}

}  // namespace quantd
