// Sums the weighted errors of some blocks for JavaScript (ErrorsJob in daemon/ports/kernels.ts).
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_ERRORS_TASK_H_
#define QUANTD_ADDON_ERRORS_TASK_H_

#include <napi.h>

#include <string>

#include "addon/layer-spec.h"
#include "addon/promises.h"
#include "addon/quantize-tasks.h"

namespace quantd {
namespace {

class ErrorsTask : public Promised {
 public:
  ErrorsTask(Napi::Env env, const Kernels& kernels) : Promised(env), kernels_(kernels) {}

  // Returns an empty string, or what is wrong with the job.
  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    const size_t type = fields.Integer("type", UINT32_MAX);
    columns_ = fields.Integer("columns", kWeightedColumnsMax);
    rows_ = fields.Integer("rows", kWeightedColumnsMax);
    if (!fields.fits || !FindFormat(type, format_) || kernels_.dequantize[format_] == nullptr ||
        columns_ % kFormats[format_].block_elements != 0) {
      return "the type or the shape is invalid";
    }
    const Napi::Value scales = fields.Get("scales");
    const bool fits = Take(fields.Get("blocks"), napi_uint8_array, rows_ * RowSize(), blocks_) &&
                      Take(fields.Get("sums"), napi_uint8_array, sizeof(Sums), sums_) &&
                      Take(fields.Get("source"), napi_float32_array, rows_ * columns_, source_) &&
                      Take(fields.Get("whole"), napi_float32_array, columns_, whole_) &&
                      Take(fields.Get("clipped"), napi_float32_array, columns_, clipped_) &&
                      (scales.IsUndefined() || Take(scales, napi_float32_array, columns_, scales_));
    return fits ? "" : "an array does not fit";
  }

  void Run(Worker&) override {
    std::vector<float> rounded(columns_);
    Sums sums;
    memcpy(&sums, sums_, sizeof sums);
    for (size_t row = 0; row < rows_; ++row) {
      kernels_.dequantize[format_](blocks_ + row * RowSize(), columns_, rounded.data());
      for (size_t column = 0; column < columns_; ++column) {
        const float unscaled = scales_ ? rounded[column] / scales_[column] : rounded[column];
        const double value = source_[row * columns_ + column];
        const double error = static_cast<double>(unscaled) - value;
        const double whole = whole_[column];
        const double clipped = clipped_[column];
        sums.errors += whole * error * error;
        sums.squares += whole * value * value;
        sums.clipped_errors += clipped * error * error;
        sums.clipped_squares += clipped * value * value;
      }
    }
    memcpy(sums_, &sums, sizeof sums);
  }

  void Settle(Napi::Env env) override { deferred.Resolve(env.Undefined()); }

 private:
  struct Sums {
    double errors, squares, clipped_errors, clipped_squares;
  };

  size_t RowSize() const {
    return columns_ / kFormats[format_].block_elements * kFormats[format_].block_bytes;
  }

  template <typename Element>
  bool Take(const Napi::Value& array, napi_typedarray_type type, size_t count, Element*& data) {
    Bytes bytes = {};
    if (!ReadMemory(array, type, bytes).empty() || bytes.size != count * sizeof *data) return false;
    Keep(array, bytes);
    data = reinterpret_cast<Element*>(bytes.data);
    return true;
  }

  const Kernels& kernels_;
  uint32_t format_ = 0;
  size_t rows_ = 0;
  size_t columns_ = 0;
  const uint8_t* blocks_ = nullptr;
  const float* source_ = nullptr;
  const float* whole_ = nullptr;
  const float* clipped_ = nullptr;
  const float* scales_ = nullptr;
  uint8_t* sums_ = nullptr;
};

}  // namespace
}  // namespace quantd

#endif
