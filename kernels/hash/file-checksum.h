// The checksum of stored intermediate results, as daemon/util/checksum.ts defines it.
#ifndef QUANTD_HASH_FILE_CHECKSUM_H_
#define QUANTD_HASH_FILE_CHECKSUM_H_

#include "hash/sha256.h"

namespace quantd {

class FileChecksum {
 public:
  explicit FileChecksum(const Sha256Code& sha256) : sha256_(sha256) { Sha256Start(state_); }

  void Update(const uint8_t* bytes, size_t size);
  void Finish(uint8_t checksum[kSha256Bytes]);

 private:
  void EndBlock();

  const Sha256Code& sha256_;
  Sha256 state_;
  size_t head_bytes_ = 0;
  size_t block_bytes_ = 0;
  uint32_t crc_ = 0;
};

}  // namespace quantd

#endif
