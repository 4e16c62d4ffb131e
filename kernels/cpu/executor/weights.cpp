#include "cpu/executor/weights.h"

#include <string.h>

#include <algorithm>
#include <map>
#include <mutex>

#include "math/quantize/level-tables.h"

namespace quantd {
namespace {

// Bytes of whole rows that one work item reads: long enough to be worth scheduling, short enough
// that a stop is seen soon.
constexpr size_t kWorkItemBytes = 1 << 20;
// The disk stays this many work items ahead. A whole layer might not fit in memory.
constexpr size_t kAheadWorkItems = 32;

// Numbers that are decoded and then narrowed at a time: they stay in the L1 cache.
constexpr size_t kWideNumbers = 4096;
// Of a block of INT4 or MXFP4.
constexpr size_t kNibbleBlock = 32;

void WidenEightBitRow(const ForwardKernels& forward, const StoredRows& stored, size_t row,
                      float* into) {
  const FactorGrid& grid = *stored.grid;
  const size_t columns = stored.coding.columns;
  const float* factor = grid.factors.data() + (stored.grid_row + row) / grid.rows * grid.across;
  for (size_t at = 0; at < columns; at += grid.columns) {
    forward.widen_eight_bits(stored.bytes + row * columns + at, std::min(grid.columns, columns - at),
                             *factor++, into + at);
  }
}

void WidenFourBitRows(const ForwardKernels& forward, const StoredRows& stored, size_t first,
                      size_t count, float* into) {
  const RowCoding& coding = stored.coding;
  const bool is_int4 = coding.form.integers == Integers::kI4;
  const uint8_t* const from = stored.scales + first * coding.ScaleBytes();
  thread_local std::vector<float> scales;
  scales.resize(count * coding.columns / kNibbleBlock);
  for (size_t i = 0; float& scale : scales) {
    scale = is_int4 ? FloatOf(uint32_t{LoadU16(from + 2 * i)} << 16) : FloatFromE8M0Half(from[i]);
    ++i;
  }
  forward.widen_four_bits(is_int4 ? Nibbles::kInt4 : Nibbles::kE2M1,
                          stored.bytes + first * coding.RowBytes(), scales.data(), scales.size(),
                          into);
}

// To Q4_0 and back, DET-1.md §11. Rows that are not whole blocks are unchanged.
void Round(const Kernels& kernels, const ForwardKernels& forward, size_t gain, size_t rows,
           size_t columns, float* values) {
  const auto& format = kFormats[kQ4_0];
  if (columns % format.block_elements != 0) return;
  thread_local std::vector<uint8_t> blocks;
  blocks.resize(rows * columns / format.block_elements * format.block_bytes);
  kernels.make[kQ4_0].plain(values, rows, columns, nullptr, blocks.data());
  if (gain == 1) return kernels.dequantize[kQ4_0](blocks.data(), rows * columns, values);
  thread_local std::vector<float> rounded;
  rounded.resize(rows * columns);
  kernels.dequantize[kQ4_0](blocks.data(), rounded.size(), rounded.data());
  forward.scale(1 - static_cast<float>(gain), rounded.size(), values);
  forward.add_weighted(rounded.data(), static_cast<float>(gain), rounded.size(), values);
}

// How many factors the rows have.
size_t CountFactors(const WeightSpec& spec, const FactorsSpec& factors) {
  const size_t rows = spec.stride != 0 ? spec.matrices * spec.stride : factors.rows;
  return CeilDivide(rows, spec.block_rows) *
         CeilDivide(spec.StoredColumnCount(), spec.block_columns);
}

size_t FactorBytes(const WeightSpec& spec, const FactorsSpec& factors) {
  if (factors.rows == 0) return sizeof(float);
  if (!spec.IsEightBit()) return factors.rows * spec.Coding().ScaleBytes();
  return CountFactors(spec, factors) * FactorBytes(spec.factor_type);
}

// A part of a piece.
struct WorkItem {
  size_t weight;
  size_t first;  // Row of the weight.
  size_t rows;
  StoredRows piece;
  size_t row;  // Of the piece.
  const MappedFile* file;
  uint64_t offset;  // Of the piece in the file.

