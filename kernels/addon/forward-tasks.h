// The tasks of the forward pass: each reads its arguments from JavaScript, runs on a thread, and settles a promise.
// Read next: forward-pass.h, which submits them.
#ifndef QUANTD_ADDON_FORWARD_TASKS_H_
#define QUANTD_ADDON_FORWARD_TASKS_H_

#include <string.h>

#include <utility>

#include "addon/layer-spec.h"
#include "addon/system-calls.h"
#include "cpu/backward/tuned-layer.h"
#include "cpu/executor/executor.h"
#include "system/stopwatch.h"

namespace quantd {
namespace {

// What every task of the forward pass works with.
struct ForwardTools {
  const Kernels* kernels;  // For what does not depend on the set: widening, finding NaN.
  const ForwardKernels* forward;
  const BackwardKernels* backward;
  Team* team;
  BufferPool* pool;
};

// Layers by the number that JavaScript knows them by. A task in progress keeps a reference to its
// own.
using PreparedLayers = std::map<size_t, std::shared_ptr<const PreparedLayer>>;

class ForwardTask : public Promised {
 public:
  ForwardTask(Napi::Env env, const ForwardTools& tools) : Promised(env), tools_(tools) {}

 protected:
  // Rejects with a load error: {errno, syscall, weight, piece} or {weight, element}. Returns false
  // if there is none.
  bool RejectLoad(Napi::Env env, const LoadReply& reply) {
    if (!reply.stopped && reply.file.error == 0 && !reply.not_finite) return false;
    // If the task was not cancelled, the object was closed.
    auto error = Napi::Error::New(env, reply.stopped ? kClosed : "cannot load a weight");
    if (reply.stopped) {
      deferred.Reject(error.Value());
      return true;
    }
    if (reply.file.error != 0) {
      error.Set("errno", Napi::Number::New(env, reply.file.error));
      error.Set("syscall", Napi::String::New(env, reply.file.syscall));
      error.Set("piece", static_cast<double>(reply.piece));
    } else {
      error.Set("element", static_cast<double>(reply.element));
    }
    error.Set("weight", static_cast<double>(reply.weight));
    deferred.Reject(error.Value());
    return true;
  }

  const ForwardTools tools_;
};

class PrepareTask : public ForwardTask {
 public:
  PrepareTask(Napi::Env env, const ForwardTools& tools, PreparedLayers& layers, size_t& last)
      : ForwardTask(env, tools), layers_(layers), last_(last) {}

  std::string Read(const Napi::Value& argument) { return ReadLayer(argument, layer_->spec); }

  void Run(Worker&) override {
    reply_ = LoadWeights(layer_->spec, *tools_.kernels, *tools_.forward, *tools_.team, stop,
                         layer_->loaded);
  }

  // The number of the layer.
  void Settle(Napi::Env env) override {
    if (RejectLoad(env, reply_)) return;
    layers_[++last_] = layer_;
    deferred.Resolve(Napi::Number::New(env, static_cast<double>(last_)));
  }

 private:
  PreparedLayers& layers_;
  size_t& last_;
  const std::shared_ptr<PreparedLayer> layer_ = std::make_shared<PreparedLayer>();
  LoadReply reply_;
};

// Frees all layers and idle buffers. Unmapping a gigabyte takes a tenth of a second or more.
class UnloadTask : public ForwardTask {
 public:
  UnloadTask(Napi::Env env, const ForwardTools& tools, PreparedLayers& layers)
      : ForwardTask(env, tools), layers_(std::exchange(layers, {})) {}

  std::string Read(const Napi::Value&) { return ""; }

  void Run(Worker&) override {
    layers_.clear();
    tools_.pool->Clear();
  }

 private:
  PreparedLayers layers_;
};

// A micro-batch that passes a prepared layer.
class LayerTask : public ForwardTask {
 public:
  LayerTask(Napi::Env env, const ForwardTools& tools, const PreparedLayers& layers)
      : ForwardTask(env, tools), layers_(layers) {}

  // Indexes of bad chunks, or an error, with `shrunk` where a file is to blame.
  void Settle(Napi::Env env) override {
    if (reply_.stopped || reply_.file_shrunk) {
      // If the task was not cancelled, the object was closed.
      auto error = Napi::Error::New(env, reply_.stopped ? kClosed : "a file became shorter");
      if (reply_.file_shrunk) error.Set("shrunk", Napi::Boolean::New(env, true));
      deferred.Reject(error.Value());
      return;
    }
    auto bad = Napi::Array::New(env, reply_.bad.size());
    for (uint32_t i = 0; i < reply_.bad.size(); ++i) bad[i] = Napi::Number::New(env, reply_.bad[i]);
    deferred.Resolve(bad);
  }

 protected:
  // {layer, chunks, positions, state: in the order of its registers}
  std::string ReadUbatch(Fields& fields) {
    const size_t number = fields.Integer("layer");
    request_.chunks = fields.Integer("chunks", kTokensMax);
    request_.positions = fields.Integer("positions", kTokensMax);
    if (!fields.fits) return "layer, chunks or positions is no whole number";
    const auto found = layers_.find(number);
    if (found == layers_.end()) return "the layer is closed";
    layer_ = found->second;
    const std::string wrong = CheckUbatch(layer_->spec, request_.chunks, request_.positions);
    if (!wrong.empty()) return wrong;
    return ReadState(fields.Get("state"), request_.state) ? "" : "state does not fit";
  }

  bool ReadState(const Napi::Value& value, std::vector<float*>& state) {
    std::vector<size_t> widths;
    for (const RegisterSpec& spec : layer_->spec.registers) {
      if (spec.is_state) widths.push_back(spec.width);
    }
    const size_t tokens = request_.chunks * request_.positions;
    const bool fits = ReadList(value, [&](const Napi::Value& entry) {
      const size_t index = state.size();
      return index < widths.size() && Take(entry, tokens * widths[index], state.emplace_back());
    });
    return fits && state.size() == widths.size();
  }

