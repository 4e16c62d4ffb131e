// The kernel table of one instruction set for the operations of kernels/contract/DET-1.md.
//
//   executor.cpp (order, memory, threads) ──▶ ForwardKernels ──▶ matmul.cpp, row-ops.cpp, …
//
// Kernels are single-threaded: the caller has split the work, and no output depends on how. Rows
// are row-major binary32, one token after another, `stride` numbers apart. Nothing is checked here;
// nothing allocates. Read next: DET-1.md, whose sections are cited below.
#ifndef QUANTD_MATH_FORWARD_FORWARD_H_
#define QUANTD_MATH_FORWARD_FORWARD_H_

#include <stddef.h>
#include <stdint.h>

namespace quantd {

// How weights are in memory, at any alignment.
enum class WeightType : uint32_t { kF32, kF16, kBF16 };
constexpr uint32_t kWeightTypes = 3;

// What a matmul computes in: binary32, §6, or integers, §18.
enum class Precision : uint32_t { kFloat, kI8, kI16 };

// §18: the longest block, and the shortest, which is also a run.
inline constexpr size_t kBlockColumns = 256;
inline constexpr size_t kRunColumns = 64;

// The length of the block that has `left` columns of a row before it ends.
constexpr size_t BlockLength(size_t left) {
  return left > 2 * kRunColumns ? kBlockColumns : left > kRunColumns ? 2 * kRunColumns : kRunColumns;
}

// The matmul of one precision and one type of weights.
struct MatmulKernel {
  // Tokens of a full panel: a caller that splits tokens at multiples of this wastes no lane.
  size_t panel_tokens;
  // Rows that a caller should take at a time, so that they stay in the L2 cache.
  size_t rows_at_a_time;
  // Bytes of `tokens` rows of `columns` numbers in packed form; a multiple of 64.
  size_t (*packed_bytes)(size_t tokens, size_t columns);
  // rows[t] is where token t's numbers are: gathered for the experts. `into` is aligned to 64.
  void (*pack)(const float* const* rows, size_t tokens, size_t columns, uint8_t* into);
  // into[t * stride + n] for n < count: weights (count, columns), back to back at `row_bytes`.
  void (*multiply)(const uint8_t* packed, size_t tokens, size_t columns, const uint8_t* weights,
                   size_t row_bytes, size_t count, float* into, size_t stride);
  // Above 1 where each call converts its weights: a caller should then pass this many times a few
  // hundred tokens. Whole panels that were packed back to back count as packed together.
  size_t spans_at_a_time = 1;
};

// Rows that an integer matmul takes at a time, and the columns of a strip of a Gram matrix.
inline constexpr size_t kIntegerRows = 128;
inline constexpr size_t kTransposedDepthMax = 512;
// A strip of a Gram matrix can be cut at multiples of this many lines.
inline constexpr size_t kGramLines = 96;

// The tokens of one chunk, whose x xᵀ are added to a Gram matrix.
struct GramChunk {
  const float* rows;
  size_t stride;
  const float* factors;  // One for each token.
  size_t tokens;
  size_t columns;
  uint8_t* packed;  // Of GramKernel::packed_bytes, aligned to 64.
};

struct GramKernel {
  size_t (*packed_bytes)(size_t tokens, size_t columns);
  void (*pack)(const GramChunk& chunk, size_t strip);
  // Once all strips are packed: adds to what the lower triangle has of a strip in the lines [top, bottom).
  void (*add)(const GramChunk& chunk, size_t strip, size_t top, size_t bottom, float* triangle);
};

// A matmul whose weights are rounded once and kept, and whose rows lie side by side.
struct StripKernel {
  // The size of a rounded block, which has up to 256 columns of up to kIntegerRows rows.
  size_t block_bytes;
  // `weights` is (columns, kIntegerRows), and `block` is aligned to 64.
  void (*round)(const float* weights, size_t columns, size_t rows, uint8_t* block);
  // into (tokens, kIntegerRows) += the packed tokens times consecutive blocks. `into` is aligned to 64,
  // and has space for whole panels of tokens.
  void (*add)(const uint8_t* packed, size_t tokens, size_t columns, const uint8_t* blocks, size_t rows,
              float* into);
};

struct IntegerMatmuls {
  MatmulKernel matmuls[kWeightTypes];  // Indexed by WeightType.
  GramKernel gram;
  StripKernel strips;
  // into (tokens, count) += the packed tokens times weights (depth, count), for a backward pass.
  // count <= kIntegerRows, and depth <= kTransposedDepthMax.
  void (*add_transposed)(const uint8_t* packed, size_t tokens, size_t depth, const float* weights,
                         size_t weight_stride, size_t count, float* into, size_t stride);
};

// §18. It is a table of its own because CPUs have the instructions for it or not, whatever else they have.
struct IntegerKernels {
  const char* isa;
  IntegerMatmuls i8;
  IntegerMatmuls i16;
  const IntegerMatmuls& In(Precision precision) const {
    return precision == Precision::kI8 ? i8 : i16;
  }
};

// What four bits stand for: −8 to 7, or twice a number of E2M1.
enum class Nibbles : uint32_t { kInt4, kE2M1 };

enum class Activation : uint32_t { kGelu, kSilu, kSigmoid, kClamped, kIdentity, kTanh };

// The bias of a score by the distance of its key, §8.
struct RelativeBias {
  size_t width = 0;  // 0: there is no bias.
  const float* queries = nullptr;
  size_t stride = 0;
  const float* table = nullptr;  // (rows, width)
  size_t rows = 0;
};

// §8. A window of 0 is none.
constexpr size_t FirstVisibleKey(size_t position, size_t window) {
  return window == 0 || position < window ? 0 : position + 1 - window;
}

// What attention over one head of one chunk needs, §8.
struct AttentionHead {
  const float* queries;  // Position i at i * query_stride, `width` numbers.
  size_t query_stride;
  const float* keys;
  const float* values;
  size_t key_stride;  // Of both.
  float* into;
  size_t into_stride;
  size_t positions;  // Of the chunk.
  size_t width;
  size_t window;  // 0: none.
  float scale;
  float sink = -__builtin_inff();  // This one changes no bit.
  // If not null: block b of `ratio` positions has one more key, which is also its value, at
  // b * ratio * key_stride.
  const float* summaries = nullptr;
  size_t ratio = 1;
  // If not null: the sink of each position, in place of `sink`.
  const float* sinks = nullptr;
  size_t sink_stride = 0;
  RelativeBias relative = {};
};

enum class Function : uint32_t { kSigmoid, kRootSoftplus, kSignedRoot, kSilu, kRelu2 };

// These are put on the stack. Models have up to 512 experts, 4 streams and blocks of 128.
inline constexpr size_t kRankedMax = 4096;
inline constexpr size_t kStreamsMax = 8;
inline constexpr size_t kRatioMax = 256;

// So are a token's experts.
inline constexpr size_t kUsedMax = 64;

// Writes a token's routing: the number of an expert, its weight, the number of the next.
inline void StoreRouting(size_t used, const uint32_t* chosen, const float* weights, float* routing) {
  for (size_t i = 0; i < used; ++i) {
    routing[2 * i] = static_cast<float>(chosen[i]);
    routing[2 * i + 1] = weights[i];
  }
}

// The router of §9 that gives each expert a score of its own.
struct Router {
  size_t experts;
  size_t used;
  size_t groups;  // If there are several, each has at least two experts.
  size_t groups_used;
  const float* bias;  // Or null.
  bool normalizes;
  float factor;
};

// One position of a block that is pooled, §16.
struct PooledRow {
  const float* values;
  const float* gates;
  const float* bias;
};

// Taps, and a tile of the state, are put on the stack. Models have 4 taps and heads of 128.
inline constexpr size_t kTapsMax = 8;
inline constexpr size_t kConvolvedColumns = 512;
inline constexpr size_t kDeltaWidthMax = 256;

// At most kConvolvedColumns columns of one chunk, convolved in place, §13.
struct Convolution {
  const float* weights;  // (columns, taps)
  size_t taps;
  size_t positions;
  size_t columns;
  float* rows;
  size_t stride;
  bool is_linear = false;
  // If not null: taps of each position, which all of these columns share.
  const float* token_taps = nullptr;
  size_t token_stride = 0;
};

// What the recurrence over one head of one chunk needs, §13.
struct DeltaHead {
  const float* queries;
  const float* keys;
  size_t key_stride;  // Of both.
  float* values;      // They become the outputs.
  size_t value_stride;
  const float* decays;  // One number a position.
  const float* strengths;
  size_t gate_stride;  // Of both.
  size_t positions;
  size_t width;
  float rate;
  // If not 0, a position has `width` decays, and those of the next are `value_stride` apart.
  float lower_bound = 0;
};

// What the selective scan over one head of one chunk needs, §13.
struct ScanHead {
  const float* queries;  // C
  const float* keys;     // B
  size_t key_stride;     // Of both.
  float* values;         // They become the outputs.
  size_t value_stride;
  const float* steps;  // One number a position.
  size_t step_stride;
  size_t positions;
  size_t width;  // Of keys and queries: at most kDeltaWidthMax.
  size_t columns;
  float rate;
  float skip;
};

struct ForwardKernels {
  const char* isa;
  // These are pointers, so that the table is a constant: code that fills it would run on CPUs
  // without the instruction set.
  const MatmulKernel* float_matmul;  // It takes only weights in F32.
  const IntegerKernels* integers;
  const MatmulKernel& MatmulFor(WeightType type, Precision precision) const {
    if (precision == Precision::kFloat) return *float_matmul;
    return integers->In(precision).matmuls[static_cast<uint32_t>(type)];
  }

