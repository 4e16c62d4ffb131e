// Copies a large buffer for JavaScript, whose thread would otherwise take the page faults.
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_COPY_TASK_H_
#define QUANTD_ADDON_COPY_TASK_H_

#include <napi.h>

#include <algorithm>
#include <string>

#include "addon/layer-spec.h"
#include "addon/promises.h"

namespace quantd {
namespace {

class CopyTask : public Promised {
 public:
  using Promised::Promised;

  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    const bool fits = Take(fields.Get("into"), into_) && Take(fields.Get("from"), into_.size(), from_);
    return fits ? "" : "the buffers overlap, or differ in length";
  }

  void Run(Worker&) override { std::copy_n(from_, into_.size(), into_.data()); }

 private:
  std::span<uint8_t> into_;
  const uint8_t* from_ = nullptr;
};

}  // namespace
}  // namespace quantd

#endif
