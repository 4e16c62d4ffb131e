// Exposes the forward pass to JavaScript: prepares and runs layers, and looks up embeddings.
//
//   new ForwardKernels({threads, isa?}) ──▶ prepare(layer), run(job), runTuned(job), embed(job) ──▶ promises
//
// One task at a time, on a thread of its own that shares each loop with a team. Part of addon.cpp,
// split out for length. Read next: layer-spec.h, executor.h.
#ifndef QUANTD_ADDON_FORWARD_PASS_H_
#define QUANTD_ADDON_FORWARD_PASS_H_

#include <string.h>

#include "addon/layer-spec.h"
#include "cpu/backward/tuned-layer.h"
#include "cpu/dispatch.h"
#include "cpu/executor/executor.h"
#include "cpu/forward/forward-dispatch.h"
#include "contract/forward-self-test.h"
#include "contract/integer-self-test.h"
#include "system/stopwatch.h"
#include "addon/system-calls.h"
#include "contract/suite.h"
#include "cpu/back-end.h"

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
    const std::string state_error = ReadState(fields.Get("state"), request_.state);
    return state_error.empty() ? "" : "state " + state_error;
  }

  std::string ReadState(const Napi::Value& value, std::vector<float*>& state) {
    std::vector<size_t> widths;
    for (const RegisterSpec& spec : layer_->spec.registers) {
      if (spec.is_state) widths.push_back(spec.width);
    }
    const size_t tokens = request_.chunks * request_.positions;
    std::string wrong;
    const bool is_list = ReadList(value, [&](const Napi::Value& entry) {
      Bytes bytes = {};
      wrong = ReadMemory(entry, napi_float32_array, bytes);
      if (!wrong.empty()) return false;
      const size_t index = state.size();
      if (index >= widths.size()) return false;
      if (bytes.size != tokens * widths[index] * sizeof(float)) return false;
      state.push_back(reinterpret_cast<float*>(bytes.data));
      return Take(entry, bytes);
    });
    if (!wrong.empty()) return wrong;
    return is_list && state.size() == widths.size() ? "" : "has wrong lengths";
  }

  // False if the memory belongs to another buffer of the job.
  bool Take(const Napi::Value& array, const Bytes& bytes) {
    for (const Bytes& other : taken_) {
      if (Overlap(bytes, other)) return false;
    }
    taken_.push_back(bytes);
    Keep(array, bytes);
    return true;
  }

  std::shared_ptr<const PreparedLayer> layer_;
  UbatchRequest request_ = {};
  UbatchReply reply_;

 private:
  const PreparedLayers& layers_;
  std::vector<Bytes> taken_;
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
    Bytes scratch = {};
    const Napi::Value memory = fields.Get("scratch");
    const std::string wrong = ReadBytes(memory, scratch);
    if (!wrong.empty()) return "scratch " + wrong;
    const size_t wanted = ScratchBytes(*layer_, *tools_.forward, tools_.team->size(),
                                       request_.chunks, request_.positions);
    if (scratch.size < wanted) return "scratch is too short";
    request_.scratch = scratch.data;
    if (!Take(memory, scratch)) return "scratch overlaps another buffer of the job";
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
    const Napi::Value wanted_sums = fields.Get("sums");
    if (wanted_sums.IsUndefined()) return "";
    Bytes sums = {};
    const std::string bad = ReadBytes(wanted_sums, sums);
    if (!bad.empty()) return "sums " + bad;
    if (sums.size != SumsBytes(layer_->spec)) return "sums has a wrong length";
    if (reinterpret_cast<uintptr_t>(sums.data) % sizeof(float) != 0 && HasGram(layer_->spec)) {
      return "sums is not aligned";
    }
    request_.sums = sums.data;
    return Take(wanted_sums, sums) ? "" : "sums overlaps another buffer of the job";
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
    if (fields.Has("gradients")) {
      const std::string bad = ReadState(fields.Get("gradients"), tuned_.gradients);
      if (!bad.empty()) return "gradients " + bad;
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
    const auto read = [&](const Napi::Value& array, Bytes& bytes) {
      return ReadMemory(array, napi_float32_array, bytes).empty() && Take(array, bytes);
    };
    Bytes values = {}, gradients = {};
    if (!read(fields.Get("values"), values)) return false;
    const bool is_backward = !tuned_.gradients.empty();
    if (is_backward && (!read(fields.Get("gradients"), gradients) || gradients.size != values.size)) {
      return false;
    }
    factors = {values.size / sizeof(float), reinterpret_cast<const float*>(values.data),
               reinterpret_cast<float*>(gradients.data)};
    return true;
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
    const std::string lost = ReadTokens(fields.Get("tokens"));
    if (!lost.empty()) return "tokens " + lost;
    const Napi::Value array = fields.Get("into");
    Bytes into = {};
    const std::string bad = ReadMemory(array, napi_float32_array, into);
    if (!bad.empty()) return "into " + bad;
    const size_t numbers = request_.tokens.size() * request_.table.columns;
    if (into.size != numbers * sizeof(float)) return "into has a wrong length";
    request_.into = reinterpret_cast<float*>(into.data);
    Keep(array, into);
    return "";
  }

  void Run(Worker&) override {
    reply_ = Embed(request_, *tools_.kernels, *tools_.forward, *tools_.team, stop);
  }

  void Settle(Napi::Env env) override {
    if (!RejectLoad(env, reply_)) deferred.Resolve(env.Undefined());
  }

 private:
  std::string ReadTokens(const Napi::Value& value) {
    Bytes bytes = {};
    const std::string wrong = ReadMemory(value, napi_int32_array, bytes);
    if (!wrong.empty()) return wrong;
    const size_t count = bytes.size / sizeof(int32_t);
    if (count > kTokensMax) return "are too many";
    request_.tokens.resize(count);
    if (count > 0) memcpy(request_.tokens.data(), bytes.data, bytes.size);
    for (const uint32_t token : request_.tokens) {
      // A negative value becomes a large one.
      if (token >= request_.table.rows) return "are not in the table";
    }
    return "";
  }

  EmbedRequest request_ = {};
  LoadReply reply_;
};

