// The SHA-256 of the numbers that an operation gives in its self-test. Part of
// forward-self-test.cpp, split out for length.
#ifndef QUANTD_CONTRACT_FORWARD_DIGEST_H_
#define QUANTD_CONTRACT_FORWARD_DIGEST_H_

#include <vector>

#include "hash/sha256.h"

namespace quantd {
namespace {

class Digest {
 public:
  Digest() { Sha256Start(state_); }
  template <typename Number>
  void Add(const Number* numbers, size_t count) {
    const uint8_t* const bytes = reinterpret_cast<const uint8_t*>(numbers);
    Sha256Update(kCode, state_, bytes, count * sizeof(Number));
  }
  template <typename Number>
  void Add(const std::vector<Number>& numbers) {
    Add(numbers.data(), numbers.size());
  }
  void Finish(char hash[2 * kSha256Bytes + 1]) {
    uint8_t digest[kSha256Bytes];
    Sha256Finish(kCode, state_, digest);
    for (size_t i = 0; i < kSha256Bytes; ++i) {
      hash[2 * i] = "0123456789abcdef"[digest[i] >> 4];
      hash[2 * i + 1] = "0123456789abcdef"[digest[i] & 15];
    }
    hash[2 * kSha256Bytes] = '\0';
  }

 private:
  static constexpr Sha256Code kCode = {"scalar", Sha256CompressScalar};
  Sha256 state_;
};

}  // namespace
}  // namespace quantd

#endif
