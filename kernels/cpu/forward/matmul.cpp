#include "cpu/forward/matmul.h"

#include "cpu/forward/matmul-tile.h"

namespace quantd::QUANTD_ISA {
namespace {

constexpr int W = kWidth;
using Shape = TileShape<W>;
constexpr size_t kDepth = Shape::kDepth;
constexpr size_t kPanel = static_cast<size_t>(W) * Shape::kVectors;
// The share of the L2 cache for tokens; the rest is for weights, sums and prefetched data.
constexpr size_t kCachedBytes = 768 << 10;
// Tokens that share the words of a row.
constexpr size_t kTokensMax = 256;
static_assert(kTokensMax % kPanel == 0);
// Rows whose sums are kept from one slice of k to the next.
constexpr size_t kRowsTogether = 120 / Shape::kGroup * Shape::kGroup;
// Many, so that tokens are rarely reloaded from slower memory; a multiple of the group size.
constexpr size_t kRowsAtATime = 480;
static_assert(kRowsAtATime % Shape::kGroup == 0);

// What pack makes of `tokens`: full panels, and one more for the rest: of one vector if that will
// do.
size_t LanesFor(size_t tokens) {
  const size_t rest = tokens % kPanel;
  return tokens - rest + (rest == 0 ? 0 : rest <= W ? W : kPanel);
}

size_t PackedBytes(size_t tokens, size_t columns) {
  const size_t bytes = LanesFor(tokens) * columns * sizeof(float);
  return (bytes + 63) / 64 * 64;
}

// Reads nothing past the end of a row, of which `left` numbers remain.
QUANTD_LANE Float<W> LoadPadded(const float* from, size_t left) {
  if (left >= W) return Float<W>::Load(from);
  alignas(64) float rest[W] = {};
  memcpy(rest, from, left * sizeof(float));
  return Float<W>::Load(rest);
}

// Packs at most W tokens into a panel that is `lanes` wide; missing tokens are zeros.
void PackVector(const float* const* rows, size_t tokens, size_t columns, size_t lanes, float* into) {
  for (size_t k = 0; k < columns; k += W) {
    Float<W> square[W];
#pragma GCC unroll 16
    for (size_t l = 0; l < W; ++l) {
      square[l] = l < tokens ? LoadPadded(rows[l] + k, columns - k) : Float<W>::Set(0.0f);
    }
    Transpose(square);
#pragma GCC unroll 16
    for (size_t i = 0; i < W; ++i) {
      if (k + i >= columns) break;
      square[i].Store(into + (k + i) * lanes);
    }
  }
}

void Pack(const float* const* rows, size_t tokens, size_t columns, uint8_t* into) {
  float* panel = reinterpret_cast<float*>(into);
  for (size_t t = 0; t < tokens; t += kPanel) {
    const size_t left = tokens - t;
    const size_t lanes = left <= W ? W : kPanel;
    for (size_t first = 0; first < lanes; first += W) {
      const size_t here = left <= first ? 0 : left - first < W ? left - first : W;
      PackVector(rows + t + first, here, columns, lanes, panel + first);
    }
    panel += lanes * columns;
  }
}

// The arguments of one matmul.
struct Request {
  const float* panels;
  size_t tokens;
  size_t words;  // Of a whole row.
  float* into;
  size_t stride;
};

// What is laid out and multiplied at a time: `rows` rows from `row` on, and of each the words
// [first, first + count).
struct Block {
  size_t row;
  size_t rows;
  size_t first;
  size_t count;
};

// What is prefetched while a block is multiplied: a part by each tile. That goes beyond the last
// row too: the rows needed next are there.
struct Fetched {
  // Of each panel, which are `panel_bytes` apart, a run, of which each tile takes this many bytes;
  // 0: none.
  uintptr_t run;
  size_t panel_bytes;
  size_t tile_bytes;
  // And `row_count` runs of `bytes`, before the tile starts.
  uintptr_t rows;
  size_t row_bytes;
  size_t row_count;
  size_t bytes;
  size_t rows_a_tile;
  size_t step;

