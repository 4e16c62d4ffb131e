#include "gpu/weights.h"

#include "gpu/device/floats.h"
#include "gpu/device/tokens.h"

namespace quantd::gpu {
namespace {

// Numbers that are decoded at a time.
constexpr size_t kDecodedNumbersMax = 8 << 20;

size_t AllRows(const WeightSpec& spec) { return spec.rows * spec.matrices; }

}  // namespace

size_t Weights::RowBytes(Index weight) const {
  const Precision precision = PrecisionOf(layer_, weight);
  const size_t columns = layer_.weights[weight].columns;
  if (precision == Precision::kFloat) return columns * sizeof(float);
  return RoundedBytes(1, CountBlocks(columns), CountPlanes(precision));
}

// Equal parts, in whole tiles if there are several.
size_t Weights::PartRows(Index weight) const {
  const size_t rows = AllRows(layer_.weights[weight]);
  const size_t parts = CeilDivide(rows * RowBytes(weight), part_bytes_);
  return std::min(rows, CeilDivide(CeilDivide(rows, parts), kTile) * kTile);
}

size_t Weights::AllBytes() const {
  size_t bytes = 0;
  for (const Index weight : used_) bytes += AllRows(layer_.weights[weight]) * RowBytes(weight);
  return bytes;
}

size_t Weights::LargestPartBytes() const {
  size_t bytes = 0;
  for (const Index weight : used_) bytes = std::max(bytes, PartRows(weight) * RowBytes(weight));
  return bytes;
}

const float* Weights::PutVector(Index weight) {
  if (weight == kNone) return nullptr;
  const WeightSpec& spec = layer_.weights[weight];
  const float* const values = work_.IsDry() ? nullptr : source_->layer->loaded.weights[weight].Values();
  return work_.Put(values, AllRows(spec) * spec.columns);
}

Input Weights::Prepare(Index weight, const float* numbers, size_t stride, const uint32_t* order,
                       size_t tokens) {
  const WeightSpec& spec = layer_.weights[weight];
  Input input = {{}, numbers, order, stride};
  if (spec.input_block != 0) {
    float* const rounded = work_.Take<float>(tokens * spec.columns);
    work_.Launch(tokens * CeilDivide(spec.columns, spec.input_block), spec.input_block * kLightItem,
                 RoundInputs{numbers, order, rounded, Count(stride), Count(spec.columns),
                             Count(spec.input_block)});
    input = {{}, rounded, nullptr, spec.columns};
  }
  const Precision precision = PrecisionOf(layer_, weight);
  if (precision == Precision::kFloat) return input;
  input.rounded = TakeRounded(work_, tokens, CountBlocks(spec.columns), CountPlanes(precision));
  Round(work_, {input.numbers, input.order, input.rounded, Count(tokens), Count(spec.columns),
                Count(input.stride)});
  return input;
}

// The card decodes the formats of a GGUF. The host reads what is stored in another form.
void Weights::ReadRows(Index weight, size_t first, size_t rows, bool is_probed, float* into) {
  const size_t columns = layer_.weights[weight].columns;
  // No format takes more than binary32.
  uint8_t* const bytes = work_.Take<uint8_t>(rows * columns * sizeof(float));
  if (work_.IsDry()) {
    for (const uint32_t format : {kBF16, kQ4_0}) Decode(work_, format, bytes, 0, into);
    return;
  }
  const LoadedWeight& loaded = source_->layer->loaded.weights[weight];
  const auto& [kernels, forward, team] = source_->host;
  const auto upload = [&](uint32_t format, const void* from, size_t count) {
    work_.Upload(bytes, static_cast<const uint8_t*>(from), StoredBytes(format, count));
    Decode(work_, format, bytes, count, into);
    into += count;
  };
  loaded.VisitStored(first, rows, [&](const StoredRows& stored, size_t row, size_t count) {
    const RowCoding& coding = stored.coding;
    if (!coding.is_eight_bit && coding.form.IsPlain()) {
      return upload(coding.format, stored.bytes + row * coding.RowBytes(), count * columns);
    }
    const bool narrows = loaded.type == WeightType::kBF16 && !is_probed;
    widened_.resize(std::max(widened_.size(), count * columns));
    narrowed_.resize(widened_.size());
    const std::atomic<bool> never{false};
    team.ForEach(CeilDivide(count, kHostRows), never, [&](size_t index, size_t) {
      const size_t done = index * kHostRows;
      const size_t some = std::min(kHostRows, count - done);
      WidenRows(kernels, forward, stored, row + done, some, &widened_[done * columns]);
      if (narrows) forward.narrow(&widened_[done * columns], some * columns, &narrowed_[done * columns]);
    });
    if (narrows) return upload(kBF16, narrowed_.data(), count * columns);
    upload(kF32, widened_.data(), count * columns);
  });
}

void Weights::FillPart(Index weight, size_t first, size_t rows, bool is_probed, uint8_t* part) {
  const WeightSpec& spec = layer_.weights[weight];
  const Precision precision = PrecisionOf(layer_, weight);
  const bool is_bfloat16 = spec.type == WeightType::kBF16 && precision != Precision::kFloat &&
                           !IsWidened(layer_, weight);
  const bool has_blocks = spec.blocks != kNone || spec.joined != kNone;
  const size_t probe_block = kFormats[kQ4_0].block_elements;
  const size_t at_a_time = CeilDivide(std::min(kDecodedNumbersMax, part_bytes_ / 8), spec.columns);
  for (size_t done = 0; done < rows; done += at_a_time) {
    const Work::Scope scope(work_);
    const size_t some = std::min(at_a_time, rows - done);
    const size_t count = some * spec.columns;
    float* const numbers = precision == Precision::kFloat
                               ? reinterpret_cast<float*>(part) + done * spec.columns
                               : work_.Take<float>(count);
    ReadRows(weight, first + done, some, is_probed, numbers);
    if (is_probed && spec.columns % probe_block == 0) {
      work_.Launch(count / probe_block, probe_block * kLightItem,
                   RoundForProbe{numbers, Count(spec.probe_gain)});
    }
    if (is_bfloat16 && (is_probed || has_blocks)) work_.Launch(count, kLightItem, NarrowNumbers{numbers});
    if (precision == Precision::kFloat) continue;
    const Rounded rounded = PlaceRounded(part, rows, CountBlocks(spec.columns), CountPlanes(precision));
    Round(work_, {numbers, nullptr, rounded.From(done), Count(some), Count(spec.columns),
                  Count(spec.columns)});
  }
}

uint8_t* Weights::ProvidePart(Index weight, size_t first, size_t rows) {
  if (work_.IsDry()) {
    uint8_t* const nowhere = work_.Take<uint8_t>(0);
    FillPart(weight, first, rows, false, nowhere);
    return nowhere;
  }
  const bool is_probed = std::ranges::find(source_->probed, weight) != source_->probed.end();
  PartKey key = {source_->layer, &layer_.weights[weight], first};
  if (is_probed) key.owner = probe_;
  if (uint8_t* const part = source_->memory.FindPart(key)) return part;
  uint8_t* const part = source_->memory.AddPart(key, rows * RowBytes(weight));
  if (part != nullptr) FillPart(weight, first, rows, is_probed, part);
  return part;
}

// The rows of the segments count from the start of the part.
void Weights::MultiplyPart(Index weight, const Input& input, std::span<const Segment> segments,
                           uint8_t* part, size_t part_rows) {
  const size_t columns = layer_.weights[weight].columns;
  if (PrecisionOf(layer_, weight) == Precision::kFloat) {
    for (const Segment& of : segments) {
      const bool is_ordered = input.order != nullptr;
      work_.Launch(size_t{CountFloatTiles(of.tokens)} * CountFloatTiles(of.rows),
                   2 * kFloatTile * kFloatTile * columns,
                   FloatProduct{input.numbers + (is_ordered ? 0 : of.first_token * input.stride),
                                is_ordered ? input.order + of.first_token : nullptr,
                                reinterpret_cast<float*>(part) + of.first_row * columns, of.into,
                                Count(of.tokens), Count(of.rows), Count(columns), Count(input.stride),
                                Count(of.stride)});
    }
    return;
  }
  const uint32_t planes = input.rounded.planes;
  const uint32_t blocks = CountBlocks(columns);
  const Rounded rows = PlaceRounded(part, part_rows, blocks, planes);
  std::vector<Product> products;
  uint32_t items = 0;
  for (const Segment& of : segments) {
    products.push_back({input.rounded.From(of.first_token), rows.From(of.first_row), of.into, nullptr,
                        Count(of.tokens), Count(of.rows), blocks, Count(of.stride), items});
    items += CountTiles(of.tokens) * CountTiles(of.rows);
  }
  const Work::Scope scope(work_);
  work_.Launch(kMatmuls[planes - 1], items, kTileBlock * blocks * planes * planes,
               Products{work_.Put(products), Count(products.size())});
}

void Weights::Multiply(Index weight, const Input& input, std::span<const Segment> segments) {
  if (std::ranges::find(used_, weight) == used_.end()) used_.push_back(weight);
  const size_t all_rows = AllRows(layer_.weights[weight]);
  const size_t part_rows = PartRows(weight);
  for (size_t first = 0; first < all_rows; first += part_rows) {
    const size_t end = std::min(all_rows, first + part_rows);
    std::vector<Segment> within;
    for (const Segment& of : segments) {
      const size_t top = std::max(first, of.first_row);
      const size_t bottom = std::min(end, of.first_row + of.rows);
      if (top >= bottom) continue;
      within.push_back({of.first_token, of.tokens, top - first, bottom - top,
                        of.into + (top - of.first_row), of.stride});
    }
    if (within.empty()) continue;
    uint8_t* const part = ProvidePart(weight, first, end - first);
    if (part == nullptr) return;
    MultiplyPart(weight, input, within, part, end - first);
  }
}

}  // namespace quantd::gpu
