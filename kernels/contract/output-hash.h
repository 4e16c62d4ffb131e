// The SHA-256 of what a kernel gives in its self-test.
#ifndef QUANTD_CONTRACT_OUTPUT_HASH_H_
#define QUANTD_CONTRACT_OUTPUT_HASH_H_

#include <string>
#include <vector>

#include "hash/sha256.h"

namespace quantd {

class OutputHash {
 public:
  explicit OutputHash(const Sha256Code& code = FastestSha256()) : code_(code) {}

  template <typename Number>
  void Add(const Number* numbers, size_t count) {
    Sha256Update(state_, reinterpret_cast<const uint8_t*>(numbers), count * sizeof(Number), code_);
  }
  template <typename Number>
  void Add(const std::vector<Number>& numbers) {
    Add(numbers.data(), numbers.size());
  }
  std::string Hex() const {
    std::string hex;
    for (const uint8_t byte : Sha256Finish(state_, code_)) {
      hex += "0123456789abcdef"[byte >> 4];
      hex += "0123456789abcdef"[byte & 15];
    }
    return hex;
  }

 private:
  const Sha256Code& code_;
  Sha256 state_;
};

}  // namespace quantd

#endif
