#include "transfer/packed-weights.h"

#include <string.h>

#include <algorithm>

namespace quantd {
namespace {

constexpr size_t kWordBytes = 4;
constexpr size_t kGroupBytes = 16;
constexpr size_t kPackedBytes = 12;
constexpr size_t kExceptionBytes = kWordBytes + kGroupBytes;
// The upper half of the exponent, in both weights of a word.
constexpr uint32_t kSpare = 0x78007800;
constexpr uint32_t kSigns = 0x80008000;
// Other types have far more exceptions, and are given up early.
constexpr size_t kGroupsPerException = 16;
constexpr size_t kGroupsMin = 64;
// In weights; a prime, so that the samples come from all columns.
constexpr size_t kSampleStride = 251;

uint32_t Load(const uint8_t* at) {
  uint32_t word;
  memcpy(&word, at, sizeof word);
  return word;
}

void Store(uint8_t* at, uint32_t word) { memcpy(at, &word, sizeof word); }

// The lowest of the 16 exponents, in both weights of a word.
uint32_t FindBase(const uint8_t* bytes, size_t size) {
  uint32_t largest = 15;
  for (size_t at = 0; at < size; at += 2 * kSampleStride) {
    largest = std::max<uint32_t>(largest, (bytes[at] >> 7 | bytes[at + 1] << 1) & 0xff);
  }
  return (largest - 15) * 0x00800080;
}

// Returns false if the group is an exception.
bool PackGroup(const uint8_t* from, uint32_t base, uint8_t* into) {
  const uint32_t a = Load(from) - base;
  const uint32_t b = Load(from + 4) - base;
  const uint32_t c = Load(from + 8) - base;
  const uint32_t d = Load(from + 12) - base;
  const uint32_t carried = d | (d & kSigns) >> 4;
  Store(into, a | (carried << 11 & kSpare));
  Store(into + 4, b | (carried << 7 & kSpare));
  Store(into + 8, c | (carried << 3 & kSpare));
  return ((a | b | c | d) & kSpare) == 0;
}

void UnpackGroup(const uint8_t* from, uint32_t base, uint8_t* into) {
  const uint32_t a = Load(from);
  const uint32_t b = Load(from + 4);
  const uint32_t c = Load(from + 8);
  const uint32_t carried = (a & kSpare) >> 11 | (b & kSpare) >> 7 | (c & kSpare) >> 3;
  Store(into, (a & ~kSpare) + base);
  Store(into + 4, (b & ~kSpare) + base);
  Store(into + 8, (c & ~kSpare) + base);
  Store(into + 12, ((carried & ~kSpare) | (carried << 4 & kSigns)) + base);
}

}  // namespace

size_t PackWeights(const uint8_t* bytes, size_t size, uint8_t* packed) {
  const size_t groups = size / kGroupBytes;
  if (size % kGroupBytes != 0 || groups < kGroupsMin) return 0;
  size_t end = kWordBytes + groups * kPackedBytes;
  const size_t limit = end + groups / kGroupsPerException * kExceptionBytes;
  const uint32_t base = FindBase(bytes, size);
  Store(packed, base);
  for (size_t group = 0; group < groups; ++group) {
    const uint8_t* from = bytes + group * kGroupBytes;
    if (PackGroup(from, base, packed + kWordBytes + group * kPackedBytes)) continue;
    if (end == limit) return 0;
    Store(packed + end, static_cast<uint32_t>(group));
    memcpy(packed + end + kWordBytes, from, kGroupBytes);
    end += kExceptionBytes;
  }
  return end;
}

bool UnpackWeights(const uint8_t* packed, size_t packed_size, uint8_t* bytes, size_t size) {
  const size_t groups = size / kGroupBytes;
  const size_t end = kWordBytes + groups * kPackedBytes;
  if (size % kGroupBytes != 0 || packed_size < end) return false;
  if ((packed_size - end) % kExceptionBytes != 0) return false;
  const uint32_t base = Load(packed);
  for (size_t group = 0; group < groups; ++group) {
    UnpackGroup(packed + kWordBytes + group * kPackedBytes, base, bytes + group * kGroupBytes);
  }
  for (size_t at = end; at < packed_size; at += kExceptionBytes) {
    const size_t group = Load(packed + at);
    if (group >= groups) return false;
    memcpy(bytes + group * kGroupBytes, packed + at + kWordBytes, kGroupBytes);
  }
  return true;
}

}  // namespace quantd
