// Merges of an adapter's update, requested by JavaScript (MergeJob in daemon/ports/lora.ts).
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_MERGE_TASK_H_
#define QUANTD_ADDON_MERGE_TASK_H_

#include <napi.h>

#include <string>

#include "addon/layer-spec.h"
#include "addon/promises.h"
#include "lora/merge.h"
#include "system/stopwatch.h"

namespace quantd {
namespace {

class MergeTask : public Promised {
 public:
  MergeTask(Napi::Env env, const Kernels& kernels) : Promised(env), kernels_(kernels) {}

  // An empty string, or what is wrong with the job.
  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    request_.rows = fields.Integer("rows", kCountMax);
    request_.columns = fields.Integer("columns", kCountMax);
    request_.rank = fields.Integer("rank", kCountMax);
    request_.scale = fields.Real("scale");
    if (!fields.fits || request_.rows == 0 || request_.columns == 0 || request_.rank == 0) {
      return "rows, columns, rank or scale does not fit";
    }
    if (request_.columns * request_.rank > kCountMax) return "columns * rank is too large";
    if (!ReadElement(fields.Get("element"), request_.format) || request_.format >= kPlainCount) {
      return "element is not F32, F16 or BF16";
    }
    const size_t bytes = request_.rows * request_.columns * kFormats[request_.format].block_bytes;
    if (!Take(fields.Get("bytes"), bytes, request_.bytes)) return "bytes does not fit";
    if (!ReadFactor(fields.Get("left"), request_.rows, request_.left)) return "left does not fit";
    if (!ReadFactor(fields.Get("right"), request_.columns, request_.right)) {
      return "right does not fit";
    }
    if (fields.Has("magnitudes") &&
        !ReadValues(fields.Get("magnitudes"), request_.rows, request_.magnitudes)) {
      return "magnitudes does not fit";
    }
    return "";
  }

  void Run(Worker&) override {
    const CpuStopwatch running;
    MergeRows(kernels_, request_);
    spent.compute = running.Seconds();
  }

 private:
  // Keeps every product of two counts far from 2^64.
  static constexpr size_t kCountMax = size_t{1} << 30;

  bool ReadValues(const Napi::Value& array, size_t count_min, const float*& values) {
    std::span<const float> numbers;
    if (!Take(array, numbers)) return false;
    values = numbers.data();
    return numbers.size() >= count_min;
  }

  bool ReadFactor(const Napi::Value& value, size_t count, LoraFactor& factor) {
    Fields fields(value);
    factor.step = fields.Integer("step", kCountMax);
    factor.rank_step = fields.Integer("rankStep", kCountMax);
    const size_t last = (count - 1) * factor.step + (request_.rank - 1) * factor.rank_step;
    return fields.fits && ReadValues(fields.Get("values"), last + 1, factor.values);
  }

  const Kernels& kernels_;
  MergeRequest request_ = {};
};

}  // namespace
}  // namespace quantd

#endif