// Without a name, the set that quantizes fastest. Null if this CPU cannot run it.
const ForwardKernels* PickForwardOrBest(const std::string& isa) {
  const Kernels* const best = PickKernels(nullptr);
  return PickForward(isa.empty() && best != nullptr ? best->isa : isa.c_str());
}

// (layer, isa) ──▶ a function from {chunks, positions, threads} to ScratchBytes. It opens
// no weights. Plans ask about a layer many times, so the layer is read only once.
Napi::Value OpenScratchSizes(const Napi::CallbackInfo& call) {
  const Napi::Env env = call.Env();
  const auto layer = std::make_shared<PreparedLayer>();
  if (const std::string wrong = ReadLayer(call[0], layer->spec); !wrong.empty()) {
    return ThrowTypeError(env, wrong.c_str());
  }
  layer->loaded.weights = DescribeWeights(layer->spec);
  const std::string isa = call[1].IsString() ? call[1].As<Napi::String>().Utf8Value() : "";
  const ForwardKernels* const forward = PickForwardOrBest(isa);
  if (forward == nullptr) return ThrowTypeError(env, "no kernels for this instruction set");
  return Napi::Function::New(env, [layer, forward](const Napi::CallbackInfo& asked) -> Napi::Value {
    Fields size(asked[0]);
    const size_t chunks = size.Integer("chunks", kTokensMax);
    const size_t positions = size.Integer("positions", kTokensMax);
    const size_t threads = size.Integer("threads");
    if (!size.fits || threads == 0 || chunks * positions == 0 || chunks * positions > kTokensMax) {
      return ThrowTypeError(asked.Env(), "chunks, positions or threads is out of range");
    }
    const size_t bytes = ScratchBytes(*layer, *forward, threads, chunks, positions);
    return Napi::Number::New(asked.Env(), static_cast<double>(bytes));
  });
}

class ForwardBorder : public Promising<ForwardBorder> {
 public:
  static Napi::Function Define(Napi::Env env) {
    return DefineClass(env, "ForwardKernels",
                       {InstanceMethod<&ForwardBorder::Prepare>("prepare"),
                        InstanceMethod<&ForwardBorder::ScratchBytesOf>("scratchBytes"),
                        InstanceMethod<&ForwardBorder::RunUbatch>("run"),
                        InstanceMethod<&ForwardBorder::RunTuned>("runTuned"),
                        InstanceMethod<&ForwardBorder::Release>("release"),
                        InstanceMethod<&ForwardBorder::EmbedTokens>("embed"),
                        InstanceMethod<&ForwardBorder::CancelTask>("cancel"),
                        InstanceMethod<&ForwardBorder::SelfTest>("selfTest"),
                        InstanceMethod<&ForwardBorder::Close>("close"),
                        InstanceAccessor<&ForwardBorder::Info>("info")});
  }

  explicit ForwardBorder(const Napi::CallbackInfo& call) : Promising<ForwardBorder>(call) {
    const Napi::Env env = call.Env();
    size_t threads = 0;
    std::string isa;
    if (!ReadOptions(call[0], threads, isa)) return;
    tools_.kernels = PickKernels(nullptr);
    tools_.forward = PickForwardOrBest(isa);
    if (tools_.forward != nullptr) tools_.backward = PickBackward(*tools_.forward);
    if (tools_.backward == nullptr) {
      ThrowUnavailable(env, isa);
      return;
    }
    // The task's own thread is one of the team.
    if (!Open(env, "quantd forward", 1)) return;
    team_ = std::make_unique<Team>(static_cast<uint32_t>(threads));
    tools_.team = team_.get();
    tools_.pool = &buffers_;
    call.This().As<Napi::Object>().TypeTag(&kTag);
  }

