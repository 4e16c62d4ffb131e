// Turns an accumulated Gram matrix into the square that refining reads. docs/internals/refine.md.
#ifndef QUANTD_BLOCKS_FINISH_GRAM_H_
#define QUANTD_BLOCKS_FINISH_GRAM_H_

#include <stddef.h>
#include <stdint.h>

namespace quantd {

// Adds `count` binary32 values. Neither buffer has to be aligned, but they must not overlap.
void AddGram(const uint8_t* added, size_t count, uint8_t* into);

// Scales a lower triangle of binary32 until its diagonal has the mean 1, adds the damping to the
// diagonal, and writes the symmetric matrix in bfloat16. Neither buffer has to be aligned.
void FinishGram(const uint8_t* triangle, size_t width, double damping, uint8_t* square);

}  // namespace quantd

#endif
