// The Node-API binding: this folder is the only code that knows about JavaScript.
//
//   new Kernels({threads, isa?}) ──▶ quantize(job), sha256(bytes), sha256File(path), …  ──▶ promises
//
// Every argument is checked here, because a kernel checks nothing: an invalid one rejects the
// promise with a TypeError. Buffers are referenced while a task uses them; their owner must neither
// write nor transfer them until the promise settles. Read next: promises.h, quantize-tasks.h,
// digests.h, forward-pass.h, system-calls.h.
#include <napi.h>

#include <memory>
#include <string>

#include "addon/copy-task.h"
#include "addon/digests.h"
#include "addon/errors-task.h"
#include "addon/forward-pass.h"
#include "addon/gpu.h"
#include "addon/gram-task.h"
#include "addon/merge-task.h"
#include "addon/packing-tasks.h"
#include "addon/quantize-tasks.h"
#include "addon/system-calls.h"
#include "cpu/dispatch.h"
#include "contract/self-test.h"
#include "system/system.h"

namespace quantd {
namespace {

// A thread pool and its kernel table.
class Border : public Promising<Border> {
 public:
  static Napi::Function Define(Napi::Env env) {
    return DefineClass(env, "Kernels",
                       {InstanceMethod<&Border::Start<QuantizeTask>>("quantize"),
                        InstanceMethod<&Border::Start<MergeTask>>("merge"),
                        InstanceMethod<&Border::Start<CopyTask>>("copy"),
                        InstanceMethod<&Border::Start<GramSumTask>>("addGram"),
                        InstanceMethod<&Border::Start<GramTask>>("finishGram"),
                        InstanceMethod<&Border::Start<ErrorsTask>>("sumErrors"),
                        InstanceMethod<&Border::Start<ExtentSumTask>>("sumExtent"),
                        InstanceMethod<&Border::Start<PackTask>>("packWeights"),
                        InstanceMethod<&Border::Start<UnpackTask>>("unpackWeights"),
                        InstanceMethod<&Border::Start<BytesHashTask>>("sha256"),
                        InstanceMethod<&Border::Start<FileChecksumTask>>("checksum"),
                        InstanceMethod<&Border::StartCancellable<FileHashTask>>("sha256File"),
                        InstanceMethod<&Border::StartCancellable<PiecesHashTask>>("sha256Pieces"),
                        InstanceMethod<&Border::Start<PiecesStepTask>>("sha256Step"),
                        InstanceMethod<&Border::CancelTask>("cancel"),
                        InstanceMethod<&Border::BytesDone>("bytesDone"),
                        InstanceMethod<&Border::Memory>("memory"),
                        InstanceMethod<&Border::PageOffset>("pageOffset"),
                        InstanceMethod<&Border::SelfTest>("selfTest"),
                        InstanceMethod<&Border::Close>("close"),
                        InstanceAccessor<&Border::Spending>("spent"),
                        InstanceAccessor<&Border::Info>("info")});
  }

  explicit Border(const Napi::CallbackInfo& call) : Promising<Border>(call) {
    const Napi::Env env = call.Env();
    size_t threads = 0;
    std::string isa;
    if (!ReadOptions(call[0], threads, isa)) return;
    kernels_ = PickKernels(isa.empty() ? nullptr : isa.c_str());
    if (kernels_ == nullptr) {
      ThrowUnavailable(env, isa);
      return;
    }
    threads_ = static_cast<uint32_t>(threads);
    Open(env, "quantd kernels", threads_);
  }

  ~Border() override { Shut(Env()); }

 private:
  template <typename Kind>
  std::unique_ptr<Kind> Create() {
    if constexpr (std::is_constructible_v<Kind, Napi::Env>) {
      return std::make_unique<Kind>(Env());
    } else {
      return std::make_unique<Kind>(Env(), *kernels_);
    }
  }

  template <typename Kind>
  Napi::Value Start(const Napi::CallbackInfo& call) {
    return Submit(Create<Kind>(), call[0]).promise;
  }

  template <typename Kind>
  Napi::Value StartCancellable(const Napi::CallbackInfo& call) {
    return SubmitCancellable(Create<Kind>(), call[0]);
  }

