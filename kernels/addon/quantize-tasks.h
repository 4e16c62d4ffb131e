// Quantization tasks requested by JavaScript.
//
//   call argument ──▶ Read (main thread) ──▶ Run (pool thread) ──▶ Settle (main thread)
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_QUANTIZE_TASKS_H_
#define QUANTD_ADDON_QUANTIZE_TASKS_H_

#include <float.h>
#include <napi.h>

#include <string>
#include <vector>

#include "addon/layer-spec.h"
#include "addon/promises.h"
#include "cpu/executor/thread-team.h"
#include "cpu/job.h"
#include "system/stopwatch.h"

namespace quantd {
namespace {

// Every type wanted of one row group, plain and refined; there are fewer than this.
constexpr uint32_t kTargetsMax = 64;
// Row groups have a few MiB; this only keeps every product of sizes far from 2^64.
constexpr double kElementsMax = 1099511627776.0;  // 2^40.
// Mean squares are neither negative nor infinite, and a kernel may assume that.
bool AreImportance(const float* values, size_t count) {
  for (size_t i = 0; i < count; ++i) {
    if (!(values[i] >= 0.0f && values[i] <= FLT_MAX)) return false;
  }
  return true;
}

bool FindFormat(size_t id, uint32_t& format) {
  for (format = 0; format < kFormatCount; ++format) {
    if (kFormats[format].id == id) return true;
  }
  return false;
}

// Reads jobs, for any back end.
class JobsTask : public Promised {
 protected:
  JobsTask(Napi::Env env, const Kernels& kernels) : Promised(env), kernels_(kernels) {}

  const Kernels& kernels_;
  QuantizeRequest request_ = {};

  // Fills `request_`. Returns an empty string, or what is wrong with the job.
  std::string ReadJob(const Napi::Value& argument) {
    if (!argument.IsObject()) return "job is no object";
    const auto job = argument.As<Napi::Object>();
    std::span<const uint8_t> source;
    if (!Take(job.Get("source"), source)) return "source does not fit";
    const Napi::Value element = job.Get("element");
    const bool is_eight_bit =
        element.IsString() && element.As<Napi::String>().Utf8Value() == "F8_E4M3";
    if (is_eight_bit) {
      request_.format = kBF16;
    } else if (!ReadElement(element, request_.format)) {
      return "element is unknown";
    }
    const Napi::Value rows = job.Get("rows");
    const Napi::Value columns = job.Get("columns");
    if (!ReadInteger(rows, 1, kElementsMax, request_.rows)) return "rows is no positive integer";
    if (!ReadInteger(columns, 1, kElementsMax, request_.columns)) {
      return "columns is no positive integer";
    }
    // Both are below 2^41, so the product of the doubles is good enough to compare.
    if (static_cast<double>(request_.rows) * static_cast<double>(request_.columns) > kElementsMax) {
      return "rows * columns is too large";
    }
    const Napi::Value head_rows = job.Get("headRows");
    if (!head_rows.IsUndefined()) {
      if (!ReadInteger(head_rows, 2, kElementsMax, request_.head_rows) ||
          request_.head_rows % 2 != 0 || request_.rows % request_.head_rows != 0) {
        return "headRows is no even number that divides the rows";
      }
    }
    const Format& format = kFormats[request_.format];
    if (request_.columns % format.block_elements != 0) return "element does not divide the columns";
    if (!ReadForm(job.Get("form"), request_.form)) return "form is unknown";
    const RowCoding coding = {request_.format, is_eight_bit, request_.columns, request_.form};
    const bool fits_heads = request_.head_rows == 0 || coding.form.microscaled != Microscaled::kNone;
    const bool may_have_form = fits_heads && request_.columns <= kWeightedColumnsMax;
    if (!coding.IsValid() || !(may_have_form || coding.form.IsPlain())) return "form does not fit";
    const size_t bytes = request_.rows * (coding.RowBytes() + coding.ScaleBytes()) +
                         coding.form.TensorScaleCount() * sizeof(float);
    const bool fits = is_eight_bit ? ReadScaling(job.Get("scaling"), source) : source.size() == bytes;
    if (!fits) return "source has not rows * columns elements";
    request_.source = source.data();
    const std::string weightless = ReadImportance(job.Get("importance"));
    if (!weightless.empty()) return "importance " + weightless;
    const std::string gram_error = ReadGram(Fields(job));
    if (!gram_error.empty()) return "moments " + gram_error;
    const std::string head_error = ReadHeadGram(job.Get("headGram"));
    if (!head_error.empty()) return "headGram " + head_error;
    const std::string factor_error = ReadChannelFactors(job.Get("channelFactors"));
    if (!factor_error.empty()) return "channelFactors " + factor_error;
    return ReadTargets(job.Get("targets"));
  }

