// The checksum of stored intermediate results, as daemon/util/checksum.ts defines it.
#ifndef QUANTD_HASH_FILE_CHECKSUM_H_
#define QUANTD_HASH_FILE_CHECKSUM_H_

#include "hash/sha256.h"

namespace quantd {

void ComputeFileChecksum(const Sha256Code& sha256, const uint8_t* bytes, size_t size,
                         uint8_t checksum[kSha256Bytes]);

}  // namespace quantd

#endif
