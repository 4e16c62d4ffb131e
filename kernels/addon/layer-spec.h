// Parses and validates JavaScript's description of a layer into a LayerSpec.
//
//   {registers, scratchWidth, leaves, weights, statistics, tables, operations} ──▶ ReadLayer ──▶ LayerSpec
//
// The form is that of daemon/adapters/native/forward.ts: names are indexes already. Part of
// addon.cpp, split out for length. Read next: forward-pass.h.
#ifndef QUANTD_ADDON_LAYER_SPEC_H_
#define QUANTD_ADDON_LAYER_SPEC_H_

#include <math.h>

#include <algorithm>

#include "addon/promises.h"
#include "layer/layer.h"
#include "math/refine/refining.h"

namespace quantd {
namespace {

// Of any list of a layer: the longest, its operations, has tens of entries.
constexpr uint32_t kEntriesMax = 1 << 16;

// The fields of one object; `fits` becomes false at the first invalid one.
class Fields {
 public:
  explicit Fields(const Napi::Value& value) : fits(value.IsObject()) {
    if (fits) object_ = value.As<Napi::Object>();
  }

  Napi::Value Get(const char* name) const {
    return fits ? object_.Get(name) : Napi::Value();
  }
  bool Has(const char* name) const { return fits && !Get(name).IsUndefined(); }
  size_t Integer(const char* name, double high = kIntegerMax) {
    size_t whole = 0;
    fits = fits && ReadInteger(object_.Get(name), 0, high, whole);
    return whole;
  }
  Index At(const char* name) { return static_cast<Index>(Integer(name, kNone - 1.0)); }
  bool Truth(const char* name) {
    const Napi::Value value = Get(name);
    fits = fits && value.IsBoolean();
    return fits && value.As<Napi::Boolean>();
  }
  // Rounded to binary32.
  float Real(const char* name) {
    const Napi::Value value = Get(name);
    fits = fits && value.IsNumber();
    const float number = fits ? value.As<Napi::Number>().FloatValue() : 0.0f;
    fits = fits && isfinite(number);
    return number;
  }
  std::string Text(const char* name) {
    const Napi::Value value = Get(name);
    fits = fits && value.IsString();
    return fits ? value.As<Napi::String>().Utf8Value() : std::string();
  }
  bool Flag(const char* name) { return Has(name) && Truth(name); }
  // `texts` are in the order of the enumeration; "" stands for a field that is left out.
  template <typename Enumeration>
  Enumeration OneOf(const char* name, std::initializer_list<const char*> texts) {
    const std::string text = Has(name) ? Text(name) : "";
    const auto found = std::find(texts.begin(), texts.end(), text);
    fits = fits && found != texts.end();
    return static_cast<Enumeration>(fits ? found - texts.begin() : 0);
  }
  size_t CountOrOne(const char* name) { return Has(name) ? Integer(name, kWidthMax) : 1; }
  size_t CountOrZero(const char* name) { return Has(name) ? Integer(name, kWidthMax) : 0; }
  Precision IntegerPrecision(const char* name) {
    return OneOf<Precision>(name, {"", "I8", "I16"});
  }

  bool fits;

