// The checksum of stored intermediate results, as daemon/util/checksum.ts defines it.
#ifndef QUANTD_HASH_FILE_CHECKSUM_H_
#define QUANTD_HASH_FILE_CHECKSUM_H_

#include "hash/sha256.h"

namespace quantd {

class FileChecksum {
 public:
  void Update(const uint8_t* bytes, size_t size);
  Digest Finish();

 private:
  void EndBlock();

  Sha256 state_;
  size_t head_bytes_ = 0;
  size_t block_bytes_ = 0;
  uint32_t crc_ = 0;
};

}  // namespace quantd

#endif
