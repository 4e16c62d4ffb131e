// Packs BF16 weights into 12 bits each for the network, without loss.
//
//   base (4 bytes) │ 12 bytes for each group of 16 │ exceptions: a group's index (4 bytes) and its 16 bytes
//
// Nearly all weights of a matrix are within 16 exponents. Less the base, they have four zero bits,
// and six weights carry two more in those.
#ifndef QUANTD_TRANSFER_PACKED_WEIGHTS_H_
#define QUANTD_TRANSFER_PACKED_WEIGHTS_H_

#include <stddef.h>
#include <stdint.h>

namespace quantd {

// `packed` has room for `size` bytes. Returns how many it uses, or 0 if these do not look like BF16.
size_t PackWeights(const uint8_t* bytes, size_t size, uint8_t* packed);

// `packed` is untrusted. Returns false if it does not stand for `size` bytes.
bool UnpackWeights(const uint8_t* packed, size_t packed_size, uint8_t* bytes, size_t size);

}  // namespace quantd

#endif
