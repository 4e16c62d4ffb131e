#include "gpu/refiner.h"

#include <string.h>

#include <deque>

#include "gpu/descent.h"
#include "gpu/device/tokens.h"

namespace quantd::gpu {
namespace {

// The rows of a job that is rounded by heads are sorted by batch, so that each batch is a range of them.
struct HeadOrder {
  const uint32_t* original_rows = nullptr;  // On the card.
  size_t first_rows[kHeadBatches + 1] = {};
  std::vector<HeadBatch> batches[kHeadBatches];
};

struct Job {
  const QuantizeRequest& request;
  uint32_t* is_bad;
  float* values = nullptr;
  const float* importance = nullptr;
  const GramOnCard* gram = nullptr;
  HeadOrder heads = {};

  bool HasHeads() const { return request.head_gram.squares != nullptr; }
  size_t Numbers() const { return request.rows * request.columns; }
};

// One target of a job.
struct Unit {
  const Job& job;
  const Target& target;
  bool is_rough;
  uint8_t* blocks;
  // Only with heads.
  float* targets;
  float* errors;

  TargetRows RowsOf(const float* values, size_t first, size_t end) const {
    const size_t at = first * job.request.columns;
    return {{values + at, job.importance, blocks + StoredBytes(target.format, at), job.is_bad,
             Count(job.request.columns), 0, is_rough, target.keeps_grid},
            end - first,
            job.gram};
  }
};

// The units that share their launches.
struct Group {
  FormatLauncher launcher;
  bool has_heads;
  std::vector<Unit> units;
};

bool ShareGram(const QuantizeRequest& a, const QuantizeRequest& b) {
  if (a.gram != b.gram || a.columns != b.columns || a.gram_span != b.gram_span) return false;
  if (a.channel_factors == nullptr || b.channel_factors == nullptr) return a.channel_factors == b.channel_factors;
  return memcmp(a.channel_factors, b.channel_factors, a.columns * sizeof(float)) == 0;
}

class Refiner {
 public:
  Refiner(Work& work, const Host& host, const std::atomic<bool>& stop) : work_(work), host_(host), stop_(stop) {}

  std::vector<bool> Run(std::span<const QuantizeRequest* const> requests) {
    uint32_t* const are_bad = work_.TakeZeros<uint32_t>(requests.size());
    for (const QuantizeRequest* request : requests) jobs_.push_back({*request, are_bad + jobs_.size()});
    for (Job& job : jobs_) PutSource(job);
    SortByHeads();
    for (Job& job : jobs_) FindGram(job);
    for (const Job& job : jobs_) AddUnits(job);
    // Rounds take turns, since the driver queues only so many launches.
    for (size_t round = 0; round < kHeadBatches; ++round) {
      for (size_t index = 0; index < groups_.size(); ++index) {
        work_.UseQueue(Count(1 + index % (kQueues - 1)));
        RunRound(groups_[index], round);
      }
    }
    work_.UseQueue(0);
    for (const Group& group : groups_) {
      for (const Unit& unit : group.units) Download(unit);
    }
    std::vector<uint32_t> flags(requests.size());
    work_.Download(flags.data(), are_bad, flags.size());
    const bool is_finished = work_.Finish() && !stop_;
    std::vector<bool> are_done;
    for (const uint32_t is_bad : flags) are_done.push_back(is_finished && is_bad == 0);
    return are_done;
  }

