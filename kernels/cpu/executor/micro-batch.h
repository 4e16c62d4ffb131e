// State shared by the parts of the executor while a layer runs over one micro-batch.
//
// A part of executor.h, in a file of its own because several sources include it.
#ifndef QUANTD_CPU_EXECUTOR_MICRO_BATCH_H_
#define QUANTD_CPU_EXECUTOR_MICRO_BATCH_H_

#include "cpu/executor/executor.h"

namespace quantd {

// Numbers that a work item of the simple operations takes at most: a few hundred microseconds.
inline constexpr size_t kWorkItemNumbers = 1 << 16;
// Work items per thread, so that none waits long for the last.
inline constexpr size_t kWorkItemsWanted = 4;
// Columns whose squares are summed together: a few lines of each row, and enough work items for a
// team.
inline constexpr size_t kCollectColumns = 128;

// Hands out parts of one block of memory, each at a multiple of 64 from its start. Without a block
// it only counts, so that a size is computed by the code that uses it.
class Arena {
 public:
  explicit Arena(uint8_t* block) : block_(block) {}
  template <typename Item>
  Item* Take(size_t count) {
    uint8_t* const at = block_ == nullptr ? nullptr : block_ + used_;
    used_ += CeilDivide(count * sizeof(Item), 64) * 64;
    return reinterpret_cast<Item*>(at);
  }
  size_t used() const { return used_; }

 private:
  uint8_t* const block_;
  size_t used_ = 0;
};

struct Ubatch {
  const PreparedLayer& layer;
  const ForwardKernels& forward;
  size_t members;  // Threads of the team.
  size_t chunks;
  size_t positions;
  size_t tokens;

  const LoadedWeight& Weight(Index index) const { return layer.loaded.weights[index]; }
  const MatmulKernel& MatmulFor(const LoadedWeight& weight) const {
    return forward.MatmulFor(weight.type, weight.precision);
  }
  void Gate(Activation activation, float limit, const float* gate, const float* up, size_t count,
            float* into) const {
    if (limit == 0) return forward.gate(activation, gate, up, count, into);
    forward.limited_gate(limit, gate, up, count, into);
  }
  size_t Width(Index index) const { return layer.spec.registers[index].width; }
};

// A micro-batch that is in progress.
struct RunningUbatch : Ubatch {
  Team& team;
  const std::atomic<bool>& stop;
  std::vector<float*> registers;  // (tokens, width) each.
  uint8_t* sums;                  // Or null.
  std::vector<uint8_t> is_bad;    // By chunk.

  float* Rows(Index index) const { return registers[index]; }

  template <typename WorkItem>
  void ForEach(size_t count, const WorkItem& work_item) const {
    team.ForEach(count, stop, work_item);
  }

  // turn(first, count) for runs of tokens that have some `width` numbers each.
  template <typename WorkItem>
  void ForTokens(size_t width, const WorkItem& work_item) const {
    const size_t numbers = std::clamp(tokens * width / (kWorkItemsWanted * members),
                                      kWorkItemNumbers / 16, kWorkItemNumbers);
    const size_t run = width < numbers ? numbers / width : 1;
    ForEach(CeilDivide(tokens, run), [&](size_t index, size_t) {
      const size_t first = index * run;
      work_item(first, tokens - first < run ? tokens - first : run);
    });
  }

  // The columns of a work item that sums squares, where a loop has this many in all.
  size_t CollectColumns(size_t columns) const {
    return columns / kCollectColumns < members ? kCollectColumns / 4 : kCollectColumns;
  }

  // On any thread.
  void ReportBad(size_t chunk) { __atomic_store_n(&is_bad[chunk], uint8_t{1}, __ATOMIC_RELAXED); }
};

// What a thread needs for the sums of one chunk.
struct CollectMemory {
  const float** rows;  // (members, positions)
  double* sums;        // (members, kCollectColumns)
  CollectMemory(Arena& arena, const Ubatch& ubatch)
      : rows(arena.Take<const float*>(ubatch.members * ubatch.positions)),
        sums(arena.Take<double>(ubatch.members * kCollectColumns)) {}
};

// Adds to the sums of columns [column, column + count) the contribution of one chunk's rows:
// rows[t] is where the first of those columns is. count <= kCollectColumns. DET-1.md §12.
void CollectSquares(RunningUbatch& ubatch, Index statistic, size_t chunk, const float* const* rows,
                    size_t tokens, size_t count, double* sums, uint8_t* into);

// For a caller that places the registers itself. `scratch` is as in UbatchRequest.
void RunSingleStep(RunningUbatch& ubatch, const Step& step, uint8_t* scratch);

// Not thread-safe.
void AddCount(RunningUbatch& ubatch, Index statistic, size_t matrix, uint64_t rows);

}  // namespace quantd

#endif