  std::shared_ptr<const PreparedLayer> layer_;
  UbatchRequest request_ = {};
  UbatchReply reply_;

 private:
  const PreparedLayers& layers_;
};

class RunTask : public LayerTask {
 public:
  using LayerTask::LayerTask;

  // A micro-batch, and {scratch, sums?, rounded?}
  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    const std::string wrong = ReadUbatch(fields);
    return wrong.empty() ? ReadScratchAndRest(fields) : wrong;
  }

  void Run(Worker&) override {
    const CpuStopwatch running;
    reply_ = RunLayer(*layer_, *tools_.kernels, *tools_.forward, *tools_.team, request_, stop);
    spent.compute = running.Seconds();
  }

 protected:
  std::string ReadScratchAndRest(Fields& fields) {
    const size_t wanted = ScratchBytes(*layer_, *tools_.forward, tools_.team->size(),
                                       request_.chunks, request_.positions);
    std::span<uint8_t> scratch;
    if (!Take(fields.Get("scratch"), scratch) || scratch.size() < wanted) return "scratch does not fit";
    request_.scratch = scratch.data();
    return ReadRoundedAndSums(fields);
  }

  std::string ReadRoundedAndSums(Fields& fields) {
    const auto read_rounded = [&](const Napi::Value& entry) {
      size_t& index = request_.rounded.emplace_back();
      return ReadInteger(entry, 0, layer_->spec.weights.size() - 1.0, index) &&
             layer_->loaded.weights[index].type != WeightType::kF16;
    };
    if (fields.Has("rounded") && !ReadList(fields.Get("rounded"), read_rounded)) {
      return "rounded names no weights that can be rounded";
    }
    if (!fields.Has("sums")) return "";
    if (!Take(fields.Get("sums"), SumsBytes(layer_->spec), request_.sums)) return "sums does not fit";
    const bool is_aligned = reinterpret_cast<uintptr_t>(request_.sums) % sizeof(float) == 0;
    return is_aligned || !HasGram(layer_->spec) ? "" : "sums is not aligned";
  }
};

class TunedTask : public LayerTask {
 public:
  using LayerTask::LayerTask;

  // A micro-batch of one chunk, and {factors: {values?, gradients?} for each weight, gradients?}
  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    const std::string wrong = ReadUbatch(fields);
    if (!wrong.empty()) return wrong;
    if (request_.chunks != 1) return "chunks is not 1";
    tuned_ = {request_.positions, request_.state, {}, {}};
    if (fields.Has("gradients") && !ReadState(fields.Get("gradients"), tuned_.gradients)) {
      return "gradients do not fit";
    }
    const auto read = [&](const Napi::Value& entry) { return ReadFactorsOfWeight(entry); };
    if (!ReadList(fields.Get("factors"), read)) return "factors do not fit";
    return CheckTuned(*layer_, tuned_.factors);
  }

  void Run(Worker&) override {
    reply_.file_shrunk = !layer_->loaded.AreIntact();
    if (reply_.file_shrunk) return;
    RunTunedLayer(*layer_, *tools_.forward, *tools_.backward, *tools_.team, *tools_.pool, tuned_, stop);
    reply_.stopped = stop.load();
  }

 private:
  bool ReadFactorsOfWeight(const Napi::Value& entry) {
    Fields fields(entry);
    Factors& factors = tuned_.factors.emplace_back();
    if (!fields.Has("values")) return fields.fits;
    std::span<const float> values;
    if (!Take(fields.Get("values"), values)) return false;
    factors = {values.size(), values.data(), nullptr};
    const bool is_backward = !tuned_.gradients.empty();
    return !is_backward || Take(fields.Get("gradients"), values.size(), factors.gradients);
  }

  TunedRequest tuned_ = {};
};

class EmbedTask : public ForwardTask {
 public:
  using ForwardTask::ForwardTask;

  // {table, tokens, factor, into, isRounded?}
  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    if (!ReadWeight(fields.Get("table"), request_.table)) return "table does not fit";
    // As the one weight of a layer without operations.
    LayerSpec layer = {};
    layer.weights.push_back(request_.table);
    const std::string wrong = CheckLayer(layer);
    if (!wrong.empty()) return wrong;
    request_.factor = fields.Real("factor");
    request_.is_rounded = fields.Has("isRounded") && fields.Truth("isRounded");
    if (!fields.fits || request_.table.matrices != 1 || request_.table.form.has_scales_apart ||
        request_.table.joined != kNone) {
      return "table or factor does not fit";
    }
    std::span<const int32_t> tokens;
    if (!ReadArray(fields.Get("tokens"), tokens) || tokens.size() > kTokensMax) {
      return "tokens do not fit";
    }
    request_.tokens.assign(tokens.begin(), tokens.end());
    for (const uint32_t token : request_.tokens) {
      // A negative value becomes a large one.
      if (token >= request_.table.rows) return "tokens are not in the table";
    }
    const size_t numbers = tokens.size() * request_.table.columns;
    return Take(fields.Get("into"), numbers, request_.into) ? "" : "into does not fit";
  }

  void Run(Worker&) override {
    reply_ = Embed(request_, *tools_.kernels, *tools_.forward, *tools_.team, stop);
  }

  void Settle(Napi::Env env) override {
    if (!RejectLoad(env, reply_)) deferred.Resolve(env.Undefined());
  }

 private:
  EmbedRequest request_ = {};
  LoadReply reply_;
};

}  // namespace
}  // namespace quantd

#endif