 private:
  void PutSource(Job& job) {
    const QuantizeRequest& request = job.request;
    const size_t count = job.Numbers();
    job.values = work_.Take<float>(count);
    if (request.importance != nullptr) job.importance = work_.Put(request.importance, request.columns);
    const Work::Scope scope(work_);
    const bool is_plain = request.form.IsPlain() && request.grid.factors.empty();
    std::vector<uint32_t> order;
    for (size_t row = 0; row < request.rows; ++row) order.push_back(Count(is_plain ? SourceRow(request, row) : row));
    float* const numbers = work_.Take<float>(count);
    if (is_plain) {
      Decode(work_, request.format, work_.Put(request.source, StoredBytes(request.format, count)), count, numbers);
    } else if (!work_.IsDry()) {
      read_.resize(count);
      host_.team.ForEach(CeilDivide(request.rows, kHostRows), stop_, [&](size_t index, size_t) {
        const size_t start = index * kHostRows * request.columns;
        const size_t rows = std::min(kHostRows, request.rows - index * kHostRows);
        ReadSource(host_.kernels, request, {start, rows, request.columns}, &read_[start]);
      });
      work_.Upload(numbers, read_.data(), count);
    }
    const float* const factors = request.channel_factors == nullptr
                                     ? nullptr
                                     : work_.Put(request.channel_factors, request.columns + request.rows);
    work_.Launch(count, kLightItem, GatherRows{numbers, work_.Put(order), factors, job.values, Count(request.columns)});
    work_.Launch(count, kLightItem, CheckNumbers{job.values, job.is_bad});
  }

  void FindGram(Job& job) {
    if (job.gram != nullptr) return;
    std::vector<Job*> sharing;
    std::vector<uint32_t> formats;
    for (Job& other : jobs_) {
      if (!ShareGram(job.request, other.request)) continue;
      sharing.push_back(&other);
      for (const Target& target : other.request.targets) {
        if (std::ranges::find(formats, target.format) == formats.end()) formats.push_back(target.format);
      }
    }
    grams_.push_back(PutGram(work_, job.request, formats));
    for (Job* other : sharing) other->gram = &grams_.back();
  }

  // The order of a head's rows depends on their norms.
  void SortByHeads() {
    std::vector<std::vector<float>> squares;
    for (const Job& job : jobs_) {
      std::vector<float>& own = squares.emplace_back(job.HasHeads() ? job.request.rows : 0);
      if (own.empty()) continue;
      const uint32_t columns = Count(job.request.columns);
      float* const on_card = work_.Take<float>(own.size());
      work_.Launch(CeilDivide(own.size(), kGroupRows), kGroupRows * columns * kLightItem,
                   DotRows{job.values, job.values, on_card, Count(own.size()), columns, columns});
      work_.Download(own.data(), on_card, own.size());
    }
    if (std::ranges::any_of(jobs_, &Job::HasHeads)) work_.Finish();
    for (size_t index = 0; index < jobs_.size(); ++index) {
      if (jobs_[index].HasHeads()) SortByHeads(jobs_[index], squares[index]);
    }
  }

  void SortByHeads(Job& job, const std::vector<float>& squares) {
    const QuantizeRequest& request = job.request;
    std::vector<size_t> places;
    for (size_t row = 0; row < request.rows; ++row) places.push_back(request.head_row + SourceRow(request, row));
    const std::map<size_t, HeadPlan> plans = PlanHeads(request.head_gram, places, squares);
    std::vector<uint32_t> original_rows;
    std::vector<uint32_t> sorted_row(request.rows);
    for (size_t batch = 0; batch < kHeadBatches; ++batch) {
      for (const auto& [index, plan] : plans) {
        for (size_t j = plan.BatchStart(batch); j < plan.BatchStart(batch + 1); ++j) {
          sorted_row[plan.rows[j]] = Count(original_rows.size());
          original_rows.push_back(Count(plan.rows[j]));
        }
      }
      job.heads.first_rows[batch + 1] = original_rows.size();
    }
    for (const auto& [index, plan] : plans) {
      std::vector<uint32_t> rows;
      for (const size_t row : plan.rows) rows.push_back(sorted_row[row]);
      HeadBatch head = {work_.Put(rows), work_.Put(plan.feedback), Count(rows.size()), 0, 0};
      for (size_t batch = 0; batch < kHeadBatches; ++batch) {
        head.begin = Count(plan.BatchStart(batch));
        head.end = Count(plan.BatchStart(batch + 1));
        job.heads.batches[batch].push_back(head);
      }
    }
    job.heads.original_rows = work_.Put(original_rows);
    float* const sorted = work_.Take<float>(job.Numbers());
    work_.Launch(job.Numbers(), kLightItem,
                 GatherRows{job.values, job.heads.original_rows, nullptr, sorted, Count(request.columns)});
    job.values = sorted;
  }

