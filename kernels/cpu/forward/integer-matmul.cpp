// Matmuls and Gram matrices in integers, DET-1.md §18, for one instruction set.
//
//   tokens ──pack──▶ [panel][block][token] ─┐
//   weights ──────▶ [block][panel][word][row] ─┴─▶ tiles ──▶ sums of a panel ──▶ output
//
// Weights are rounded while they are multiplied, a few rows at a time. That takes as long as
// multiplying them by some tens of tokens, and a rounded copy of all layers would not fit in memory.
#if defined(__AMX_INT8__)
#include "cpu/forward/integer-tile-amx.h"
#elif defined(__ARM_FEATURE_MATMUL_INT8)
#include "cpu/forward/integer-tile-i8mm.h"
#else
#include "cpu/forward/integer-tile.h"
#endif

#define QUANTD_TEXT_OF(name) #name
#define QUANTD_TEXT(name) QUANTD_TEXT_OF(name)

namespace quantd::QUANTD_ISA {
namespace {

constexpr size_t W = kWidth;
constexpr size_t kPanelRows = kTileVectors * W;
constexpr size_t kRowPanels = kIntegerRows / kPanelRows;
// Of each of kIntegerRows rows, this many words stay in the L2 cache.
constexpr size_t kSliceWords = 512;
// Enough tokens that rounding the weights again is a small part of the work.
constexpr size_t kSpansAtATime = 9;

constexpr size_t Least(size_t a, size_t b) { return a < b ? a : b; }
constexpr size_t CeilDivide(size_t a, size_t b) { return (a + b - 1) / b; }

using Sums = float[kPanelTokens][kIntegerRows];

template <typename Precision>
struct Matmul {
  using Step = typename Precision::Step;
  using Rounded = RoundedBlock<Precision>;
  static constexpr size_t kSliceBlocks = kSliceWords / Rounded::kWordsMax;

  using TokenBlock = PackedToken<Precision>;
  using RowPanel = PackedRows<Precision>;
  using RowBlock = RowPanel[kRowPanels];

  // Packed tokens. The last panel is not padded.
  template <typename Block>
  struct Tokens {
    Block* blocks;
    size_t count;
    size_t columns;

    size_t InPanel(size_t first) const { return Least(kPanelTokens, count - first); }
    Block* At(size_t token, size_t block) const {
      const size_t first = token - token % kPanelTokens;
      return blocks + first * CeilDivide(columns, kBlockColumns) + block * InPanel(first) +
             (token - first);
    }
  };

  static size_t PackedBytes(size_t tokens, size_t columns) {
    return tokens * CeilDivide(columns, kBlockColumns) * sizeof(TokenBlock);
  }

  // The lanes become one block of the tokens from `first` on.
  static void StoreTokens(const Rounded& rounded, const Tokens<TokenBlock>& tokens, size_t first,
                          size_t block) {
    TokenBlock* into[W];
    const size_t lanes = Least(W, tokens.count - first);
    // Lanes without a token are stored first, where the first token overwrites them.
    for (size_t l = 0; l < W; ++l) into[l] = tokens.At(first + (l < lanes ? l : 0), block);
    const auto store = [&](const Words* from, size_t count, auto member) {
      for (size_t at = 0; at < count; at += W) {
        Floats square[W];
#pragma GCC unroll 16
        for (size_t i = 0; i < W; ++i) square[i] = FromBits(from[at + i]);
        Transpose(square);
#pragma GCC unroll 16
        for (size_t l = 1; l <= W; ++l) Bits(square[W - l]).Store(into[W - l]->*member + at);
      }
    };
    store(rounded.header, 1 + kBlockColumns / kRunColumns, &TokenBlock::header);
    store(rounded.words, rounded.WordCount(), &TokenBlock::words);
  }

  // The lanes become the rows from `first` on.
  static void StoreRows(const Rounded& rounded, size_t first, RowBlock& block) {
    RowPanel& panel = block[first / kPanelRows];
    const size_t vector = first % kPanelRows / W;
    panel.scales[vector] = rounded.RowScale();
    const Words offset = Words::Set(Step::kIsUnsigned ? static_cast<int32_t>(0x80808080u) : 0);
    for (size_t word = 0; word < rounded.WordCount(); ++word) {
      panel.words[word][vector] = Step::Arrange(rounded.words[word] ^ offset);
    }
  }