 private:
  Napi::Object object_;
};

// read(entry) for each entry of a list; false if it is not a list or an entry does not fit.
template <typename Read>
bool ReadList(const Napi::Value& value, const Read& read) {
  if (!value.IsArray()) return false;
  const auto list = value.As<Napi::Array>();
  const uint32_t count = list.Length();
  if (count > kEntriesMax) return false;
  for (uint32_t i = 0; i < count; ++i) {
    if (!read(list.Get(i))) return false;
  }
  return true;
}

// Appends what `read` makes of each entry.
template <typename Item>
bool ReadItems(const Napi::Value& value, bool (*read)(const Napi::Value&, Item&),
               std::vector<Item>& items) {
  return ReadList(value, [&](const Napi::Value& entry) {
    Item item = {};
    if (!read(entry, item)) return false;
    items.push_back(std::move(item));
    return true;
  });
}

// The format that a source has, by name.
bool ReadElement(const Napi::Value& value, uint32_t& format) {
  if (!value.IsString()) return false;
  const std::string name = value.As<Napi::String>();
  for (format = 0; format < kFormatCount; ++format) {
    if (name == kFormats[format].name) return true;
  }
  return false;
}

// Undefined is the plain form.
bool ReadForm(const Napi::Value& value, StoredForm& form) {
  if (value.IsUndefined()) return true;
  Fields fields(value);
  form.alternating = fields.OneOf<Alternating>("alternating", {"", "rows", "columns", "halves"});
  form.is_odd = fields.Flag("isOdd");
  form.has_odd_half = fields.Flag("hasOddHalf");
  form.is_reversed = fields.Flag("isReversed");
  form.microscaled = fields.OneOf<Microscaled>("microscaled", {"", "NVFP4", "MXFP8"});
  form.has_multiplier = fields.Flag("hasMultiplier");
  form.has_divisor = fields.Flag("hasDivisor");
  form.is_transposed = fields.Flag("isTransposed");
  form.has_halves_apart = fields.Flag("hasHalvesApart");
  form.has_scales_apart = fields.Flag("hasScalesApart");
  form.integers = fields.OneOf<Integers>("integers", {"", "I4", "I32", "I64"});
  form.change = fields.OneOf<Change>("change", {"", "plus-one", "negative-exp", "softplus"});
  if (fields.Has("groups")) {
    form.groups = fields.Integer("groups", kWidthMax);
    form.run = fields.Integer("run", kWidthMax);
  }
  return fields.fits;
}

bool ReadPiece(const Napi::Value& value, PieceSpec& piece) {
  Fields fields(value);
  piece = {fields.Text("path"), fields.Integer("offset"), fields.Integer("rows", kRowsMax)};
  return fields.fits && piece.path.find('\0') == std::string::npos;
}

bool ReadWeightType(const std::string& name, WeightType& type) {
  if (name == "F32") type = WeightType::kF32;
  if (name == "F16") type = WeightType::kF16;
  if (name == "BF16") type = WeightType::kBF16;
  return name == "F32" || name == "F16" || name == "BF16";
}

bool ReadFactors(const Napi::Value& value, FactorsSpec& factors) {
  Fields fields(value);
  factors = {fields.Text("path"), fields.Integer("offset"), fields.Integer("first", kRowsMax),
             fields.Integer("rows", kRowsMax)};
  return fields.fits && factors.path.find('\0') == std::string::npos;
}

FactorType ReadFactorType(Fields& scaling) {
  return scaling.OneOf<FactorType>("type", {"F32", "F16", "BF16", "F8_E8M0"});
}

bool ReadScaling(const Napi::Value& value, WeightSpec& spec) {
  Fields fields(value);
  spec.factor_type = ReadFactorType(fields);
  if (fields.Has("stride")) {
    spec.stride = fields.Integer("stride", kWidthMax);
    spec.start = fields.Integer("start", kWidthMax);
  }
  spec.block_rows = fields.Integer("rows", kRowsMax);
  spec.block_columns = fields.Integer("columns", kWidthMax);
  return fields.fits && spec.block_rows > 0;
}

bool ReadWeight(const Napi::Value& value, WeightSpec& spec) {
  Fields fields(value);
  if (!ReadWeightType(fields.Text("type"), spec.type)) return false;
  spec.is_kept_f32 = fields.Truth("isKeptF32");
  spec.columns = fields.Integer("columns", kWidthMax);
  spec.rows = fields.Integer("rows", kRowsMax);
  spec.matrices = fields.Integer("matrices", kWidthMax);
  if (fields.Has("inputBlock")) spec.input_block = fields.Integer("inputBlock", kWidthMax);
  spec.probe_gain = fields.CountOrOne("probeGain");
  if (fields.Has("scaling") && !ReadScaling(fields.Get("scaling"), spec)) return false;
  if (fields.Has("blocks") && !ReadElement(fields.Get("blocks"), spec.blocks)) return false;
  if (fields.Has("form") && !ReadForm(fields.Get("form"), spec.form)) return false;
  if (fields.Has("joined") && !ReadElement(fields.Get("joined"), spec.joined)) return false;
  return fields.fits && ReadItems(fields.Get("pieces"), ReadPiece, spec.pieces) &&
         (!fields.Has("factors") || ReadItems(fields.Get("factors"), ReadFactors, spec.factors));
}

bool ReadAngles(const Napi::Value& value, std::vector<float>& angles) {
  std::span<const float> numbers;
  if (!ReadArray(value, numbers)) return false;
  angles.assign(numbers.begin(), numbers.end());
  return true;
}

bool ReadTable(const Napi::Value& value, TableSpec& table) {
  Fields fields(value);
  table.pairs = fields.Integer("pairs", kWidthMax);
  if (!fields.fits || table.pairs == 0) return false;
  if (!ReadAngles(fields.Get("cosine"), table.cosine)) return false;
  if (!ReadAngles(fields.Get("sine"), table.sine)) return false;
  table.positions = table.cosine.size() / table.pairs;
  return true;
}

bool ReadIndex(const Napi::Value& value, Index& index) {
  size_t whole = 0;
  if (!ReadInteger(value, 0, kNone - 1.0, whole)) return false;
  index = static_cast<Index>(whole);
  return true;
}

// A reader for each type of a field in operations.inc.
struct StepFields : Fields {
  using Fields::Fields;
  Index ReadRegister(const char* name) { return At(name); }
  Index ReadWeight(const char* name) { return At(name); }
  Index ReadVector(const char* name) { return At(name); }
  Index ReadNumber(const char* name) { return At(name); }
  size_t ReadSize(const char* name) { return Integer(name, kWidthMax); }
  size_t ReadUsed(const char* name) { return Integer(name, kUsedMax); }
  size_t ReadCount(const char* name) { return Integer(name); }
  float ReadReal(const char* name) { return Real(name); }
  bool ReadTruth(const char* name) { return Truth(name); }
  bool ReadFlag(const char* name) { return Truth(name); }
  Function ReadScoring(const char* name) { return ReadFunction(name); }
  Function ReadFunction(const char* name) {
    return OneOf<Function>(name, {"sigmoid", "sqrtsoftplus", "signed root", "silu", "relu2"});
  }
  Pairing ReadPairing(const char* name) {
    return OneOf<Pairing>(name, {"", "neighbours", "neighbours back"});
  }
  Activation ReadActivation(const char* name) {
    return OneOf<Activation>(name, {"gelu", "silu", "sigmoid", "clamped", "identity", "tanh"});
  }
  Activation ReadExpertActivation(const char* name) {
    const std::string text = Text(name);
    if (text == "situ") form = ExpertForm::kSitu;
    if (text == "relu2") form = ExpertForm::kRelu2;
    return form == ExpertForm::kGated ? ReadActivation(name) : Activation{};
  }
  field::NumberPair ReadNumberPair(const char* name) {
    std::vector<Index> pair;
    fits = fits && ReadItems(Get(name), ReadIndex, pair) && pair.size() == 2;
    return fits ? field::NumberPair{pair[0], pair[1]} : field::NumberPair{};
  }