 private:
  // The factors of the blocks follow the numbers; without scaling there are none.
  bool ReadScaling(const Napi::Value& value, std::span<const uint8_t> source) {
    const size_t numbers = request_.rows * request_.columns;
    FactorGrid& grid = request_.grid;
    if (value.IsUndefined()) {
      grid = {request_.rows, request_.columns, 1, {1.0f}};
      return source.size() == numbers && !request_.form.is_transposed;
    }
    if (!value.IsObject() || source.size() <= numbers) return false;
    const auto scaling = value.As<Napi::Object>();
    Fields fields(value);
    const FactorType type = ReadFactorType(fields);
    if (!fields.fits) return false;
    if (!ReadInteger(scaling.Get("rows"), 1, kElementsMax, grid.rows) ||
        !ReadInteger(scaling.Get("columns"), 1, kElementsMax, grid.columns) ||
        !ReadInteger(scaling.Get("firstRow"), 0, kElementsMax, request_.grid_row)) {
      return false;
    }
    // As they are stored.
    const size_t rows = request_.form.is_transposed ? request_.columns : request_.rows;
    grid.across = (numbers / rows + grid.columns - 1) / grid.columns;
    const size_t count = (source.size() - numbers) / FactorBytes(type);
    const size_t last = (request_.grid_row + rows - 1) / grid.rows;
    if (count * FactorBytes(type) != source.size() - numbers) return false;
    if (count % grid.across != 0 || last >= count / grid.across) return false;
    grid.factors.resize(count);
    ReadGrid(kernels_, type, source.data() + numbers, grid);
    return true;
  }

  std::string ReadImportance(const Napi::Value& value) {
    if (value.IsUndefined()) return "";
    if (!Take(value, request_.columns, request_.importance)) return "does not fit";
    if (request_.columns > kWeightedColumnsMax) return "is too long";
    return AreImportance(request_.importance, request_.columns) ? "" : "is negative or not finite";
  }

  // Whatever their values, the blocks stay valid.
  std::string ReadGram(Fields job) {
    const Napi::Value value = job.Get("moments");
    if (value.IsUndefined()) return "";
    if (request_.columns > kWeightedColumnsMax) return "is too long";
    request_.gram_span = job.Has("gramSpan") ? job.CountOrZero("gramSpan") : GramSpan(request_.columns);
    if (!IsGramSpan(request_.gram_span)) return "has an invalid span";
    const size_t bytes = GramBytes(request_.columns, request_.gram_span);
    return Take(value, bytes, request_.gram) ? "" : "has a wrong length or type";
  }

  std::string ReadHeadGram(const Napi::Value& value) {
    if (value.IsUndefined()) return "";
    Fields fields(value);
    const size_t width = fields.Integer("width", kHeadWidthMax);
    request_.head_row = fields.Integer("firstRow", kElementsMax);
    if (!fields.fits || width == 0) return "has no valid width or first row";
    std::span<const uint8_t> squares;
    if (!Take(fields.Get("values"), squares)) return "does not fit";
    if (squares.size() < 2 * (request_.head_row + request_.rows) * width) return "is too short";
    request_.head_gram = {squares.data(), width};
    return "";
  }

  std::string ReadChannelFactors(const Napi::Value& value) {
    if (value.IsUndefined()) return "";
    const size_t count = request_.columns + request_.rows;
    if (!Take(value, count, request_.channel_factors)) return "does not fit";
    for (const float factor : std::span(request_.channel_factors, count)) {
      if (!(factor >= FLT_MIN && factor <= FLT_MAX)) return "is not positive and finite";
    }
    return "";
  }