  // A zeroed, page-aligned ArrayBuffer of the given size, for direct I/O.
  Napi::Value Memory(const Napi::CallbackInfo& call) {
    const Napi::Env env = call.Env();
    size_t size = 0;
    if (!ReadInteger(call[0], 1, kMemoryMax, size)) {
      Napi::TypeError::New(env, "bytes is no size").ThrowAsJavaScriptException();
      return env.Undefined();
    }
    void* const memory = os::MapZeros(size);
    if (memory == nullptr) {
      Napi::Error::New(env, "no memory").ThrowAsJavaScriptException();
      return env.Undefined();
    }
    // This also means fewer segments per disk request.
    os::AdviseHugePages(memory, size);
    return WrapMapping(env, memory, size);
  }

  // The offset of an array from the start of its page.
  Napi::Value PageOffset(const Napi::CallbackInfo& call) {
    std::span<const uint8_t> bytes;
    if (!ReadArray(call[0], bytes)) {
      Napi::TypeError::New(call.Env(), "bytes do not fit").ThrowAsJavaScriptException();
      return call.Env().Undefined();
    }
    return Napi::Number::New(call.Env(), reinterpret_cast<uintptr_t>(bytes.data()) % kPageBytes);
  }

  Napi::Value CancelTask(const Napi::CallbackInfo& call) { return Cancel(call); }

  Napi::Value BytesDone(const Napi::CallbackInfo& call) {
    const Task* task = InFlight(call[0]);
    return Napi::Number::New(call.Env(), task ? static_cast<double>(task->bytes_done) : 0);
  }

  // Undefined when every kernel in use gives what is stored; otherwise the name of one that fails.
  Napi::Value SelfTest(const Napi::CallbackInfo& call) {
    const char* wrong = RunSelfTest(*kernels_);
    if (wrong == nullptr) return call.Env().Undefined();
    return Napi::String::New(call.Env(), wrong);
  }

  // [{type, plain, weighted}]: which types can be quantized without an imatrix, and which use one.
  static Napi::Array ListQuantizers(Napi::Env env, const Kernels& kernels) {
    auto list = Napi::Array::New(env);
    for (uint32_t format = 0; format < kFormatCount; ++format) {
      const Quantizer& quantizer = kernels.make[format];
      if (quantizer.plain == nullptr && quantizer.weighted == nullptr) continue;
      auto entry = Napi::Object::New(env);
      entry.Set("type", kFormats[format].id);
      entry.Set("plain", quantizer.plain != nullptr);
      entry.Set("weighted", quantizer.weighted != nullptr);
      list.Set(list.Length(), entry);
    }
    return list;
  }

  Napi::Value Info(const Napi::CallbackInfo& call) {
    const Napi::Env env = call.Env();
    auto info = Napi::Object::New(env);
    auto isas = Napi::Array::New(env);
    for (const Kernels* const* row = RunnableKernels(); *row != nullptr; ++row) {
      isas.Set(isas.Length(), (*row)->isa);
    }
    info.Set("isa", kernels_->isa);
    info.Set("isas", isas);
    info.Set("threads", threads_);
    info.Set("sha256", FastestSha256().name);
    info.Set("quantizers", ListQuantizers(env, *kernels_));
    return info;
  }

  // In seconds.
  Napi::Value Spending(const Napi::CallbackInfo& call) {
    auto spent = Napi::Object::New(call.Env());
    spent.Set("compute", SpentSoFar().compute);
    spent.Set("hash", SpentSoFar().hash);
    spent.Set("digest", SpentSoFar().digest);
    spent.Set("wait", SpentSoFar().wait);
    return spent;
  }

  Napi::Value Close(const Napi::CallbackInfo& call) {
    Shut(call.Env());
    return call.Env().Undefined();
  }

  // More than a task ever needs; keeps sizes far from overflow.
  static constexpr double kMemoryMax = 1099511627776.0;  // 2^40.
  // The disk block size, of which the page size is a multiple.
  static constexpr uintptr_t kPageBytes = 4096;

  const Kernels* kernels_ = nullptr;
  uint32_t threads_ = 0;
};

Napi::Object Initialize(Napi::Env env, Napi::Object exports) {
  exports.Set("Kernels", Border::Define(env));
  exports.Set("ForwardKernels", ForwardBorder::Define(env));
  exports.Set("openScratchSizes", Napi::Function::New<OpenScratchSizes>(env));
  ExportGpu(env, exports);
  ExportSystemCalls(env, exports);
  return exports;
}

}  // namespace
}  // namespace quantd

static Napi::Object InitializeAddon(Napi::Env env, Napi::Object exports) {
  return quantd::Initialize(env, exports);
}

NODE_API_MODULE(quantd, InitializeAddon)