  ExpertForm form = ExpertForm::kGated;
};

std::string CamelCase(std::string name) {
  for (size_t at; (at = name.find('_')) != std::string::npos;) {
    name.replace(at, 2, 1, static_cast<char>(name[at + 1] - 'a' + 'A'));
  }
  return name;
}

#define STEP(Struct, kind, fields) void ReadFields(StepFields& from, Struct& step) { fields }
#define STEP_LIKE(Struct, kind, Other)
#define ALIAS(Type, name, member) step.member = from.Read##Type(CamelCase(#name).c_str());
#define FIELD(Type, name) ALIAS(Type, name, name)
#define OPTION(Type, name, absent) if (from.Has(CamelCase(#name).c_str())) { FIELD(Type, name) }
#define MEMBERS(declarations)
#include "layer/operations.inc"

bool ReadStep(const Napi::Value& value, Step& step) {
  StepFields from(value);
  const std::string given = from.Text("kind");
  const auto read = [&]<typename Struct>(Struct made) {
    ReadFields(from, made);
    if constexpr (std::is_same_v<Struct, ExpertsStep>) made.form = from.form;
    step = made;
    return from.fits;
  };
#define STEP(Struct, kind, fields) if (given == kind) return read(Struct{});
#define STEP_LIKE STEP
#include "layer/operations.inc"
  return false;
}

bool ReadRegister(const Napi::Value& value, RegisterSpec& spec) {
  Fields fields(value);
  spec.width = fields.Integer("width", kWidthMax);
  spec.is_state = !fields.Has("at");
  spec.at = spec.is_state ? 0 : fields.Integer("at");
  return fields.fits;
}

bool ReadStatistic(const Napi::Value& value, StatisticSpec& spec) {
  Fields fields(value);
  spec = {fields.Integer("matrices", kWidthMax), fields.Integer("columns", kWidthMax)};
  if (fields.Has("moments")) spec.gram = fields.Integer("moments", kWidthMax);
  spec.head_width = fields.CountOrZero("headWidth");
  spec.span = fields.CountOrZero("span");
  if (spec.span != 0 && !IsGramSpan(spec.span)) return false;
  spec.is_signed = fields.Has("signed") && fields.Integer("signed", 1) == 1;
  return fields.fits;
}

// An empty string, or an error message.
std::string ReadLayer(const Napi::Value& value, LayerSpec& layer) {
  Fields fields(value);
  if (!fields.fits) return "layer is no object";
  layer.scratch_width = fields.Integer("scratchWidth");
  if (!fields.fits) return "scratchWidth is no whole number";
  layer.precision = fields.IntegerPrecision("precision");
  if (!fields.fits) return "precision is unknown";
  if (!ReadItems(fields.Get("registers"), ReadRegister, layer.registers)) {
    return "registers do not fit";
  }
  if (!ReadItems(fields.Get("leaves"), ReadIndex, layer.leaves)) return "leaves do not fit";
  if (!ReadItems(fields.Get("weights"), ReadWeight, layer.weights)) return "weights do not fit";
  if (!ReadItems(fields.Get("statistics"), ReadStatistic, layer.statistics)) {
    return "statistics do not fit";
  }
  if (!ReadItems(fields.Get("tables"), ReadTable, layer.tables)) return "tables do not fit";
  if (!ReadItems(fields.Get("operations"), ReadStep, layer.steps)) return "operations do not fit";
  return CheckLayer(layer);
}

}  // namespace
}  // namespace quantd

#endif
