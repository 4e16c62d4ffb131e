// Configures the tile registers of AMX.
#ifndef QUANTD_CPU_FORWARD_AMX_TILES_H_
#define QUANTD_CPU_FORWARD_AMX_TILES_H_

#include <immintrin.h>
#include <stddef.h>
#include <stdint.h>

namespace quantd {
namespace {

constexpr size_t kSide = 16;         // Rows or tokens of a tile.
constexpr size_t kLineBytes = 64;    // Of a tile: one row of a block, or the tokens of a pair.
constexpr size_t kTileBytes = kSide * kLineBytes;
constexpr size_t kTileWords = kTileBytes / sizeof(float);

// What ldtilecfg reads: all eight tiles are whole ones. A constant, because GCC's header declares
// only the first eight bytes as read, so the rest of a variable would be optimized away.
struct TileShapes {
  uint8_t palette;
  uint8_t reserved[15];
  uint16_t line_bytes[16];
  uint8_t lines[16];
};
static_assert(sizeof(TileShapes) == 64);
constexpr uint16_t kB = kLineBytes;
constexpr uint8_t kL = kSide;
alignas(64) constexpr TileShapes kWholeTiles = {
    1, {}, {kB, kB, kB, kB, kB, kB, kB, kB}, {kL, kL, kL, kL, kL, kL, kL, kL}};

// The tiles of the thread, shaped for blocks for as long as this lives.
class TileRegisters {
 public:
  TileRegisters() { _tile_loadconfig(&kWholeTiles); }
  ~TileRegisters() { _tile_release(); }
  TileRegisters(const TileRegisters&) = delete;
  TileRegisters& operator=(const TileRegisters&) = delete;
};

}  // namespace
}  // namespace quantd

#endif
