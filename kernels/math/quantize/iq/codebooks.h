// IQ1, IQ2, IQ3: the codebooks, and the nearest neighbours of every point that they lack.
//
//   codebook-grids.h ──▶ ReadyCodebook ──▶ Codebook   (read next: codebook-search.h)
//
// A code is a point as a number: the level of element i at bits 2i (eight elements, levels 0..2) or
// 3i (four elements, levels 0..7). docs/internals/codebooks.md explains how the lists are built.
#ifndef QUANTD_MATH_QUANTIZE_IQ_CODEBOOKS_H_
#define QUANTD_MATH_QUANTIZE_IQ_CODEBOOKS_H_

#include <stdint.h>

namespace quantd {

// Lists of neighbours are padded to a multiple of this by repeating their last code: that many
// candidates are measured side by side.
inline constexpr uint32_t kNeighbourBatch = 16;

// The codes of the points near a code, nearest first; none if the codebook has the code itself.
struct Neighbours {
  const uint16_t* codes;
  uint32_t count;
};

inline constexpr uint32_t kNeighbourCountBits = 9;

// No padded list is longer: the longest has 292 codes of two bits a level, or 38 of three.
template <int kLevelBits>
inline constexpr uint32_t kMostNeighbours = kLevelBits == 2 ? 320 : 64;

struct Codebook {
  // By code: the number of its neighbours in the low bits, and above them their first batch.
  const uint32_t* points;
  const uint16_t* indices;  // By code: what a block stores of a point of the codebook.
  const uint16_t* neighbours;
  uint32_t code_count;
  uint32_t neighbour_count;

  // Always inlined, so that no baseline file links to a copy compiled for AVX-512.
  __attribute__((always_inline)) Neighbours NeighboursOf(uint32_t code) const {
    const uint32_t point = points[code];
    return {neighbours + (point >> kNeighbourCountBits) * kNeighbourBatch,
            point % (1u << kNeighbourCountBits)};
  }
};

// Built when first asked for, once for all threads; stays for the life of the process. About a
// megabyte for the largest.
const Codebook& Iq1Codebook();
const Codebook& Iq2XxsCodebook();
const Codebook& Iq2XsCodebook();
const Codebook& Iq2SCodebook();
const Codebook& Iq3XxsCodebook();
const Codebook& Iq3SCodebook();

}  // namespace quantd

#endif
