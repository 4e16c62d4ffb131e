// Exposes the forward pass to JavaScript: prepares and runs layers, and looks up embeddings.
//
//   new ForwardKernels({threads, isa?}) ──▶ prepare(layer), run(job), runTuned(job), embed(job) ──▶ promises
//
// One task at a time, on a thread of its own that shares each loop with a team. Part of addon.cpp,
// split out for length. Read next: forward-tasks.h, executor.h.
#ifndef QUANTD_ADDON_FORWARD_PASS_H_
#define QUANTD_ADDON_FORWARD_PASS_H_

#include "addon/forward-tasks.h"
#include "cpu/dispatch.h"
#include "cpu/executor/executor.h"
#include "cpu/forward/forward-dispatch.h"
#include "contract/forward-self-test.h"
#include "contract/integer-self-test.h"
#include "contract/suite.h"
#include "cpu/back-end.h"

namespace quantd {
namespace {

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
                        InstanceMethod<&ForwardBorder::Unload>("unload"),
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

  Napi::Value Unload(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<UnloadTask>(call.Env(), tools_, layers_), call[0]).promise;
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