  // For `tiles` tiles in each of `panels` panels, which go `depth` words. A tile is too short for
  // a division.
  void Divide(size_t panels, size_t tiles, size_t depth) {
    rows_a_tile = (row_count + panels * tiles - 1) / (panels * tiles);
    const size_t fetches = (depth + kAheadWords - 1) / kAheadWords;
    step = (tile_bytes + fetches - 1) / fetches;
  }
  // Tile `tile` of `tiles` in panel `panel`.
  Ahead For(size_t panel, size_t tile, size_t tiles) const {
    const size_t first = (panel * tiles + tile) * rows_a_tile;
    for (size_t r = first; r < first + rows_a_tile && r < row_count; ++r) {
      for (size_t byte = 0; byte < bytes; byte += kLine) Fetch(rows + r * row_bytes + byte, 1);
    }
    return {run + panel * panel_bytes + tile * tile_bytes, step};
  }
};

// The rows of a block, whose words are laid out, by the tokens [begin, end).
void MultiplyBlock(const Request& request, const Block& block, const float* words, size_t begin,
                   size_t end, float* sums, Fetched fetched) {
  using Set = Tiles<W>;
  const size_t tiles = (block.rows + Shape::kRows - 1) / Shape::kRows;
  const auto& wide = fetched.run == 0 ? Set::kWide : Set::kWideFetching;
  fetched.Divide((end - begin + kPanel - 1) / kPanel, tiles, block.count);
  for (size_t t = begin; t < end; t += kPanel) {
    const size_t left = end - t;
    const size_t lanes = left <= W ? W : kPanel;
    const float* const panel = request.panels + t * request.words + block.first * lanes;
    Place place = {request.into + t * request.stride + block.row,
                   request.stride,
                   left < lanes ? left : lanes,
                   sums + (t - begin) * Shape::kGroup,
                   block.first == 0,
                   block.first + block.count == request.words};
    const size_t index = (t - begin) / kPanel;
    if (lanes == W) {
      Set::kNarrow[block.rows - 1](words, panel, block.count, place,
                                   fetched.For(index, 0, tiles));
      continue;
    }
    for (size_t r = 0; r < block.rows; r += Shape::kRows) {
      const size_t rows = block.rows - r < Shape::kRows ? block.rows - r : Shape::kRows;
      wide[rows - 1](words + r * kDepth, panel, block.count, place,
                     fetched.For(index, r / Shape::kRows, tiles));
      place.into += Shape::kRows;
      place.sums += Shape::kRows * kPanel;
    }
  }
}

// Where the L2 cache holds the tokens for whole rows, one group after the other goes through;
// otherwise as many groups as there is space for go through every slice of k together, so that a
// slice's tokens are loaded only once for them all.
size_t RowsTogether(size_t rows, size_t words, size_t tokens) {
  if (LanesFor(tokens) * words * sizeof(float) <= kCachedBytes) return Shape::kGroup;
  const size_t parts = (rows + kRowsTogether - 1) / kRowsTogether;
  const size_t groups = (rows + Shape::kGroup - 1) / Shape::kGroup;
  return (groups + parts - 1) / parts * Shape::kGroup;
}

// Of equal length, so that none is too short to be worth its loads and stores.
size_t CutLength(size_t words) {
  const size_t cuts = (words + kDepth - 1) / kDepth;
  constexpr size_t kStep = 32;
  return ((words + cuts - 1) / cuts + kStep - 1) / kStep * kStep;
}

// The order in which a matmul goes through memory, and its scratch buffers.
class Matmul {
 public:
  Matmul(const Request& request, const uint8_t* weights, size_t row_bytes, size_t rows)
      : request_(request),
        weights_(weights),
        row_bytes_(row_bytes),
        rows_(rows),
        cut_(CutLength(request.words)) {}

  // By the tokens [begin, end), at most kTokensMax.
  void Multiply(size_t begin, size_t end) {
    begin_ = begin;
    end_ = end;
    together_ = RowsTogether(rows_, request_.words, end - begin);
    for (size_t row = 0; row < rows_; row += together_) {
      const size_t last = rows_ - row < together_ ? rows_ : row + together_;
      for (size_t first = 0; first < request_.words; first += cut_) MultiplyCut(row, last, first);
    }
  }