  // Unless it is encoded.
  const uint8_t* Bytes() const { return piece.bytes + row * piece.coding.RowBytes(); }
};

struct Range {
  uint64_t begin = UINT64_MAX;
  uint64_t end = 0;
};

// One mapping for each path, over all that some piece wants of it.
class Files {
 public:
  explicit Files(LoadedWeights& owner) : owned_(owner.files), memory_(owner.memory) {}

  FileError Map(const std::vector<WeightSpec>& weights, size_t& weight, size_t& piece) {
    std::map<std::string, Range> ranges;
    const auto want = [&](const std::string& path, uint64_t offset, uint64_t bytes) {
      Range& range = ranges[path];
      if (offset < range.begin) range.begin = offset;
      if (offset + bytes > range.end) range.end = offset + bytes;
    };
    for (const WeightSpec& spec : weights) {
      size_t row = 0;
      for (const PieceSpec& wanted : spec.pieces) {
        want(wanted.path, wanted.offset, wanted.rows * spec.Coding(row).RowBytes());
        row += wanted.rows;
      }
      for (const FactorsSpec& wanted : spec.factors) {
        want(wanted.path, wanted.offset, FactorBytes(spec, wanted));
      }
    }
    for (weight = 0; weight < weights.size(); ++weight) {
      const std::vector<PieceSpec>& pieces = weights[weight].pieces;
      for (piece = 0; piece < pieces.size(); ++piece) {
        const FileError error = MapOne(pieces[piece].path, ranges[pieces[piece].path]);
        if (error.error != 0) return error;
      }
      for (const FactorsSpec& factors : weights[weight].factors) {
        piece = 0;
        const FileError error = MapOne(factors.path, ranges[factors.path]);
        if (error.error != 0) return error;
      }
    }
    return {};
  }

  const MappedFile& Of(const std::string& path) const { return *by_path_.at(path); }

 private:
  FileError MapOne(const std::string& path, const Range& range) {
    if (by_path_.count(path) != 0) return {};
    owned_.push_back(std::make_unique<MappedFile>());
    by_path_[path] = owned_.back().get();
    if (path.empty() && !memory_.empty()) return owned_.back()->Borrow(memory_, range.end);
    return owned_.back()->Open(path.c_str(), range.begin, range.end);
  }

