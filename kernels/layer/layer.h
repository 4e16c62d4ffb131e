// Describes a layer as a list of operations over registers, mirroring
// daemon/core/models/forward.ts.
//
//   (forward-pass.h) ──▶ LayerSpec ──▶ CheckLayer ──▶ executor.h
//
// Registers, weights, statistics and tables are named by their index. What each operation computes
// is defined in DET-1.md.
#ifndef QUANTD_LAYER_LAYER_H_
#define QUANTD_LAYER_LAYER_H_

#include <stddef.h>
#include <stdint.h>

#include <string>
#include <variant>
#include <vector>

#include "math/forward/forward.h"
#include "layer/stored-rows.h"
#include "math/forward/logits.h"

namespace quantd {

// Of a register, a row of a weight, the experts and the chunks: no model comes near, and no product
// of such sizes with the bytes of a number comes near 2^64.
inline constexpr size_t kWidthMax = 1 << 20;
// Limit for a micro-batch. A token in a register of kWidthMax then still has an offset below 2^48.
inline constexpr size_t kTokensMax = 1 << 24;
// Numbers of a weight that is widened: 1 GiB. Larger ones are multiplied in place.
inline constexpr size_t kWidenedMax = 1 << 28;
// Rows of all matrices of a weight.
inline constexpr size_t kRowsMax = size_t{1} << 32;

constexpr size_t CeilDivide(size_t a, size_t b) { return (a + b - 1) / b; }

using Index = uint32_t;
inline constexpr Index kNone = UINT32_MAX;

struct RegisterSpec {
  size_t width;  // Numbers a token.
  // Its numbers are given with each micro-batch; else they begin at `at` numbers a token in the
  // scratch.
  bool is_state;
  size_t at;
};

struct PieceSpec {
  std::string path;
  uint64_t offset;
  size_t rows;
};

// Rows [first, first + rows) of a weight have blocks of their own, whose factors or scales are at
// this location. Without rows, it is a number of the tensor scale of the rows before.
struct FactorsSpec {
  std::string path;
  uint64_t offset;
  size_t first;
  size_t rows;
};

constexpr uint32_t FormatOf(WeightType type) {
  return type == WeightType::kF32 ? kF32 : type == WeightType::kF16 ? kF16 : kBF16;
}

struct WeightSpec {
  WeightType type;
  bool is_kept_f32;  // Multiplied as binary32, whatever its type.
  size_t columns;
  size_t rows;  // Of one matrix.
  size_t matrices;
  std::vector<PieceSpec> pieces;
  // With block_rows its numbers are FP8 and count as bfloat16 (fp8.h).
  FactorType factor_type = FactorType::kF32;
  size_t block_rows = 0;
  size_t block_columns = 0;
  std::vector<FactorsSpec> factors = {};
  // The format of its rows if they are quantized; `type` then says how they are multiplied.
  uint32_t blocks = kNone;
  StoredForm form = {};
  // The format of another tensor that is the second half of each matrix; of alternating rows it has
  // the odd ones.
  uint32_t joined = kNone;
  // If not 0, all matrices are cut out of one of FP8 and share its factors: matrix m starts at its
  // row start + m · stride.
  size_t stride = 0;
  size_t start = 0;
  // If not 0, what it multiplies is rounded to 8 bits, in blocks of this many columns.
  size_t input_block = 0;
  // Where a probe rounds it, the error is multiplied by this.
  size_t probe_gain = 1;

  bool IsEightBit() const { return block_rows != 0; }
  // Of one matrix.
  size_t StoredRowCount() const { return form.is_transposed ? columns : rows; }
  size_t StoredColumnCount() const { return form.is_transposed ? rows : columns; }
  // Whether its rows must be decoded before they are multiplied.
  bool IsCoded() const { return IsEightBit() || blocks != kNone || !form.IsPlain(); }
  // Of the piece that starts at this row.
  RowCoding Coding(size_t row = 0) const {
    RowCoding coding = {blocks != kNone ? blocks : FormatOf(type), IsEightBit(), columns, form};
    const bool has_halves = joined != kNone || form.has_odd_half;
    if (!has_halves || !IsCoded() || 2 * (row % rows) < rows) return coding;
    if (joined != kNone) coding.format = joined;
    coding.form.is_odd =
        form.alternating == Alternating::kRows || form.alternating == Alternating::kHalves;
    return coding;
  }
};

struct StatisticSpec {
  size_t matrices;
  size_t columns;
  size_t gram = 0;  // Number of Gram matrices: none, one for all, or each.
  bool is_signed = false;  // Whether as many sums of x follow those of its squares.
  size_t head_width = 0;   // If not 0, each head is a span of the Gram matrix.
  size_t span = 0;         // If not 0, it replaces GramSpan(columns).