  static void Pack(const float* const* rows, size_t count, size_t columns, uint8_t* into) {
    const Tokens<TokenBlock> tokens = {reinterpret_cast<TokenBlock*>(into), count, columns};
    Floats block[kBlockColumns];
    for (size_t first = 0; first < count; first += W) {
      const uint8_t* lanes[W];
      for (size_t l = 0; l < W; ++l) {
        lanes[l] = reinterpret_cast<const uint8_t*>(rows[Least(first + l, count - 1)]);
      }
      for (size_t column = 0; column < columns; column += kBlockColumns) {
        const size_t some = Least(kBlockColumns, columns - column);
        LoadBlock<F32Rows>(lanes, column, some, block);
        StoreTokens(Rounded(block, some), tokens, first, column / kBlockColumns);
      }
    }
  }

  // Adds the blocks [begin, end) of the panel of tokens at `first`, times `rows` rows, to `sums`.
  // `weights` starts at block `begin`. target(token) is where a token's sums will go.
  template <typename Target>
  static void MultiplyPanel(const Tokens<const TokenBlock>& tokens, size_t first,
                            const RowBlock* weights, size_t rows, size_t begin, size_t end,
                            Sums& sums, const Target& target) {
    const size_t count = tokens.InPanel(first);
    // Each tile prefetches a part of the tokens that come next.
    constexpr size_t kLines = CeilDivide(kTileTokens * sizeof(TokenBlock) / kLine, kRowPanels);
    for (size_t block = begin; block < end; ++block) {
      const size_t length = BlockLength(tokens.columns - block * kBlockColumns);
      const TokenBlock* const own = tokens.At(first, block);
      const bool is_last = block + 1 == end;
      const bool has_more = is_last && first + count < tokens.count;
      auto next = reinterpret_cast<uintptr_t>(has_more ? tokens.At(first + count, begin) : own + count);
      for (size_t row = 0; row < rows; row += kPanelRows) {
        for (size_t t = 0; t < count; t += kTileTokens, next += kLines * kLine) {
          const size_t some = Least(kTileTokens, count - t);
          for (size_t i = 0; i < some && block == begin; ++i) {
            Fetch(reinterpret_cast<uintptr_t>(target(first + t + i)) + (row + kPanelRows - 1) * 4 -
                      (CeilDivide(kPanelRows * 4, kLine) - 1) * kLine,
                  CeilDivide(kPanelRows * 4, kLine));
          }
          AddTile(own + t, some, weights[block - begin][row / kPanelRows], length, &sums[t][row],
                  Prefetch{next, kLines});
        }
      }
    }
  }

  // The blocks [begin, end) of `rows` rows; the last row fills their last panel.
  template <typename Rows>
  static void RoundRows(const uint8_t* weights, size_t row_bytes, size_t rows, size_t columns,
                        size_t begin, size_t end, RowBlock* into) {
    Floats block[kBlockColumns];
    for (size_t first = 0; first < CeilDivide(rows, kPanelRows) * kPanelRows; first += W) {
      const uint8_t* lanes[W];
      for (size_t l = 0; l < W; ++l) lanes[l] = weights + Least(first + l, rows - 1) * row_bytes;
      for (size_t at = begin; at < end; ++at) {
        const size_t some = Least(kBlockColumns, columns - at * kBlockColumns);
        LoadBlock<Rows>(lanes, at * kBlockColumns, some, block);
        StoreRows(Rounded(block, some), first, into[at - begin]);
      }
    }
  }

  static void Copy(const float* from, size_t count, float* into) {
    ForColumns(count, [=]<int V>(Width<V>, size_t i) {
      Float<V>::Load(from + i).Store(into + i);
      // Otherwise GCC turns the loop into `rep movs`, which is slow for so few bytes.
      __asm__ volatile("" ::: "memory");
    });
  }

