// Decodes rows on the card and rounds them to integers, for layers and for refining.
#ifndef QUANTD_GPU_ROUNDING_H_
#define QUANTD_GPU_ROUNDING_H_

#include "gpu/device/integers.h"
#include "gpu/device/rows.h"
#include "gpu/work.h"
#include "math/formats.h"

namespace quantd::gpu {

// Operations of an item that rounds blocks, and of a tile of a matmul for each block and product of bytes.
inline constexpr uint64_t kRoundingItem = kRoundedRows * kBlockColumns * kLightItem;
inline constexpr uint64_t kTileBlock = kTile * kTile * (kBlockColumns / 16 + 4);

// A layer without a precision has its Gram matrices in I16.
constexpr uint32_t CountPlanes(Precision precision) { return precision == Precision::kI8 ? 1 : 2; }

constexpr size_t RoundedBytes(size_t rows, size_t blocks, uint32_t planes) {
  return rows * blocks * (planes * kBlockColumns + sizeof(BlockScale));
}

inline Rounded PlaceRounded(uint8_t* memory, size_t rows, size_t blocks, uint32_t planes) {
  auto* const scales = reinterpret_cast<BlockScale*>(memory + rows * blocks * planes * kBlockColumns);
  return {reinterpret_cast<int8_t*>(memory), scales, Count(blocks), planes};
}

inline Rounded TakeRounded(Work& work, size_t rows, size_t blocks, uint32_t planes) {
  return PlaceRounded(work.Take<uint8_t>(RoundedBytes(rows, blocks, planes)), rows, blocks, planes);
}

inline void Round(Work& work, const RoundRows& rows) {
  work.Launch(CountRoundings(rows.rows, CountBlocks(rows.columns)), kRoundingItem, rows);
}

constexpr size_t StoredBytes(uint32_t format, size_t count) {
  return count / kFormats[format].block_elements * kFormats[format].block_bytes;
}

// `count` elements of a format, which are on the card.
inline void Decode(Work& work, uint32_t format, const uint8_t* stored, size_t count, float* into) {
  const size_t block = kFormats[format].block_elements;
  if (format < kPlainCount) return work.Launch(count, kLightItem, WidenNumbers{format, stored, into});
  work.Launch(count / block, block * kLightItem, DecodeBlocks{format, stored, into});
}

}  // namespace quantd::gpu

#endif