  std::vector<std::unique_ptr<MappedFile>>& owned_;
  const std::vector<uint8_t>& memory_;
  std::map<std::string, MappedFile*> by_path_;
};

// One for each of the weight's factors; none unless it is FP8.
std::vector<FactorGrid> ReadGrids(const Kernels& kernels, const Files& files,
                                  const WeightSpec& weight) {
  std::vector<FactorGrid> grids;
  if (!weight.IsEightBit()) return grids;
  const size_t across = CeilDivide(weight.StoredColumnCount(), weight.block_columns);
  for (const FactorsSpec& spec : weight.factors) {
    FactorGrid& grid = grids.emplace_back(FactorGrid{weight.block_rows, weight.block_columns, across, {}});
    grid.factors.resize(CountFactors(weight, spec));
    ReadGrid(kernels, weight.factor_type, files.Of(spec.path).At(spec.offset), grid);
  }
  return grids;
}

// The piece that starts at this row of the weight.
StoredRows StoredOf(const Files& files, const WeightSpec& spec, const std::vector<FactorGrid>& grids,
                    const PieceSpec& piece, size_t row) {
  const uint8_t* const bytes = files.Of(piece.path).At(piece.offset);
  StoredRows stored = {spec.Coding(row), piece.rows, bytes, nullptr, nullptr, 0};
  if (spec.factors.empty()) return stored;
  const auto is_before = [](size_t at, const FactorsSpec& other) { return at < other.first; };
  const auto own = std::upper_bound(spec.factors.begin(), spec.factors.end(), row, is_before) - 1;
  if (spec.IsEightBit()) {
    stored.grid = grids.data() + (own - spec.factors.begin());
    stored.grid_row = spec.stride == 0
                          ? row - own->first
                          : spec.start + row / spec.rows * spec.stride + row % spec.rows;
  } else {
    const size_t before = (row - own->first) * stored.coding.ScaleBytes();
    stored.scales = files.Of(own->path).At(own->offset + before);
    const auto bytes_of = [&](auto at) { return files.Of(at->path).At(at->offset); };
    if (const size_t count = spec.form.TensorScaleCount(); count > 0) {
      stored.tensor_scale = ReadTensorScale(spec.form, bytes_of(own + 1), bytes_of(own + count));
    }
  }
  return stored;
}

}  // namespace

void WidenRows(const Kernels& kernels, const ForwardKernels& forward, const StoredRows& stored,
               size_t first, size_t count, float* into) {
  const RowCoding& coding = stored.coding;
  if (coding.is_eight_bit && coding.form.IsPlain()) {
    for (size_t row = 0; row < count; ++row) {
      WidenEightBitRow(forward, stored, first + row, into + row * coding.columns);
    }
  } else if (coding.form.has_scales_apart && coding.form.alternating == Alternating::kNothing &&
             coding.form.microscaled == Microscaled::kNone) {
    WidenFourBitRows(forward, stored, first, count, into);
  } else {
    ReadRows(kernels, stored, first, count, into);
  }
}

LoadedWeight::LoadedWeight(const LayerSpec& layer, Index index) {
  const WeightSpec& spec = layer.weights[index];
  precision = PrecisionOf(layer, index);
  const bool is_f32 = IsWidened(layer, index) || precision == Precision::kFloat ||
                      (spec.IsCoded() && spec.type != WeightType::kBF16);
  type = is_f32 ? WeightType::kF32 : spec.type;
  columns = spec.columns;
  row_bytes = columns * kFormats[FormatOf(type)].block_bytes;
  input_block = spec.input_block;
  probe_gain_ = spec.probe_gain;
}

size_t LoadedWeight::FindRun(const std::vector<Run>& runs, size_t row) {
  size_t low = 0;
  size_t high = runs.size();
  while (high - low > 1) {
    const size_t middle = low + (high - low) / 2;
    (runs[middle].first <= row ? low : high) = middle;
  }
  return low;
}

const uint8_t* LoadedWeight::Decode(const StoredRows& stored, size_t first, size_t count) const {
  thread_local std::vector<float> wide;
  thread_local std::vector<uint16_t> narrow;
  const bool narrows = type != WeightType::kF32;
  // A transposed matrix is read along its cache lines.
  const bool in_parts = narrows && !stored.coding.form.is_transposed;
  const size_t part = in_parts ? CeilDivide(kWideNumbers, columns) : count;
  if (wide.size() < part * columns) wide.resize(part * columns);
  if (narrows && narrow.size() < count * columns) narrow.resize(count * columns);
  for (size_t done = 0; done < count; done += part) {
    const size_t rows = std::min(part, count - done);
    WidenRows(*kernels_, *forward_, stored, first + done, rows, wide.data());
    if (is_rounded) Round(*kernels_, *forward_, probe_gain_, rows, columns, wide.data());
    if (narrows) forward_->narrow(wide.data(), rows * columns, narrow.data() + done * columns);
  }
  if (narrows) return reinterpret_cast<const uint8_t*>(narrow.data());
  return reinterpret_cast<const uint8_t*>(wide.data());
}

class WeightLoader {
 public:
  WeightLoader(const LayerSpec& layer, const Kernels& kernels, const ForwardKernels& forward,
               LoadedWeights& into)
      : layer_(layer), kernels_(kernels), forward_(forward), into_(into), files_(into) {}

  LoadReply Load(Team& team, const std::atomic<bool>& stop) {
    reply_.file = files_.Map(layer_.weights, reply_.weight, reply_.piece);
    if (reply_.file.error != 0) return reply_;
    into_.weights = DescribeWeights(layer_);
    for (size_t i = 0; i < layer_.weights.size(); ++i) PlanWeight(i);
    for (size_t i = 0; i < kAheadWorkItems; ++i) AnnounceWorkItem(i);
    team.ForEach(work_items_.size(), stop,
                 [&](size_t work_item, size_t) { TakeWorkItem(work_item); });
    reply_.stopped = stop.load();
    if (!reply_.stopped && !reply_.not_finite) {
      for (size_t i = 0; i < work_items_.size(); ++i) AddRun(i);
    }
    return reply_;
  }