  std::string ReadTargets(const Napi::Value& value) {
    if (!value.IsArray()) return "targets is no array";
    const auto list = value.As<Napi::Array>();
    const uint32_t count = list.Length();
    if (count < 1 || count > kTargetsMax) return "targets has a wrong length";
    for (uint32_t i = 0; i < count; ++i) {
      const Napi::Value entry = list.Get(i);
      const std::string wrong = ReadTarget(entry);
      if (!wrong.empty()) return "targets[" + std::to_string(i) + "] " + wrong;
    }
    return "";
  }

  std::string ReadTarget(const Napi::Value& value) {
    if (!value.IsObject()) return "is no object";
    const auto entry = value.As<Napi::Object>();
    size_t id = 0;
    Target target = {};
    if (!ReadInteger(entry.Get("type"), 0, UINT32_MAX, id)) return "type is no integer";
    if (!FindFormat(id, target.format)) return "type has no kernel";
    const bool weighted = request_.importance != nullptr;
    if (FindQuantizer(kernels_, target.format, weighted) == nullptr) {
      return weighted ? "type has no kernel for importance"
                      : "type has no kernel without importance";
    }
    target.is_refined = Fields(value).Flag("isRefined");
    if (target.is_refined && request_.gram == nullptr) return "is refined without moments";
    if (target.is_refined && !IsRefinable(target.format)) return "type cannot be refined";
    target.keeps_grid = Fields(value).Flag("keepsGrid");
    if (target.keeps_grid && target.format != kQ4_0) return "type cannot keep a grid";
    const Format& format = kFormats[target.format];
    if (request_.columns % format.block_elements != 0) return "type does not divide the columns";
    const size_t blocks = request_.rows * (request_.columns / format.block_elements);
    if (!Take(entry.Get("into"), blocks * format.block_bytes, target.into)) return "into does not fit";
    request_.targets.push_back(target);
    return "";
  }
};

class QuantizeTask : public JobsTask {
 public:
  QuantizeTask(Napi::Env env, const Kernels& kernels) : JobsTask(env, kernels) {}

  std::string Read(const Napi::Value& argument) { return ReadJob(argument); }

  void Run(Worker& worker) override {
    const CoreClaim claim;
    const CpuStopwatch running;
    worker.urgent_seconds = 0;
    ElseUrgent between(worker);
    reply_ = RunQuantize(kernels_, request_, worker.memory, stop, &between);
    const double seconds = running.Seconds() - worker.urgent_seconds;
    spent.hash = seconds * reply_.hash_share;
    spent.digest = spent.hash;
    spent.compute = seconds - spent.hash;
  }

  void Settle(Napi::Env env) override {
    if (reply_.outcome == Outcome::kStopped) {
      deferred.Reject(Napi::Error::New(env, kClosed).Value());
      return;
    }
    auto result = Napi::Object::New(env);
    result.Set("ok", reply_.outcome == Outcome::kDone);
    if (reply_.outcome == Outcome::kDone) {
      auto digests = Napi::Array::New(env, reply_.digests.size());
      for (uint32_t i = 0; i < reply_.digests.size(); ++i) {
        digests[i] = ToUint8Array(env, reply_.digests[i]);
      }
      result.Set("digests", digests);
      auto sums = Napi::Array::New(env, reply_.sums.size());
      for (uint32_t i = 0; i < reply_.sums.size(); ++i) sums[i] = ToUint8Array(env, reply_.sums[i]);
      result.Set("sums", sums);
    } else {
      const bool of_source = reply_.outcome == Outcome::kSourceNotFinite;
      result.Set("reason", ReasonOf(reply_.outcome));
      result.Set("row", static_cast<double>(reply_.row));
      result.Set("column", static_cast<double>(reply_.column));
      if (!of_source) result.Set("target", static_cast<double>(reply_.target));
    }
    deferred.Resolve(result);
  }

 private:
  // A job may last for a second; file verification waits for a thread meanwhile.
  class ElseUrgent : public Between {
   public:
    explicit ElseUrgent(Worker& worker) : worker_(worker) {}
    void Run() override { worker_.pool->RunUrgent(worker_); }

   private:
    Worker& worker_;
  };

  static const char* ReasonOf(Outcome outcome) {
    if (outcome == Outcome::kSourceNotFinite) return "source-not-finite";
    return outcome == Outcome::kNoGridPoint ? "no-grid-point" : "scale-overflow";
  }

  QuantizeReply reply_;
};

}  // namespace
}  // namespace quantd

#endif