  template <typename Rows>
  static void Multiply(const uint8_t* packed, size_t count, size_t columns, const uint8_t* weights,
                       size_t row_bytes, size_t all_rows, float* into, size_t stride) {
    const Tokens<const TokenBlock> tokens = {reinterpret_cast<const TokenBlock*>(packed), count,
                                             columns};
    const size_t blocks = CeilDivide(columns, kBlockColumns);
    const size_t slice = CeilDivide(blocks, CeilDivide(blocks, kSliceBlocks));
    [[maybe_unused]] const typename Step::Registers registers;
    RowBlock rounded[kSliceBlocks];
    alignas(64) Sums sums;
    for (size_t row = 0; row < all_rows; row += kIntegerRows) {
      const size_t rows = Least(kIntegerRows, all_rows - row);
      const auto target = [&](size_t token) { return into + token * stride + row; };
      const auto next_target = [&](size_t token) {
        return target(Least(token + kPanelTokens, count - 1));
      };
      for (size_t begin = 0; begin < blocks; begin += slice) {
        const size_t end = Least(begin + slice, blocks);
        RoundRows<Rows>(weights + row * row_bytes, row_bytes, rows, columns, begin, end, rounded);
        for (size_t first = 0; first < count; first += kPanelTokens) {
          const size_t some = tokens.InPanel(first);
          memset(sums, 0, some * sizeof sums[0]);
          for (size_t t = 0; t < some && begin > 0; ++t) Copy(target(first + t), rows, sums[t]);
          MultiplyPanel(tokens, first, rounded, rows, begin, end, sums, next_target);
          for (size_t t = 0; t < some; ++t) Copy(sums[t], rows, target(first + t));
        }
      }
    }
  }

  // A panel of the first `columns` columns of `count` rows, each row times its factor. A lane is a column.
  template <typename FactorOf>
  static void LoadColumns(const float* rows, size_t stride, size_t count, size_t columns,
                          Floats (&blocks)[kTileVectors][kBlockColumns], const FactorOf& factor_of) {
    float rest[kPanelRows] = {};
    for (size_t t = 0; t < count; ++t) {
      const float* from = rows + t * stride;
      if (columns < kPanelRows) from = static_cast<float*>(memcpy(rest, from, columns * 4));
      const Floats factor = Floats::Set(factor_of(t));
      ForTile<1>([&](int, int v) { blocks[v][t] = Floats::Load(from + v * W) * factor; });
    }
    for (size_t t = count; t < BlockLength(count); ++t) {
      ForTile<1>([&](int, int v) { blocks[v][t] = Floats::Set(0.0f); });
    }
  }

  // Rounds one block of `rows` rows, which lie side by side.
  static void RoundColumns(const float* weights, size_t stride, size_t columns, size_t rows,
                           RowBlock& into) {
    Floats blocks[kTileVectors][kBlockColumns];
    for (size_t panel = 0; panel < rows; panel += kPanelRows) {
      LoadColumns(weights + panel, stride, columns, rows - panel, blocks, [](size_t) { return 1.0f; });
      for (size_t v = 0; v < kTileVectors; ++v) StoreRows(Rounded(blocks[v], columns), panel + v * W, into);
    }
  }

  static void AddTransposed(const uint8_t* packed, size_t count, size_t depth, const float* weights,
                            size_t weight_stride, size_t columns, float* into, size_t stride) {
    const Tokens<const TokenBlock> tokens = {reinterpret_cast<const TokenBlock*>(packed), count, depth};
    RowBlock rounded[kTransposedDepthMax / kBlockColumns];
    for (size_t row = 0; row < depth; row += kBlockColumns) {
      RoundColumns(weights + row * weight_stride, weight_stride, Least(kBlockColumns, depth - row),
                   columns, rounded[row / kBlockColumns]);
    }
    [[maybe_unused]] const typename Step::Registers registers;
    alignas(64) Sums sums = {};
    const auto next_target = [&](size_t token) {
      return into + Least(token + kPanelTokens, count - 1) * stride;
    };
    for (size_t first = 0; first < count; first += kPanelTokens) {
      const size_t some = tokens.InPanel(first);
      for (size_t t = 0; t < some; ++t) Copy(into + (first + t) * stride, columns, sums[t]);
      MultiplyPanel(tokens, first, rounded, columns, 0, CeilDivide(depth, kBlockColumns), sums, next_target);
      for (size_t t = 0; t < some; ++t) Copy(sums[t], columns, into + (first + t) * stride);
    }
  }

  static void RoundStrip(const float* weights, size_t columns, size_t rows, uint8_t* block) {
    RoundColumns(weights, kIntegerRows, columns, rows, *reinterpret_cast<RowBlock*>(block));
  }

  static void AddStripProduct(const uint8_t* packed, size_t count, size_t columns,
                              const uint8_t* rounded, size_t rows, float* into) {
    const Tokens<const TokenBlock> tokens = {reinterpret_cast<const TokenBlock*>(packed), count,
                                             columns};
    const auto* const weights = reinterpret_cast<const RowBlock*>(rounded);
    const auto target = [&](size_t token) { return into + token * kIntegerRows; };
    const size_t blocks = CeilDivide(columns, kBlockColumns);
    [[maybe_unused]] const typename Step::Registers registers;
    for (size_t begin = 0; begin < blocks; begin += kSliceBlocks) {
      for (size_t first = 0; first < count; first += kPanelTokens) {
        MultiplyPanel(tokens, first, weights + begin, rows, begin, Least(begin + kSliceBlocks, blocks),
                      *reinterpret_cast<Sums*>(target(first)), target);
      }
    }
  }