  void AddUnits(const Job& job) {
    for (const Target& target : job.request.targets) {
      auto group = std::ranges::find_if(groups_, [&](const Group& other) {
        return other.launcher.format() == target.format && other.has_heads == job.HasHeads();
      });
      Group& own = group != groups_.end() ? *group
                                          : groups_.emplace_back(Group{{work_, target.format}, job.HasHeads(), {}});
      const size_t fed = job.HasHeads() ? job.Numbers() : 0;
      own.units.push_back({job, target, StartsRough(host_.kernels, job.request, target),
                           work_.Take<uint8_t>(StoredBytes(target.format, job.Numbers())),
                           work_.Take<float>(fed), work_.Take<float>(fed)});
    }
  }

  void RunRound(Group& group, size_t round) {
    if (round == 0) {
      std::vector<TargetRows> all;
      for (const Unit& unit : group.units) all.push_back(unit.RowsOf(unit.job.values, 0, unit.job.request.rows));
      // With heads, these blocks tell whether the format can hold the source.
      group.launcher.Quantize(all);
      if (!group.has_heads) group.launcher.Refine(all, stop_);
    }
    if (group.has_heads) RunBatchOfHeads(group, round);
  }

  void RunBatchOfHeads(Group& group, size_t batch) {
    std::vector<TargetRows> all;
    std::vector<TargetRows> requantized;
    for (const Unit& unit : group.units) {
      const HeadOrder& order = unit.job.heads;
      const std::vector<HeadBatch>& heads = order.batches[batch];
      const size_t columns = unit.job.request.columns;
      const size_t width = unit.job.request.head_gram.width;
      work_.Launch(heads.size() * columns, width * CeilDivide(width, kHeadBatches) * kLightItem,
                   FeedErrors{work_.Put(heads), unit.job.values, unit.errors, unit.targets, unit.job.is_bad,
                              Count(columns)});
      all.push_back(unit.RowsOf(unit.targets, order.first_rows[batch], order.first_rows[batch + 1]));
      // A grid is lost with the slightest feedback, so the descent starts from the source's blocks.
      if (!unit.target.keeps_grid) requantized.push_back(all.back());
    }
    group.launcher.Quantize(requantized);
    group.launcher.Refine(all, stop_);
    for (size_t index = 0; const Unit& unit : group.units) {
      const TargetRows& made = all[index++];
      const ptrdiff_t at = made.quantized.values - unit.targets;
      const size_t count = made.rows * made.quantized.columns;
      Decode(work_, unit.target.format, made.quantized.blocks, count, unit.errors + at);
      work_.Launch(count, kLightItem, SubtractResults{unit.job.values + at, unit.errors + at});
    }
  }

  void Download(const Unit& unit) {
    const Work::Scope scope(work_);
    const size_t bytes = StoredBytes(unit.target.format, unit.job.Numbers());
    uint8_t* blocks = unit.blocks;
    if (unit.job.HasHeads()) {
      blocks = work_.Take<uint8_t>(bytes);
      work_.Launch(bytes, kLightItem,
                   ScatterRows{unit.blocks, unit.job.heads.original_rows, blocks, Count(bytes / unit.job.request.rows)});
    }
    work_.Download(unit.target.into, blocks, bytes);
  }

  Work& work_;
  const Host& host_;
  const std::atomic<bool>& stop_;
  std::vector<Job> jobs_;
  std::deque<GramOnCard> grams_;
  std::vector<Group> groups_;
  std::vector<float> read_;
};

}  // namespace

std::vector<bool> RefineJobs(Work& work, const Host& host, std::span<const QuantizeRequest* const> jobs,
                             const std::atomic<bool>& stop) {
  return Refiner(work, host, stop).Run(jobs);
}

}  // namespace quantd::gpu