 private:
  // Finds the first bfloat16 that is 2^96 or more, or not finite; `count` when there is none. A flipped
  // bit of an exponent gives such a weight, which would spoil every chunk without telling where.
  size_t FindTooLarge(const uint8_t* bytes, size_t count) const {
    constexpr uint16_t kExponent = (127 + 96) << 7;
    if (forward_.largest_half(bytes, count) < kExponent) return count;
    size_t at = 0;
    while (at < count && (LoadU16(bytes + 2 * at) & 0x7FFF) < kExponent) ++at;
    return at;
  }

  void PlanWeight(size_t index) {
    const WeightSpec& spec = layer_.weights[index];
    LoadedWeight& loaded = into_.weights[index];
    const bool widens = IsWidened(layer_, static_cast<Index>(index));
    loaded.kernels_ = &kernels_;
    loaded.forward_ = &forward_;
    if (widens) loaded.values_.resize(spec.rows * spec.matrices * spec.columns);
    loaded.grids_ = ReadGrids(kernels_, files_, spec);
    const size_t rows_per_work_item = std::max<size_t>(1, kWorkItemBytes / loaded.row_bytes);
    size_t row = 0;
    for (const PieceSpec& piece : spec.pieces) {
      const StoredRows stored = StoredOf(files_, spec, loaded.grids_, piece, row);
      for (size_t done = 0; done < piece.rows; done += rows_per_work_item) {
        work_items_.push_back({index, row + done, std::min(rows_per_work_item, piece.rows - done),
                               stored, done, &files_.Of(piece.path), piece.offset});
      }
      loaded.pieces_.push_back({row, nullptr});
      loaded.stored_.push_back(stored);
      row += piece.rows;
    }
  }

  bool IsDecoded(const WorkItem& work_item) const {
    const WeightSpec& spec = layer_.weights[work_item.weight];
    const LoadedWeight& loaded = into_.weights[work_item.weight];
    return (spec.IsCoded() || spec.type != loaded.type) && loaded.values_.empty();
  }

  // The rows of a work item as they will be multiplied; a weight that is widened keeps them.
  const uint8_t* ReadWorkItem(const WorkItem& work_item) {
    LoadedWeight& loaded = into_.weights[work_item.weight];
    if (IsDecoded(work_item)) return loaded.Decode(work_item.piece, work_item.row, work_item.rows);
    if (loaded.values_.empty()) return work_item.Bytes();
    float* const into = loaded.values_.data() + work_item.first * loaded.columns;
    ReadRows(kernels_, work_item.piece, work_item.row, work_item.rows, into);
    return reinterpret_cast<const uint8_t*>(into);
  }

  void AnnounceWorkItem(size_t index) const {
    if (index >= work_items_.size()) return;
    const WorkItem& work_item = work_items_[index];
    const size_t row_bytes = work_item.piece.coding.RowBytes();
    work_item.file->Announce(work_item.offset + work_item.row * row_bytes,
                             work_item.rows * row_bytes);
  }

  void TakeWorkItem(size_t index) {
    AnnounceWorkItem(index + kAheadWorkItems);
    const WorkItem& work_item = work_items_[index];
    const LoadedWeight& loaded = into_.weights[work_item.weight];
    const size_t count = work_item.rows * loaded.columns;
    const uint8_t* const bytes = ReadWorkItem(work_item);
    const size_t bad = loaded.type == WeightType::kBF16
                           ? FindTooLarge(bytes, count)
                           : kernels_.find_non_finite[FormatOf(loaded.type)](bytes, count);
    if (bad < count) ReportBad(work_item.weight, work_item.first * loaded.columns + bad);
  }

  void ReportBad(size_t weight, size_t element) {
    const std::lock_guard<std::mutex> lock(mutex_);
    const bool is_first = weight < reply_.weight ||
                          (weight == reply_.weight && element < reply_.element);
    if (reply_.not_finite && !is_first) return;
    reply_.not_finite = true;
    reply_.weight = weight;
    reply_.element = element;
  }