 private:
  // The rows [begin, end), all of which keep their sums, group by group.
  void MultiplyCut(size_t begin, size_t end, size_t first) {
    const size_t left = request_.words - first;
    for (size_t row = begin; row < end; row += Shape::kGroup) {
      const Block block = {row, end - row < Shape::kGroup ? end - row : Shape::kGroup, first,
                           left < cut_ ? left : cut_};
      for (size_t r = 0; r < block.rows; ++r) {
        memcpy(words_ + r * kDepth, weights_ + (row + r) * row_bytes_ + ByteOf(first),
               ByteOf(block.count));
      }
      const Fetched fetched = together_ > Shape::kGroup ? FetchedOf(block, begin, end)
                                                        : FetchedOf(block);
      MultiplyBlock(request_, block, words_, begin_, end_,
                          sums_ + (row - begin) * kTokensMax, fetched);
    }
  }

  // The rows of the next block, whose first one and first word these are.
  Fetched FetchedRows(const Block& block, uintptr_t first) const {
    return {0, 0, 0, first, row_bytes_, Shape::kGroup, ByteOf(block.count), 0, 0};
  }

  // Where the tokens stay cached.
  Fetched FetchedOf(const Block& block) const {
    const size_t next_cut = block.first + block.count;
    return FetchedRows(block, next_cut == request_.words ? At(block.row + Shape::kGroup, 0)
                                                         : At(block.row, next_cut));
  }

  // Where they do not: their next slice, a share of it by each of these rows, and the next block.
  Fetched FetchedOf(const Block& block, size_t begin, size_t end) const {
    const size_t next = block.first + block.count;
    const size_t next_cut = next < request_.words ? next : 0;
    const size_t next_group = block.row + Shape::kGroup;
    const size_t next_begin = next_cut == 0 ? end : begin;
    Fetched fetched = FetchedRows(
        block, next_group < end ? At(next_group, block.first) : At(next_begin, next_cut));
    const size_t tiles = (end - begin + Shape::kRows - 1) / Shape::kRows;
    const float* const panel = request_.panels + begin_ * request_.words + next_cut * kPanel;
    fetched.tile_bytes = cut_ * kPanel * sizeof(float) / tiles;
    fetched.panel_bytes = request_.words * kPanel * sizeof(float);
    fetched.run = reinterpret_cast<uintptr_t>(panel) +
                  (block.row - begin) / Shape::kRows * fetched.tile_bytes;
    return fetched;
  }

  static size_t ByteOf(size_t word) { return word * sizeof(float); }
  uintptr_t At(size_t row, size_t word) const {
    return reinterpret_cast<uintptr_t>(weights_) + row * row_bytes_ + ByteOf(word);
  }

  const Request request_;
  const uint8_t* const weights_;
  const size_t row_bytes_;
  const size_t rows_;
  const size_t cut_;
  size_t begin_ = 0;
  size_t end_ = 0;
  size_t together_ = 0;
  alignas(64) float words_[Shape::kGroup * kDepth];
  alignas(64) float sums_[kRowsTogether * kTokensMax];
};

void Multiply(const uint8_t* packed, size_t tokens, size_t columns, const uint8_t* weights,
              size_t row_bytes, size_t count, float* into, size_t stride) {
  const Request request = {reinterpret_cast<const float*>(packed), tokens, columns, into, stride};
  Matmul matmul(request, weights, row_bytes, count);
  for (size_t t = 0; t < tokens; t += kTokensMax) {
    matmul.Multiply(t, tokens - t < kTokensMax ? tokens : t + kTokensMax);
  }
}

}  // namespace

// A constant, so that no code of this instruction set runs before it is asked for.
constinit const MatmulKernel kFloatMatmul = {kPanel, kRowsAtATime, PackedBytes, Pack, Multiply};

}  // namespace quantd::QUANTD_ISA
