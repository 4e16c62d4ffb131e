// Borrows the SHA-256 compression of Node's OpenSSL, which has code for AVX2 and for Arm.
#include <string.h>

#include "hash/sha256.h"
#include "system/system.h"

namespace quantd {

// A SHA256_CTX starts with the eight words. With zeros after them, it has no bytes waiting.
void Sha256CompressOpenSsl(uint32_t words[8], const uint8_t* blocks, size_t count) {
  static const os::OpenSslUpdate update = os::FindOpenSslSha256();
  uint32_t context[64] = {};
  memcpy(context, words, kSha256Bytes);
  update(context, blocks, count * kSha256BlockBytes);
  memcpy(words, context, kSha256Bytes);
}

bool HasOpenSslSha256() {
  if (os::FindOpenSslSha256() == nullptr) return false;
  // Another version of the library could lay out its context differently.
  const auto* const sample = reinterpret_cast<const uint8_t*>(kSha256Rounds);
  constexpr size_t kBlocks = sizeof kSha256Rounds / kSha256BlockBytes;
  Sha256 ours, theirs;
  Sha256CompressScalar(ours.words, sample, kBlocks);
  Sha256CompressOpenSsl(theirs.words, sample, kBlocks);
  return memcmp(ours.words, theirs.words, kSha256Bytes) == 0;
}

}  // namespace quantd
