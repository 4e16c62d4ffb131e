// Loads the weights of one layer, which are multiplied in place from the mapped files.
//
//   WeightSpec[] ──▶ LoadWeights (team) ──▶ LoadedWeight: runs of rows, or a vector   (read next: executor.h)
//
// Every weight is read once here, which finds those that are not finite and brings the files into
// the page cache. The only copies are vectors, and the small matrices that stay in F32. Encoded rows
// (blocks, FP8, stored-rows.h) are decoded whenever they are multiplied.
#ifndef QUANTD_CPU_EXECUTOR_WEIGHTS_H_
#define QUANTD_CPU_EXECUTOR_WEIGHTS_H_

#include <algorithm>
#include <atomic>
#include <memory>
#include <vector>

#include "math/kernels.h"
#include "layer/layer.h"
#include "layer/mapped-file.h"
#include "cpu/executor/thread-team.h"

namespace quantd {

// A matrix whose rows are in few runs of memory; or a vector.
class LoadedWeight {
 public:
  LoadedWeight(const LayerSpec& layer, Index index);

  // How VisitRows gives its rows, and so which matmul kernels are used.
  WeightType type = WeightType::kF32;
  Precision precision = Precision::kFloat;
  size_t columns = 0;
  size_t row_bytes = 0;
  size_t input_block = 0;  // As that of a WeightSpec.
  // Whether rows are given as Q4_0 would hold them. Each micro-batch sets it before it runs.
  mutable bool is_rounded = false;

  // The numbers of a vector, aligned.
  const float* Values() const { return values_.data(); }

  // visit(rows, first, count) for each run of rows [first, first + count) that are together.
  template <typename Visit>
  void VisitRows(size_t first, size_t count, const Visit& visit) const {
    const bool decodes = runs_.empty() || is_rounded;
    const size_t decoded_rows = precision == Precision::kFloat ? kDecodedRows : kIntegerRows;
    const std::vector<Run>& runs = decodes ? pieces_ : runs_;
    for (const size_t end = first + count; first < end;) {
      const size_t run = FindRun(runs, first);
      const size_t left = std::min(end, run + 1 < runs.size() ? runs[run + 1].first : end) - first;
      const size_t row = first - runs[run].first;
      const size_t some = decodes ? std::min(left, decoded_rows) : left;
      visit(decodes ? Decode(stored_[run], row, some) : runs[run].rows + row * row_bytes, first,
            some);
      first += some;
    }
  }

  // visit(stored, row, count) for the parts of those rows that are in one piece, from its `row` on.
  template <typename Visit>
  void VisitStored(size_t first, size_t count, const Visit& visit) const {
    for (const size_t end = first + count; first < end;) {
      const size_t piece = FindRun(pieces_, first);
      const size_t row = first - pieces_[piece].first;
      const size_t some = std::min(end - first, stored_[piece].rows - row);
      visit(stored_[piece], row, some);
      first += some;
    }
  }

 private:
  friend class WeightLoader;
  struct Run {
    size_t first;
    const uint8_t* rows;
  };
  // As many as a matmul takes through the tokens together; they stay in the cache until then.
  static constexpr size_t kDecodedRows = 120;

  static size_t FindRun(const std::vector<Run>& runs, size_t row);
  // In thread-local memory, valid until the next call.
  const uint8_t* Decode(const StoredRows& stored, size_t first, size_t count) const;

  std::vector<Run> runs_;      // In ascending order, the first at row 0; none of coded rows.
  std::vector<Run> pieces_;    // The same of `stored_`, without rows.
  std::vector<float> values_;  // Of a weight that was widened.
  std::vector<StoredRows> stored_;
  std::vector<FactorGrid> grids_;  // Of eight bits; stored_ points into it.
  size_t probe_gain_ = 1;
  const Kernels* kernels_ = nullptr;
  const ForwardKernels* forward_ = nullptr;
};

// As ReadRows, but faster for the forms that large mixtures of experts are published in.
void WidenRows(const Kernels& kernels, const ForwardKernels& forward, const StoredRows& stored,
               size_t first, size_t count, float* into);

struct LoadReply {
  bool stopped = false;
  FileError file;  // Of the file of `weight` and `piece`.
  // Whether a number is not finite: element `element` of `weight`, rows counted through matrices.
  bool not_finite = false;
  size_t weight = 0;
  size_t piece = 0;
  size_t element = 0;
};

struct LoadedWeights {
  std::vector<LoadedWeight> weights;
  // One for each path. The weights point into them.
  std::vector<std::unique_ptr<MappedFile>> files;
  // If the caller sets it, it stands for the file without a name.
  std::vector<uint8_t> memory = {};

  bool AreIntact() const {
    for (const auto& file : files) {
      if (!file->IsIntact()) return false;
    }
    return true;
  }
};

// The weights without their rows, which is enough for ScratchBytes.
std::vector<LoadedWeight> DescribeWeights(const LayerSpec& layer);

// `layer` has passed CheckLayer. Of several errors, that of the first weight and its first element
// is reported, whichever thread found it.
LoadReply LoadWeights(const LayerSpec& layer, const Kernels& kernels, const ForwardKernels& forward,
                      Team& team, const std::atomic<bool>& stop, LoadedWeights& into);

struct EmbedRequest {
  WeightSpec table;  // One matrix.
  std::vector<uint32_t> tokens;  // Each below its rows.
  float factor;
  bool is_rounded;  // As that of a LoadedWeight.
  float* into;  // (tokens, columns)
};

// DET-1.md §11. `element` of the reply counts from the table's beginning.
LoadReply Embed(const EmbedRequest& request, const Kernels& kernels, const ForwardKernels& forward,
                Team& team, const std::atomic<bool>& stop);

}  // namespace quantd

#endif
