// Adds and finishes Gram matrices for JavaScript (daemon/ports/kernels.ts).
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_GRAM_TASK_H_
#define QUANTD_ADDON_GRAM_TASK_H_

#include <napi.h>

#include <string>

#include "addon/layer-spec.h"
#include "addon/promises.h"
#include "blocks/finish-gram.h"
#include "cpu/refine.h"

namespace quantd {
namespace {

class GramSumTask : public Promised {
 public:
  using Promised::Promised;

  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    const bool fits = Take(fields.Get("into"), into_) && into_.size() % sizeof(float) == 0 &&
                      Take(fields.Get("added"), into_.size(), added_);
    return fits ? "" : "the sums do not fit";
  }

  void Run(Worker&) override { AddGram(added_, into_.size() / sizeof(float), into_.data()); }

 private:
  std::span<uint8_t> into_;
  const uint8_t* added_ = nullptr;
};

class GramTask : public Promised {
 public:
  using Promised::Promised;

  // Returns an empty string, or what is wrong with the job.
  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    width_ = fields.Integer("width", kWidthMax);
    if (!fields.fits) return "width does not fit";
    const Napi::Value damping = fields.Get("damping");
    if (!damping.IsNumber()) return "damping is not a number";
    damping_ = damping.As<Napi::Number>().DoubleValue();
    if (!Take(fields.Get("triangle"), sizeof(float) * Triangle(width_), triangle_)) {
      return "triangle does not fit";
    }
    return Take(fields.Get("square"), 2 * width_ * width_, square_) ? "" : "square does not fit";
  }

  void Run(Worker&) override { FinishGram(triangle_, width_, damping_, square_); }

 private:
  // Keeps the sizes far from overflow.
  static constexpr size_t kWidthMax = 1 << 20;

  size_t width_ = 0;
  double damping_ = 0;
  const uint8_t* triangle_ = nullptr;
  uint8_t* square_ = nullptr;
};

}  // namespace
}  // namespace quantd

#endif