  // The largest magnitude of some bfloat16 weights, as its bits.
  uint16_t (*largest_half)(const uint8_t* weights, size_t count);

  // An expert's weights are decoded for every hundred or so tokens, which would take longer than
  // its matmuls in plain code. These give what ReadRows of stored-rows.h gives, §6.
  void (*widen_eight_bits)(const uint8_t* codes, size_t count, float factor, float* into);
  // Blocks of 32 numbers in 16 bytes, neighbours in one byte.
  void (*widen_four_bits)(Nibbles nibbles, const uint8_t* codes, const float* scales, size_t blocks,
                          float* into);
  // Rounds to bfloat16, nearest even. Non-finite values stay so.
  void (*narrow)(const float* values, size_t count, uint16_t* into);

  // RMSNorm, §5, over `rows` runs of `width` numbers; from and into may be the same.
  void (*norm)(const float* from, size_t from_stride, size_t rows, size_t width,
               const float* weight, float epsilon, float* into, size_t into_stride);
  // RoPE, §7, one token: `heads` heads of `width` numbers; cosine and sine of its position, width /
  // 2.
  void (*rope)(float* row, size_t heads, size_t width, const float* cosine, const float* sine);
  // Floats of scratch that attention over this many keys wants, summaries included.
  size_t (*attention_scratch)(size_t keys, size_t width, size_t relative_width);
  // §8, queries [first, first + count) of one head; first is a multiple of 64.
  void (*attention)(const AttentionHead& head, size_t first, size_t count, float* scratch);
  // §13.
  void (*convolve)(const Convolution& convolution);
  void (*delta)(const DeltaHead& head);
  void (*scan)(const ScanHead& head);
  // §3, element by element; into may be either.
  void (*gate)(Activation activation, const float* gate, const float* up, size_t count,
               float* into);
  // §3, silu with a limit.
  void (*limited_gate)(float limit, const float* gate, const float* up, size_t count, float* into);
  // §3, situ.
  void (*situ_gate)(float gate_cap, float up_cap, const float* gate, const float* up, size_t count,
                    float* into);
  // §3, in place.
  void (*apply)(Function function, size_t count, float* values);
  // §9, one token: the experts with the best scores, ascending; and the weights of any experts.
  void (*choose)(const Router& router, const float* scores, uint32_t* chosen);
  void (*weigh)(const Router& router, const float* scores, const uint32_t* chosen, float* weights);
  // §15, one token, in place: the streams * streams logits become a doubly stochastic matrix.
  void (*sinkhorn)(size_t streams, size_t iterations, float epsilon, float* matrix);
  // §15.
  float (*dot)(const float* left, const float* right, size_t count);
  // §16, one block.
  void (*pool)(const PooledRow* rows, size_t count, size_t columns, float* into);
  // §9, one token: logits (experts) are overwritten by probabilities; `chosen` ascending, `used` of
  // them, `weights` beside. scales may be null.
  void (*route)(float* logits, size_t experts, size_t used, const float* scales, uint32_t* chosen,
                float* weights);
  // §10: sum[i] = fma(weight, y[i], sum[i]).
  void (*add_weighted)(const float* y, float weight, size_t count, float* sum);
  // §11; into may be either operand.
  void (*add)(const float* left, const float* right, size_t count, float* into);
  void (*scale)(float factor, size_t count, float* values);
  void (*multiply)(const float* weights, size_t count, float* values);
  // §12: sums[c] += x[t][c]^2 in binary64, tokens in order. rows[t] as in `pack`.
  void (*squares)(const float* const* rows, size_t tokens, size_t columns, double* sums);
  // §11, softcap of logits (0: none) and one block of at most 256 of them: its largest and the sum
  // of exp(z - largest).
  void (*log_sum_block)(float* logits, size_t count, float softcap, float* largest, float* sum);
  // exp of §2, for callers that need one.
  float (*exp)(float x);
  // into[i] = exp(logits[i] - largest).
  void (*exp_block)(const float* logits, size_t count, float largest, float* into);
};

// One namespace per instruction set.
namespace scalar {
extern const ForwardKernels kForward;
extern const IntegerKernels kIntegers;
}
namespace avx2 {
extern const ForwardKernels kForward;
extern const IntegerKernels kIntegers;
}
namespace avxvnni {
extern const IntegerKernels kIntegers;
}
namespace avx512 {
extern const ForwardKernels kForward;
extern const IntegerKernels kIntegers;
}
namespace avx512vnni {
extern const IntegerKernels kIntegers;
}
namespace amxint8 {
extern const IntegerKernels kIntegers;
}
namespace neon {
extern const ForwardKernels kForward;
extern const IntegerKernels kIntegers;
}
namespace neoni8mm {
extern const IntegerKernels kIntegers;
}
namespace neondot {
extern const IntegerKernels kIntegers;
}

}  // namespace quantd

#endif