  // ---- Gram matrices: the columns of the input are both the tokens and the rows of a matmul ----

  static size_t GramBytes(size_t tokens, size_t columns) {
    const size_t strips = CeilDivide(columns, kIntegerRows);
    return PackedBytes(columns, tokens) + strips * CeilDivide(tokens, kBlockColumns) * sizeof(RowBlock);
  }

  static RowBlock* Strip(const GramChunk& chunk, size_t strip) {
    return reinterpret_cast<RowBlock*>(chunk.packed + PackedBytes(chunk.columns, chunk.tokens)) +
           strip * CeilDivide(chunk.tokens, kBlockColumns);
  }

  static void PackStrip(const GramChunk& chunk, size_t strip) {
    const Tokens<TokenBlock> lines = {reinterpret_cast<TokenBlock*>(chunk.packed), chunk.columns,
                                      chunk.tokens};
    const size_t left = strip * kIntegerRows;
    const size_t columns = Least(kIntegerRows, chunk.columns - left);
    Floats blocks[kTileVectors][kBlockColumns];
    for (size_t token = 0; token < chunk.tokens; token += kBlockColumns) {
      const size_t some = Least(kBlockColumns, chunk.tokens - token);
      for (size_t panel = 0; panel < columns; panel += kPanelRows) {
        LoadColumns(chunk.rows + token * chunk.stride + left + panel, chunk.stride, some,
                    columns - panel, blocks, [&](size_t t) { return chunk.factors[token + t]; });
        for (size_t v = 0, first = panel; v < kTileVectors; ++v, first += W) {
          const Rounded rounded(blocks[v], some);
          StoreRows(rounded, first, Strip(chunk, strip)[token / kBlockColumns]);
          if (first < columns) StoreTokens(rounded, lines, left + first, token / kBlockColumns);
        }
      }
    }
  }

  static void AddStrip(const GramChunk& chunk, size_t strip, size_t top, size_t bottom,
                       float* triangle) {
    const Tokens<const TokenBlock> lines = {reinterpret_cast<const TokenBlock*>(chunk.packed),
                                            chunk.columns, chunk.tokens};
    const size_t left = strip * kIntegerRows;
    const auto target = [&](size_t line) { return triangle + line * (line + 1) / 2 + left; };
    alignas(64) Sums sums;
    [[maybe_unused]] const typename Step::Registers registers;
    const size_t diagonal = left - left % kPanelTokens;
    for (size_t first = top < diagonal ? diagonal : top; first < bottom; first += kPanelTokens) {
      const size_t end = first + lines.InPanel(first);
      memset(sums, 0, sizeof sums);
      MultiplyPanel(lines, first, Strip(chunk, strip), Least(kIntegerRows, end - left), 0,
                    CeilDivide(chunk.tokens, kBlockColumns), sums, target);
      for (size_t line = first < left ? left : first; line < end; ++line) {
        float* const into = target(line);
        const float* const from = sums[line - first];
        ForColumns(Least(kIntegerRows, line + 1 - left), [=]<int V>(Width<V>, size_t i) {
          (Float<V>::Load(into + i) + Float<V>::Load(from + i)).Store(into + i);
        });
      }
    }
  }

  template <typename Rows>
  static constexpr MatmulKernel kKernel = {kPanelTokens, kIntegerRows,   PackedBytes,
                                           Pack,         Multiply<Rows>, kSpansAtATime};
  static constexpr IntegerMatmuls kKernels = {
      {kKernel<F32Rows>, kKernel<F16Rows>, kKernel<Bf16Rows>},
      {GramBytes, PackStrip, AddStrip},
      {sizeof(RowBlock), RoundStrip, AddStripProduct},
      AddTransposed};
};

static_assert(kGramLines % kPanelTokens == 0);

}  // namespace

constinit const IntegerKernels kIntegers = {QUANTD_TEXT(QUANTD_ISA), Matmul<I8>::kKernels,
                                            Matmul<I16>::kKernels};

}  // namespace quantd::QUANTD_ISA
