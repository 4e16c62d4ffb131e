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
                       {InstanceMethod<&Border::Quantize>("quantize"),
                        InstanceMethod<&Border::Merge>("merge"),
                        InstanceMethod<&Border::GramSum>("addGram"),
                        InstanceMethod<&Border::Gram>("finishGram"),
                        InstanceMethod<&Border::SumErrors>("sumErrors"),
                        InstanceMethod<&Border::SumExtent>("sumExtent"),
                        InstanceMethod<&Border::Pack>("packWeights"),
                        InstanceMethod<&Border::Unpack>("unpackWeights"),
                        InstanceMethod<&Border::HashBytes>("sha256"),
                        InstanceMethod<&Border::ChecksumParts>("checksum"),
                        InstanceMethod<&Border::HashFileAt>("sha256File"),
                        InstanceMethod<&Border::HashPiecesAt>("sha256Pieces"),
                        InstanceMethod<&Border::HashStep>("sha256Step"),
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
    size_t codes = 0;
    sha256_ = RunnableSha256(&codes);
    threads_ = static_cast<uint32_t>(threads);
    Open(env, "quantd kernels", threads_);
  }

  ~Border() override { Shut(Env()); }

 private:
  Napi::Value Quantize(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<QuantizeTask>(call.Env(), *kernels_, Codes()), call[0]).promise;
  }

  Napi::Value Merge(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<MergeTask>(call.Env(), *kernels_), call[0]).promise;
  }

  Napi::Value GramSum(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<GramSumTask>(call.Env()), call[0]).promise;
  }

  Napi::Value Gram(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<GramTask>(call.Env()), call[0]).promise;
  }

  Napi::Value SumErrors(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<ErrorsTask>(call.Env(), *kernels_), call[0]).promise;
  }

  Napi::Value SumExtent(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<ExtentSumTask>(call.Env(), Codes()), call[0]).promise;
  }

  Napi::Value Pack(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<PackTask>(call.Env()), call[0]).promise;
  }

  Napi::Value Unpack(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<UnpackTask>(call.Env()), call[0]).promise;
  }

  Napi::Value HashBytes(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<BytesHashTask>(call.Env(), *sha256_), call[0]).promise;
  }

  Napi::Value ChecksumParts(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<FileChecksumTask>(call.Env(), *sha256_), call[0]).promise;
  }

  Napi::Value HashFileAt(const Napi::CallbackInfo& call) {
    return SubmitCancellable(std::make_unique<FileHashTask>(call.Env(), *sha256_), call[0]);
  }

  Napi::Value HashPiecesAt(const Napi::CallbackInfo& call) {
    return SubmitCancellable(std::make_unique<PiecesHashTask>(call.Env(), Codes()), call[0]);
  }

  Napi::Value HashStep(const Napi::CallbackInfo& call) {
    return Submit(std::make_unique<PiecesStepTask>(call.Env(), Codes()), call[0]).promise;
  }

  DigestCodes Codes() const {
    size_t count = 0;
    return {*sha256_, RunnableChecksums(&count)[0]};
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
    Bytes bytes = {};
    const std::string wrong = ReadBytes(call[0], bytes);
    if (!wrong.empty()) {
      Napi::TypeError::New(call.Env(), "bytes " + wrong).ThrowAsJavaScriptException();
      return call.Env().Undefined();
    }
    return Napi::Number::New(call.Env(), reinterpret_cast<uintptr_t>(bytes.data) % kPageBytes);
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
    info.Set("sha256", sha256_->name);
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
  const Sha256Code* sha256_ = nullptr;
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
