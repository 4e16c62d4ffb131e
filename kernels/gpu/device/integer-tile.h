// One tile of an integer matmul, on int8 matrix units. Their sums are exact, so their order does not matter.
//
// Each of the eight warps has 64 tokens and 32 rows. I16 takes four products of bytes for each block:
// ((high · high) · 256 + high · low + low · high) · 256 + low · low.
#ifndef QUANTD_GPU_DEVICE_INTEGER_TILE_H_
#define QUANTD_GPU_DEVICE_INTEGER_TILE_H_

#include "gpu/device/integer-rounding.h"

namespace quantd::gpu {
namespace {

// Columns of one step. The copies of two more steps are under way meanwhile.
constexpr int kDepth = 64;
constexpr int kStages = 3;
constexpr int kBlockSteps = kBlockColumns / kDepth;
constexpr int kCopyBytes = 16;

struct Stage {
  alignas(128) int8_t tokens[kTile * kDepth];
  int8_t weights[kTile * kDepth];
};

struct Stages {
  Stage of[kStages];
};

// The swizzle lets eight rows be read without a bank conflict.
constexpr int Place(int row, int piece) { return row * kDepth + kCopyBytes * (piece ^ (row >> 1 & 3)); }

// A thread has the outputs of eight tokens and eight rows, where the matrix units put them.
struct Owner {
  int thread;

  int Lane() const { return thread % 32; }
  int WarpToken() const { return thread / 128 * 64; }
  int WarpRow() const { return thread / 32 % 4 * 32; }
  int Token(int t) const { return WarpToken() + 8 * t + Lane() / 4; }
  int Row(int r) const { return WarpRow() + r / 2 * 8 + 2 * (Lane() % 4) + r % 2; }
};

template <typename Value>
struct Outputs {
  Value of[4][4][4];

