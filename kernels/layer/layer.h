// Describes a layer as a list of operations over registers, mirroring
// daemon/core/models/forward.ts.
//
//   (forward-pass.h) ──▶ LayerSpec ──▶ CheckLayer ──▶ executor.h
//
// Registers, weights, statistics and tables are named by their index. operations.inc lists the
// operations, and DET-1.md defines what each computes.
#ifndef QUANTD_LAYER_LAYER_H_
#define QUANTD_LAYER_LAYER_H_

#include <stddef.h>
#include <stdint.h>

#include <array>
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

enum class Pairing : uint32_t { kHalves, kNeighbours, kNeighboursBack };
// What an expert does between its matmuls: a gate with an Activation, situ, or relu2 without a gate.
enum class ExpertForm : uint32_t { kGated, kSitu, kRelu2 };

// Neighbours of a RoPE are put on the stack. Models have 32.
inline constexpr size_t kNeighbourPairsMax = 256;
// Of a relative query. Models have 16.
inline constexpr size_t kRelativeWidthMax = 64;
// The shares of depth attention are put on the stack. Models have up to 5 states.
inline constexpr size_t kDepthMax = 64;

// A register times an output matrix, softcapped.
struct Logits {
  Index from;
  Index weight;
  float softcap;
};

// The types of fields in operations.inc.
namespace field {
using Register = Index;
using Weight = Index;  // That a matmul takes.
using Vector = Index;  // A weight that is read in binary32: see IsWidened.
using Number = Index;  // Of a statistic or a table.
using NumberPair = std::array<Index, 2>;
using Size = size_t;   // At most kWidthMax.
using Used = size_t;   // At most kUsedMax.
using Count = size_t;  // Of any size.
using Real = float;
using Truth = bool;
using Flag = bool;  // Never false in TypeScript.
using ExpertActivation = Activation;
using Scoring = Function;
using quantd::Activation, quantd::Function, quantd::Pairing;
}  // namespace field

#define STEP(Struct, kind, fields) struct Struct { fields };
#define STEP_LIKE(Struct, kind, Other) struct Struct : Other {};
#define FIELD(Type, name) field::Type name;
#define OPTION(Type, name, absent) field::Type name = absent;
#define ALIAS(Type, name, member)
#define MEMBERS(declarations) declarations
#include "layer/operations.inc"

// The first argument is there only so that a comma can precede each of the others.
template <typename, typename... Steps>
using VariantOf = std::variant<Steps...>;

#define STEP(Struct, kind, fields) , Struct
#define STEP_LIKE(Struct, kind, Other) , Struct
using Step = VariantOf<void
#include "layer/operations.inc"
                       >;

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