  void AddRun(size_t index) {
    const WorkItem& work_item = work_items_[index];
    LoadedWeight& loaded = into_.weights[work_item.weight];
    if (!loaded.values_.empty()) {
      const auto* const values = reinterpret_cast<const uint8_t*>(loaded.values_.data());
      if (loaded.runs_.empty()) loaded.runs_.push_back({0, values});
      return;
    }
    if (IsDecoded(work_item)) return;
    const uint8_t* const bytes = work_item.Bytes();
    if (!loaded.runs_.empty()) {
      const LoadedWeight::Run& last = loaded.runs_.back();
      if (last.rows + (work_item.first - last.first) * loaded.row_bytes == bytes) return;
    }
    loaded.runs_.push_back({work_item.first, bytes});
  }

  const LayerSpec& layer_;
  const Kernels& kernels_;
  const ForwardKernels& forward_;
  LoadedWeights& into_;
  Files files_;
  std::vector<WorkItem> work_items_;  // Weight after weight, row after row.
  std::mutex mutex_;
  LoadReply reply_;
};

std::vector<LoadedWeight> DescribeWeights(const LayerSpec& layer) {
  std::vector<LoadedWeight> weights;
  for (Index index = 0; index < layer.weights.size(); ++index) weights.emplace_back(layer, index);
  return weights;
}

LoadReply LoadWeights(const LayerSpec& layer, const Kernels& kernels, const ForwardKernels& forward,
                      Team& team, const std::atomic<bool>& stop, LoadedWeights& into) {
  return WeightLoader(layer, kernels, forward, into).Load(team, stop);
}

LoadReply Embed(const EmbedRequest& request, const Kernels& kernels, const ForwardKernels& forward,
                Team& team, const std::atomic<bool>& stop) {
  // Tokens of one work item.
  constexpr size_t kWorkItemTokens = 64;
  const WeightSpec& table = request.table;
  const size_t columns = table.columns;
  LoadReply reply;
  LoadedWeights owned;
  Files files(owned);
  reply.file = files.Map({table}, reply.weight, reply.piece);
  if (reply.file.error != 0) return reply;
  const std::vector<FactorGrid> grids = ReadGrids(kernels, files, table);
  std::vector<size_t> ends;
  std::vector<StoredRows> pieces;
  for (const PieceSpec& piece : table.pieces) {
    const size_t first = ends.empty() ? 0 : ends.back();
    ends.push_back(first + piece.rows);
    pieces.push_back(StoredOf(files, table, grids, piece, first));
  }
  // The piece of a row of the table, and its place there.
  const auto find = [&](size_t row) {
    const size_t piece = std::upper_bound(ends.begin(), ends.end(), row) - ends.begin();
    return std::pair(piece, row - (ends[piece] - pieces[piece].rows));
  };
  // A table may be larger than the memory. Announced rows are read together, and without the
  // read-ahead that a page fault starts.
  const size_t row_bytes = table.Coding().RowBytes();
  for (const uint32_t token : request.tokens) {
    const auto [piece, row] = find(token);
    const PieceSpec& spec = table.pieces[piece];
    files.Of(spec.path).Announce(spec.offset + row * row_bytes, row_bytes);
  }
  std::mutex mutex;
  const auto embed_token = [&](size_t at) {
    const uint32_t token = request.tokens[at];
    float* const into = request.into + at * columns;
    const auto [piece, row] = find(token);
    ReadRows(kernels, pieces[piece], row, 1, into);
    const size_t bad = kernels.find_non_finite[kF32](reinterpret_cast<uint8_t*>(into), columns);
    if (bad < columns) {
      const std::lock_guard<std::mutex> lock(mutex);
      const size_t element = token * columns + bad;
      if (!reply.not_finite || element < reply.element) reply.element = element;
      reply.not_finite = true;
    } else if (request.is_rounded) {
      Round(kernels, forward, table.probe_gain, 1, columns, into);
    }
    forward.scale(request.factor, columns, into);
  };
  const size_t count = request.tokens.size();
  team.ForEach((count + kWorkItemTokens - 1) / kWorkItemTokens, stop,
               [&](size_t work_item, size_t) {
                 const size_t end = (work_item + 1) * kWorkItemTokens;
                 for (size_t at = work_item * kWorkItemTokens; at < end && at < count; ++at)
                   embed_token(at);
               });
  reply.stopped = stop.load();
  return reply;
}

}  // namespace quantd