  ~ForwardBorder() override { Shut(Env()); }

  // Null for any other value.
  static const ForwardBorder* From(const Napi::Value& value) {
    const bool is_one = value.IsObject() && value.As<Napi::Object>().CheckTypeTag(&kTag);
    return is_one ? Unwrap(value.As<Napi::Object>()) : nullptr;
  }
  const PreparedLayers& layers() const { return layers_; }

 private:
  static constexpr napi_type_tag kTag = {0x7175616e74642066, 0x6f72776172642031};

  void OnStopped() override {
    team_.reset();
    buffers_.Clear();
    layers_.clear();
  }

  Napi::Value Prepare(const Napi::CallbackInfo& call) {
    return SubmitCancellable(
        std::make_unique<PrepareTask>(call.Env(), tools_, layers_, last_layer_), call[0]);
  }

  Napi::Value RunUbatch(const Napi::CallbackInfo& call) {
    return SubmitCancellable(std::make_unique<RunTask>(call.Env(), tools_, layers_), call[0]);
  }

  Napi::Value RunTuned(const Napi::CallbackInfo& call) {
    return SubmitCancellable(std::make_unique<TunedTask>(call.Env(), tools_, layers_), call[0]);
  }

  Napi::Value EmbedTokens(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<EmbedTask>(call.Env(), tools_), call[0]).promise;
  }

  // (layer, chunks, positions); throws if they are invalid.
  Napi::Value ScratchBytesOf(const Napi::CallbackInfo& call) {
    const Napi::Env env = call.Env();
    size_t layer = 0;
    size_t chunks = 0;
    size_t positions = 0;
    const bool fits = ReadInteger(call[0], 0, kIntegerMax, layer) &&
                      ReadInteger(call[1], 0, kTokensMax, chunks) &&
                      ReadInteger(call[2], 0, kTokensMax, positions);
    const auto found = layers_.find(layer);
    const std::string wrong = !fits ? "chunks or positions is no whole number"
                              : !IsOpen() || found == layers_.end()
                                  ? "the layer is closed"
                                  : CheckUbatch(found->second->spec, chunks, positions);
    if (!wrong.empty()) {
      Napi::TypeError::New(env, wrong).ThrowAsJavaScriptException();
      return env.Undefined();
    }
    return Napi::Number::New(
        env, static_cast<double>(ScratchBytes(*found->second, *tools_.forward,
                                              tools_.team->size(), chunks, positions)));
  }

  Napi::Value Release(const Napi::CallbackInfo& call) {
    size_t layer = 0;
    if (ReadInteger(call[0], 0, kIntegerMax, layer)) layers_.erase(layer);
    return call.Env().Undefined();
  }

  Napi::Value CancelTask(const Napi::CallbackInfo& call) { return Cancel(call); }

  // Undefined when every operation gives what is stored; otherwise the name of one that fails.
  Napi::Value SelfTest(const Napi::CallbackInfo& call) {
    const char* wrong = RunForwardSelfTest(*tools_.forward);
    if (wrong == nullptr) wrong = RunIntegerSelfTest(*tools_.forward->integers);
    if (wrong == nullptr) wrong = RunBackwardSelfTest(*tools_.backward);
    Team alone(1);
    CpuBackEnd cpu(*tools_.kernels, *tools_.forward, alone);
    if (wrong == nullptr) wrong = RunQuickSuite(cpu);
    if (wrong == nullptr) return call.Env().Undefined();
    return Napi::String::New(call.Env(), wrong);
  }

  Napi::Value Info(const Napi::CallbackInfo& call) {
    const Napi::Env env = call.Env();
    auto info = Napi::Object::New(env);
    auto isas = Napi::Array::New(env);
    for (const ForwardKernels* const* row = RunnableForward(); *row != nullptr; ++row) {
      isas.Set(isas.Length(), (*row)->isa);
    }
    info.Set("isa", tools_.forward->isa);
    info.Set("integerIsa", tools_.forward->integers->isa);
    info.Set("isas", isas);
    info.Set("threads", team_ == nullptr ? 0 : team_->size());
    return info;
  }

  Napi::Value Close(const Napi::CallbackInfo& call) {
    Shut(call.Env());
    // Of tasks that had ended and were settled just now.
    layers_.clear();
    return call.Env().Undefined();
  }

  ForwardTools tools_ = {};
  std::unique_ptr<Team> team_;
  BufferPool buffers_;
  PreparedLayers layers_;
  size_t last_layer_ = 0;
};

}  // namespace
}  // namespace quantd

#endif
