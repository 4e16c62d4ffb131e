// Sums the weighted errors of some blocks for JavaScript (ErrorsJob in daemon/ports/kernels.ts).
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_ERRORS_TASK_H_
#define QUANTD_ADDON_ERRORS_TASK_H_

#include <napi.h>

#include <string>
#include <vector>

#include "addon/layer-spec.h"
#include "addon/promises.h"
#include "addon/quantize-tasks.h"

namespace quantd {
namespace {

class ErrorsTask : public Promised {
 public:
  ErrorsTask(Napi::Env env, const Kernels& kernels) : Promised(env), kernels_(kernels) {}

  // Returns an empty string, or what is wrong with the list of jobs.
  std::string Read(const Napi::Value& argument) {
    const auto read = [&](const Napi::Value& entry) {
      return ReadJob(Fields(entry), jobs_.emplace_back());
    };
    return ReadList(argument, read) ? "" : "a job does not fit";
  }

  // In order, since several jobs may add to the same sums.
  void Run(Worker&) override {
    for (const Job& job : jobs_) Add(job);
  }

 private:
  struct Sums {
    double errors, squares, clipped_errors, clipped_squares;
  };

  struct Job {
    uint32_t format = 0;
    size_t rows = 0;
    size_t columns = 0;
    const uint8_t* blocks = nullptr;
    const float* source = nullptr;
    const float* whole = nullptr;
    const float* clipped = nullptr;
    const float* scales = nullptr;
    // The task adds to these sums. They are taken as const because several jobs may share them.
    const uint8_t* sums = nullptr;

    size_t RowSize() const {
      return columns / kFormats[format].block_elements * kFormats[format].block_bytes;
    }
  };

  bool ReadJob(Fields fields, Job& job) {
    const size_t type = fields.Integer("type", UINT32_MAX);
    const size_t columns = job.columns = fields.Integer("columns", kWeightedColumnsMax);
    const size_t rows = job.rows = fields.Integer("rows", kWeightedColumnsMax);
    if (!fields.fits || !FindFormat(type, job.format) ||
        kernels_.dequantize[job.format] == nullptr ||
        columns % kFormats[job.format].block_elements != 0) {
      return false;
    }
    const Napi::Value scales = fields.Get("scales");
    return Take(fields.Get("blocks"), rows * job.RowSize(), job.blocks) &&
           Take(fields.Get("sums"), sizeof(Sums), job.sums) &&
           Take(fields.Get("source"), rows * columns, job.source) &&
           Take(fields.Get("whole"), columns, job.whole) &&
           Take(fields.Get("clipped"), columns, job.clipped) &&
           (scales.IsUndefined() || Take(scales, columns, job.scales));
  }

  void Add(const Job& job) const {
    std::vector<float> rounded(job.columns);
    Sums sums;
    memcpy(&sums, job.sums, sizeof sums);
    for (size_t row = 0; row < job.rows; ++row) {
      kernels_.dequantize[job.format](job.blocks + row * job.RowSize(), job.columns, rounded.data());
      for (size_t column = 0; column < job.columns; ++column) {
        const float unscaled = job.scales ? rounded[column] / job.scales[column] : rounded[column];
        const double value = job.source[row * job.columns + column];
        const double error = static_cast<double>(unscaled) - value;
        const double whole = job.whole[column];
        const double clipped = job.clipped[column];
        sums.errors += whole * error * error;
        sums.squares += whole * value * value;
        sums.clipped_errors += clipped * error * error;
        sums.clipped_squares += clipped * value * value;
      }
    }
    memcpy(const_cast<uint8_t*>(job.sums), &sums, sizeof sums);
  }

  const Kernels& kernels_;
  std::vector<Job> jobs_;
};

}  // namespace
}  // namespace quantd

#endif
