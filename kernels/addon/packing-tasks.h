// Packs and unpacks a block of weights for JavaScript, in place (TransferKernels in daemon/ports/kernels.ts).
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_PACKING_TASKS_H_
#define QUANTD_ADDON_PACKING_TASKS_H_

#include <napi.h>

#include <string>

#include "addon/layer-spec.h"
#include "addon/promises.h"
#include "transfer/packed-weights.h"

namespace quantd {
namespace {

class PackingTask : public Promised {
 public:
  using Promised::Promised;

  std::string Read(const Napi::Value& array) {
    return Take(array, block_) && !block_.empty() ? "" : "block does not fit";
  }

 protected:
  uint8_t* BorrowBuffer(Worker& worker) const {
    if (worker.read_buffer.size() < block_.size()) worker.read_buffer.resize(block_.size());
    return worker.read_buffer.data();
  }

  std::span<uint8_t> block_;
  size_t packed_size_ = 0;
};

class PackTask : public PackingTask {
 public:
  using PackingTask::PackingTask;

  void Run(Worker& worker) override {
    uint8_t* const packed = BorrowBuffer(worker);
    packed_size_ = PackWeights(block_.data(), block_.size(), packed);
    memcpy(block_.data(), packed, packed_size_);
  }

  void Settle(Napi::Env env) override {
    if (packed_size_ == 0) return deferred.Resolve(env.Undefined());
    deferred.Resolve(Napi::Number::New(env, static_cast<double>(packed_size_)));
  }
};

class UnpackTask : public PackingTask {
 public:
  using PackingTask::PackingTask;

  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    const std::string wrong = PackingTask::Read(fields.Get("block"));
    if (!wrong.empty()) return wrong;
    packed_size_ = fields.Integer("packedBytes", block_.size());
    return fields.fits ? "" : "packedBytes does not fit";
  }

  void Run(Worker& worker) override {
    uint8_t* const packed = BorrowBuffer(worker);
    memcpy(packed, block_.data(), packed_size_);
    is_valid_ = UnpackWeights(packed, packed_size_, block_.data(), block_.size());
  }

  void Settle(Napi::Env env) override { deferred.Resolve(Napi::Boolean::New(env, is_valid_)); }

 private:
  bool is_valid_ = false;
};

}  // namespace
}  // namespace quantd

#endif