  size_t Span() const;
  size_t Sums() const { return (is_signed ? 2 : 1) * matrices * columns; }
};

struct TableSpec {
  size_t positions;
  size_t pairs;
  std::vector<float> cosine;  // (positions, pairs)
  std::vector<float> sine;
};

struct NormStep {
  Index into;
  Index from;
  size_t width;
  Index weight;  // Or kNone.
  float epsilon;
};
struct ScaleStep {
  Index into;
  float factor;
};
struct LogScaleStep {
  Index into;
  float rate;
  size_t floor;
};
struct ClipStep {
  Index into;
  size_t width;
  float limit;
};
struct MultiplyStep {
  Index into;
  Index weight;
};
struct BiasStep {
  Index into;
  Index weight;
};
// Each of `runs` equal parts of `from` is multiplied by its own part of the weight's rows.
struct MatmulStep {
  Index into;
  Index from;
  Index weight;
  size_t runs = 1;
};
// If `from` has several runs of the statistic's columns, each counts as a token.
struct CollectStep {
  Index from;
  Index statistic;
};
// Tokens count by the size of `hidden`, or alike if that is kNone.
struct GramStep {
  Index from;
  Index statistic;
  Index hidden;
  bool weighs_first = false;  // Whether the first token of a chunk counts more.
};
// Adds what queries and keys are multiplied with to a Gram matrix for each of their heads.
struct HeadGramStep {
  Index queries;
  Index keys;
  size_t width;
  size_t window;
  float scale;
  Index query_statistic;
  Index key_statistic;
  Index table;     // Of their RoPE, or kNone.
  bool is_paired;  // Whether they have passed an UnpairStep.
};
enum class Pairing : uint32_t { kHalves, kNeighbours, kNeighboursBack };
// Neighbours are put on the stack. Models have 32.
inline constexpr size_t kNeighbourPairsMax = 256;
// Of each head as many pairs as the table has: halves at its start, or neighbours at its end.
struct RopeStep {
  Index into;
  size_t width;
  Index table;
  Pairing pairing = Pairing::kHalves;
};
// Of each head: numbers that are interleaved, 0 and width/2, 1 and width/2 + 1, …, in their order.
struct UnpairStep {
  Index into;
  Index from;
  size_t width;
};
// Of a relative query. Models have 16.
inline constexpr size_t kRelativeWidthMax = 64;
struct AttentionStep {
  Index into;
  Index queries;
  Index keys;
  Index values;
  size_t heads;
  size_t key_heads;
  size_t width;
  size_t window;
  float scale;
  Index sinks = kNone;
  // As a PoolStep leaves them.
  Index summaries = kNone;
  size_t ratio = 1;
  Index token_sinks = kNone;  // A register, in place of `sinks`.
  // Both or neither: a register of short queries, and a weight with a row for each distance.
  Index relative = kNone;
  Index distances = kNone;
};
// Of each `run` numbers those from `first` on, `width` of them.
struct TakeStep {
  Index into;
  Index from;
  size_t run;
  size_t first;
  size_t width;
};
// The reverse: `into` has the runs, and keeps its other numbers.
struct PutStep : TakeStep {};
struct ConvolveStep {
  Index into;
  Index weight;
  size_t dilation = 1;
  bool is_linear = false;
  Index token_taps = kNone;  // A register of (heads, taps).
};
// `into` holds the values before.
struct DeltaStep {
  Index into;
  Index queries;
  Index keys;
  Index decays;
  Index strengths;
  Index weight;
  size_t width;
  bool is_grouped = false;
  float lower_bound = 0;  // If not 0, `decays` is as wide as `into`.
};
// `into` holds the input before.
struct ScanStep {
  Index into;
  Index queries;
  Index keys;
  Index steps;
  Index weight;
  Index skip;
  size_t width;
};
// `gate` may have one number for each run of `up`.
struct GateStep {
  Index into;
  Index gate;
  Index up;
  Activation activation;
  float limit = 0;  // Of silu; 0 is none.
};
// A register of routing has 2 * used numbers a token: the number of an expert, its weight, the
// number of the next.
struct RouteStep {
  Index into;
  Index logits;
  size_t used;
  Index scales;  // Or kNone.
};
// The same from scores, which replace the logits.
struct ChooseStep {
  Index into;
  Index logits;
  size_t used;
  Function scoring;
  Index bias;    // Or kNone.
  Index chosen;  // Or kNone; else it has the numbers of the experts.
  size_t groups;
  size_t groups_used;
  bool normalizes;
  float factor;
  Index scales = kNone;
};
struct ApplyStep {
  Index into;
  Function function;
};
// `into` gets a number for each run of the two.
struct DotStep {
  Index into;
  Index left;
  Index right;
};
// Runs of `width` numbers: `shares` is (runs of from, runs of into), or kNone for all 1.
struct MixStep {
  Index into;
  Index from;
  Index shares;
  size_t width;
};
// Shares are put on the stack. Models have up to 5 states.
inline constexpr size_t kDepthMax = 64;
// `from` has runs as wide as `into`.
struct DepthAttentionStep {
  Index into;
  Index from;
  Index weight;
  size_t row;
};
// In place on `streams` numbers a token, or on streams + streams + streams * streams.
struct ConnectStep {
  Index into;
  Index scales;
  Index bias;
  size_t streams;
  size_t iterations;
  float epsilon;
};
// A block's result goes to its first position, and 0 to all others. The weight has a row for each
// position of a block. Blocks overlap if `values` is twice as wide as `into`.
struct PoolStep {
  Index into;
  Index values;
  Index gate;
  Index weight;
};
// What an expert does between its matmuls: a gate with an Activation, situ, or relu2 without a gate.
enum class ExpertForm : uint32_t { kGated, kSitu, kRelu2 };
struct ExpertsStep {
  Index into;
  Index from;
  Index routing;
  size_t used;
  Index gate_up;
  Index down;
  Activation activation;
  Index statistics[2];
  // A row for each expert.
  Index gate_bias = kNone;
  Index up_bias = kNone;
  Index down_bias = kNone;
  // A factor for each expert.
  Index gate_scale = kNone;
  Index up_scale = kNone;
  // Set if the input of `down` has a Gram matrix; as that of a GramStep, before the experts are
  // added.
  Index hidden = kNone;
  float limit = 0;  // As that of a GateStep.
  ExpertForm form = ExpertForm::kGated;
  // The softcaps of situ.
  float gate_cap = 0;
  float up_cap = 0;