  Value& At(int t, int r) { return of[t / 2][r / 2][t % 2 * 2 + r % 2]; }
};

template <typename Visit>
void ForOutputs(const Visit& visit) {
#pragma GCC unroll 64
  for (int i = 0; i < 64; ++i) visit(i / 8, i % 8);
}

template <bool kTokensSigned, bool kWeightsSigned>
void AddOnMatrixUnits(Owner owner, const Stage& stage, Outputs<int32_t>& sums) {
  Matrices weights[4];
#pragma GCC unroll 4
  for (int n = 0; n < 4; ++n) {
    weights[n] = LoadMatrices(owner.Lane(), [&](int lane) {
      return stage.weights + Place(owner.WarpRow() + 8 * n + lane % 8, lane / 8);
    });
  }
#pragma GCC unroll 8
  for (int i = 0; i < 8; ++i) {
    const int half = i / 4;
    const int m = i % 4;
    const Matrices tokens = LoadMatrices(owner.Lane(), [&](int lane) {
      return stage.tokens + Place(owner.WarpToken() + 16 * m + lane % 16, 2 * half + lane / 16);
    });
#pragma GCC unroll 4
    for (int n = 0; n < 4; ++n) {
      MultiplyMatrices<kTokensSigned, kWeightsSigned>(owner.Lane(), tokens, weights[n], half,
                                                      sums.of[m][n]);
    }
  }
}

// The same sums without matrix units.
template <bool kTokensSigned, bool kWeightsSigned>
void AddInLoops(Owner owner, const Stage& stage, Outputs<int32_t>& sums) {
  const auto widen = [](const int8_t* tile, int row, bool is_signed, int16_t* __restrict into) {
    for (int piece = 0; piece < kDepth / kCopyBytes; ++piece, into += kCopyBytes) {
      const int8_t* const from = tile + Place(row, piece);
      for (int k = 0; k < kCopyBytes; ++k) into[k] = is_signed ? from[k] : from[k] & 0xFF;
    }
  };
  int16_t tokens[8][kDepth];
  int16_t weights[8][kDepth];
  for (int i = 0; i < 8; ++i) {
    widen(stage.tokens, owner.Token(i), kTokensSigned, tokens[i]);
    widen(stage.weights, owner.Row(i), kWeightsSigned, weights[i]);
  }
  for (int t = 0; t < 8; ++t) {
    for (int r = 0; r < 8; ++r) {
      int32_t sum = 0;
      for (int k = 0; k < kDepth; ++k) sum += tokens[t][k] * weights[r][k];
      sums.At(t, r) = (Int<1>{sums.At(t, r)} + Int<1>{sum}).v;
    }
  }
}

// Up to kTile tokens and rows, over `blocks` blocks. Wherever ends_sum(block) says so, use(token, row, sum)
// gets the sums, and they start again.
template <int kPlanes, typename EndsSum, typename Use>
void MultiplyTile(Rounded tokens, int token_count, Rounded weights, int row_count, uint32_t blocks,
                  const EndsSum& ends_sum, const Use& use) {
  constexpr uint32_t kSteps = kBlockSteps * kPlanes * kPlanes;
  tokens.planes = weights.planes = kPlanes;
  Stages& stages = Shared<Stages>();
  // Rows that do not exist repeat the last one.
  const auto token_at = [&](int token) { return tokens.From(Least(token, token_count - 1)); };
  const auto row_at = [&](int row) { return weights.From(Least(row, row_count - 1)); };
  const auto start_copies = [&](int thread, uint32_t step, Stage& stage) {
    const uint32_t product = step % kSteps / kBlockSteps;
    const uint32_t column = step / kSteps * kPlanes * kBlockColumns + step % kBlockSteps * kDepth +
                            thread % 4 * kCopyBytes;
    for (int half = 0; half < 2 && step < blocks * kSteps; ++half) {
      const int row = half * kTile / 2 + thread / 4;
      const int place = Place(row, thread % 4);
      StartCopy(stage.tokens + place, token_at(row).bytes + column + product / 2 * kBlockColumns);
      StartCopy(stage.weights + place, row_at(row).bytes + column + product % 2 * kBlockColumns);
    }
    EndCopies();
  };
  const auto has_outputs = [&](Owner owner) {
    return owner.WarpToken() < token_count && owner.WarpRow() < row_count;
  };
  struct Own {
    Outputs<Number> outputs;
    Outputs<int32_t> sums;
    float token_scales[8];
    float row_scales[8];
  };
  PerThread<Own> all;
  ForThreads([&](int thread) {
    all[thread] = {};
    start_copies(thread, 0, stages.of[0]);
    start_copies(thread, 1, stages.of[1]);
    AwaitAllButLastCopies();
  });
  uint32_t step = 0;
  int stage = 0;
  const auto add_product = [&]<bool kTokensSigned, bool kWeightsSigned>(const auto& before,
                                                                        const auto& after) {
#pragma GCC unroll 4
    for (int quarter = 0; quarter < kBlockSteps; ++quarter, ++step) {
      const int previous = stage == 0 ? kStages - 1 : stage - 1;
      ForThreads([&](int thread) {
        start_copies(thread, step + 2, stages.of[previous]);
        const Owner owner = {thread};
        Own& own = all[thread];
        if (has_outputs(owner)) {
          if (quarter == 0) before(owner, own);
          if (UsesMatrixUnits()) {
            AddOnMatrixUnits<kTokensSigned, kWeightsSigned>(owner, stages.of[stage], own.sums);
          } else {
            AddInLoops<kTokensSigned, kWeightsSigned>(owner, stages.of[stage], own.sums);
          }
          if (quarter == kBlockSteps - 1) after(owner, own);
        }
        AwaitAllButLastCopies();
      });
      stage = stage == kStages - 1 ? 0 : stage + 1;
    }
  };
  const auto nothing = [](Owner, Own&) {};
  const auto shift = [](Owner, Own& own) {
    ForOutputs([&](int t, int r) { own.sums.At(t, r) = ShiftLeft<8>(Int<1>{own.sums.At(t, r)}).v; });
  };
  for (uint32_t block = 0; block < blocks; ++block) {
    const auto begin = [&](Owner owner, Own& own) {
      own.sums = {};
#pragma GCC unroll 8
      for (int i = 0; i < 8; ++i) {
        own.token_scales[i] = Global(token_at(owner.Token(i)).scales)[block].of_token;
        own.row_scales[i] = Global(row_at(owner.Row(i)).scales)[block].of_row;
      }
    };
    const auto finish = [&](Owner owner, Own& own) {
      ForOutputs([&](int t, int r) {
        own.outputs.At(t, r) = AddBlockSum(Int<1>{own.sums.At(t, r)}, Number{own.token_scales[t]},
                                           Number{own.row_scales[r]}, own.outputs.At(t, r));
      });
      if (!ends_sum(block)) return;
      ForOutputs([&](int t, int r) {
        if (owner.Token(t) >= token_count || owner.Row(r) >= row_count) return;
        use(owner.Token(t), owner.Row(r), own.outputs.At(t, r).v);
      });
      own.outputs = {};
    };
    if constexpr (kPlanes == 1) {
      add_product.template operator()<true, true>(begin, finish);
    } else {
      add_product.template operator()<true, true>(begin, shift);
      add_product.template operator()<true, false>(nothing, nothing);
      add_product.template operator()<false, true>(nothing, shift);
      add_product.template operator()<false, false>(nothing, finish);
    }
  }
}

}  // namespace
}  // namespace quantd::gpu

#endif
