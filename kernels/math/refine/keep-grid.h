// Stores weights that were trained for a 4-bit grid (QAT, INT4) on that grid.
//
//   32 weights ──▶ whole multiples, −8 to 7, of one step? ──▶ that step is the scale of their Q4_0 block
//
// llama.cpp's scale assumes that the largest weight is −8 steps. docs/internals/refine.md defines the search.
#ifndef QUANTD_MATH_REFINE_KEEP_GRID_H_
#define QUANTD_MATH_REFINE_KEEP_GRID_H_

#include <stddef.h>
#include <stdint.h>

namespace quantd {

// Replaces the Q4_0 blocks of those of `count` finite values that are on a grid; leaves the others.
void KeepGrid(const float* values, size_t count, uint8_t* blocks);

}  // namespace quantd

#endif