  // Matrices that `gate_up` has for each expert.
  size_t Parts() const { return form == ExpertForm::kRelu2 ? 1 : 2; }
};
struct AddStep {
  Index into;
  Index left;
  Index right;
};
struct LossStep {
  Index into;
  Index from;
  Index weight;
  Index targets;
  float softcap;
};
// A register times an output matrix, softcapped.
struct Logits {
  Index from;
  Index weight;
  float softcap;
};
struct CompareStep {
  Index into;
  Index targets;
  Logits file;
  Logits source;
  size_t first;  // The first position that is compared; 0 for the middle of the chunk.

  size_t FirstCompared(size_t positions) const {
    return first == 0 || first > positions / 2 ? positions / 2 : first;
  }
};

using Step = std::variant<NormStep, ScaleStep, MultiplyStep, BiasStep, MatmulStep, CollectStep,
                          RopeStep, UnpairStep, AttentionStep, GateStep, RouteStep, ExpertsStep,
                          TakeStep, ConvolveStep, DeltaStep, AddStep, LossStep, CompareStep,
                          GramStep, PutStep, ChooseStep, ApplyStep, DotStep, MixStep, ConnectStep,
                          PoolStep, HeadGramStep, LogScaleStep, ClipStep, ScanStep,
                          DepthAttentionStep>;

struct LayerSpec {
  std::vector<RegisterSpec> registers;
  // Numbers a token of all registers that are in the scratch.
  size_t scratch_width;
  // Activations that later layers read.
  std::vector<Index> leaves;
  std::vector<WeightSpec> weights;
  std::vector<StatisticSpec> statistics;
  std::vector<TableSpec> tables;
  std::vector<Step> steps;
  // Of its Gram matrices, and of its matmuls with weights that are not kept in F32.
  Precision precision = Precision::kFloat;
};

// An empty string, or what is wrong with the layer: whatever a caller passes, no step that passed
// here reaches memory that is not its own.
std::string CheckLayer(const LayerSpec& layer);

// The same for a micro-batch of this many chunks and positions.
std::string CheckUbatch(const LayerSpec& layer, size_t chunks, size_t positions);

// Size of a statistic's Gram matrices: for each matrix its tokens, and the lower triangle of each
// span.
size_t GramNumbers(const StatisticSpec& spec);

// Where the sums and the count of a matrix of a statistic are in the sums of its layer.
size_t SumsOffset(const LayerSpec& layer, Index statistic, size_t matrix, size_t column);
size_t CountOffset(const LayerSpec& layer, Index statistic, size_t matrix);

// The same of a Gram matrix, which starts with the number of its tokens.
float* FindGram(const LayerSpec& layer, Index statistic, uint8_t* sums, size_t matrix = 0);

// Only then must its sums be aligned, as binary32 numbers are.
inline bool HasGram(const LayerSpec& layer) {
  for (const StatisticSpec& spec : layer.statistics) {
    if (spec.gram > 0) return true;
  }
  return false;
}

// What a matmul with this weight computes in.
inline Precision PrecisionOf(const LayerSpec& layer, Index weight) {
  return layer.weights[weight].is_kept_f32 ? Precision::kFloat : layer.precision;
}

// Bytes of the sums, counts and Gram matrices of a layer.
size_t SumsBytes(const LayerSpec& layer);

// Whether a copy of the weight in binary32 is wanted: of what some step reads as a vector (a norm's,
// a factor's, a bias, the scales of experts), and of what a GGUF keeps in that type and the source does not.
bool IsWidened(const LayerSpec& layer, Index weight);

}  // namespace quantd

#endif
