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
    const Napi::Value into = fields.Get("into");
    const Napi::Value added = fields.Get("added");
    const bool fits = ReadBytes(into, into_).empty() && ReadBytes(added, added_).empty() &&
                      into_.size == added_.size && into_.size % sizeof(float) == 0;
    if (!fits || Overlap(into_, added_)) return "the sums do not fit";
    Keep(into, into_);
    Keep(added, added_);
    return "";
  }

  void Run(Worker&) override { AddGram(added_.data, into_.size / sizeof(float), into_.data); }

  void Settle(Napi::Env env) override { deferred.Resolve(env.Undefined()); }

 private:
  Bytes into_ = {};
  Bytes added_ = {};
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
    const bool fits = Take(fields.Get("square"), 2 * width_ * width_, square_);
    return fits && !Overlap(triangle_, square_) ? "" : "square does not fit";
  }

  void Run(Worker&) override { FinishGram(triangle_.data, width_, damping_, square_.data); }

  void Settle(Napi::Env env) override { deferred.Resolve(env.Undefined()); }

 private:
  // Keeps the sizes far from overflow.
  static constexpr size_t kWidthMax = 1 << 20;

  bool Take(const Napi::Value& array, size_t size, Bytes& bytes) {
    if (!ReadBytes(array, bytes).empty() || bytes.size != size) return false;
    Keep(array, bytes);
    return true;
  }

  size_t width_ = 0;
  double damping_ = 0;
  Bytes triangle_ = {};
  Bytes square_ = {};
};

}  // namespace
}  // namespace quantd

#endif
