// Rows of a checkpoint in NVFP4 or MXFP8, as the numbers of its BF16 copy. DET-1.md §6.
//
// A block has few different values, so they are looked up by scale and code.
#ifndef QUANTD_LAYER_MICROSCALED_H_
#define QUANTD_LAYER_MICROSCALED_H_

#include <stddef.h>
#include <stdint.h>

namespace quantd {

// Numbers that share a scale of one byte.
inline constexpr size_t kNvfp4Block = 16;
inline constexpr size_t kMxfp8Block = 32;

// Two E2M1 codes in a byte, the low one first, and E4M3 scales.
void WidenNvfp4(const uint8_t* codes, const uint8_t* scales, float tensor_scale, size_t blocks,
                float* into);

// E4M3 codes and E8M0 scales.
void WidenMxfp8(const uint8_t* codes, const uint8_t* scales, size_t blocks, float* into);

}  // namespace quantd

#endif
