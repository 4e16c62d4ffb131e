// Exposes a graphics card to JavaScript, and the loop of the process that drives it.
//
//   new Gpu({descriptor, threads, …}) ──▶ open(), run(job), refine(jobs), hash(name), time() ──▶ promises
//
// A promise is rejected with a `kind` once the card has failed. Only addon.cpp includes this file.
#ifndef QUANTD_ADDON_GPU_H_
#define QUANTD_ADDON_GPU_H_

#include <functional>

#include "addon/forward-pass.h"
#include "addon/quantize-tasks.h"
#include "addon/system-calls.h"
#include "contract/suite.h"
#include "cpu/back-end.h"
#include "gpu/card.h"
#include "gpu/link/driver.h"

namespace quantd {
namespace {

// Returns false if the card is fine.
bool RejectFailure(Napi::Env env, const gpu::Failure& failure, const Napi::Promise::Deferred& deferred) {
  if (failure.kind == gpu::Failure::kNone) return false;
  constexpr const char* kKinds[] = {"", "crash", "hang", "memory"};
  auto error = Napi::Error::New(env, failure.why);
  error.Set("kind", Napi::String::New(env, kKinds[failure.kind]));
  deferred.Reject(error.Value());
  return true;
}

// A task without buffers. What it runs returns the function that makes its result.
class CardTask : public Promised {
 public:
  using Result = std::function<Napi::Value(Napi::Env)>;

  CardTask(Napi::Env env, gpu::Card& card, std::function<Result()> run)
      : Promised(env), card_(card), run_(std::move(run)) {}

  std::string Read(const Napi::Value&) { return ""; }
  void Run(Worker&) override {
    result_ = run_();
    failure_ = card_.device().failure();
  }
  void Settle(Napi::Env env) override {
    if (!RejectFailure(env, failure_, deferred)) deferred.Resolve(result_(env));
  }

 private:
  gpu::Card& card_;
  const std::function<Result()> run_;
  Result result_;
  gpu::Failure failure_;
};

// Resolves with whether the card has run the micro-batch.
class CardLayerTask : public RunTask {
 public:
  CardLayerTask(Napi::Env env, const PreparedLayers& layers, gpu::Card& card)
      : RunTask(env, {}, layers), card_(card) {}

  // As a RunTask, but with `areSumsEmpty` and without scratch.
  std::string Read(const Napi::Value& argument) {
    Fields fields(argument);
    const std::string wrong = ReadUbatch(fields);
    if (!wrong.empty()) return wrong;
    request_.are_sums_empty = fields.Flag("areSumsEmpty");
    return ReadRoundedAndSums(fields);
  }
  void Run(Worker&) override {
    has_run_ = card_.RunLayer(layer_, request_, stop);
    failure_ = card_.device().failure();
  }
  void Settle(Napi::Env env) override {
    if (!RejectFailure(env, failure_, deferred)) deferred.Resolve(Napi::Boolean::New(env, has_run_));
  }

 private:
  gpu::Card& card_;
  bool has_run_ = false;
  gpu::Failure failure_;
};

// Resolves with whether the card has made the blocks of each job.
class CardJobsTask : public JobsTask {
 public:
  CardJobsTask(Napi::Env env, const Kernels& kernels, gpu::Card& card) : JobsTask(env, kernels), card_(card) {}

  std::string Read(const Napi::Value& argument) {
    std::string wrong;
    const bool is_list = ReadList(argument, [&](const Napi::Value& job) {
      request_ = {};
      wrong = ReadJob(job);
      if (!std::ranges::all_of(request_.targets, &Target::is_refined)) wrong = "a target is not refined";
      jobs_.push_back(std::move(request_));
      return wrong.empty();
    });
    return is_list || !wrong.empty() ? wrong : "jobs is no list";
  }
  void Run(Worker&) override {
    std::vector<const QuantizeRequest*> jobs;
    for (const QuantizeRequest& job : jobs_) jobs.push_back(&job);
    are_done_ = card_.Refine(jobs, stop);
    failure_ = card_.device().failure();
  }
  void Settle(Napi::Env env) override {
    if (RejectFailure(env, failure_, deferred)) return;
    auto list = Napi::Array::New(env);
    for (const bool is_done : are_done_) list.Set(list.Length(), is_done);
    deferred.Resolve(list);
  }

 private:
  gpu::Card& card_;
  std::vector<QuantizeRequest> jobs_;
  std::vector<bool> are_done_;
  gpu::Failure failure_;
};

gpu::Channel* MapChannel(Napi::Env env, Fields& options) {
  const size_t descriptor = options.Integer("descriptor", INT32_MAX);
  void* const memory = options.fits ? os::MapDescriptor(static_cast<int>(descriptor), sizeof(gpu::Channel)) : nullptr;
  if (memory == nullptr) Napi::Error::New(env, "the shared memory cannot be mapped").ThrowAsJavaScriptException();
  return static_cast<gpu::Channel*>(memory);
}

class GpuBorder : public Promising<GpuBorder> {
 public:
  static Napi::Function Define(Napi::Env env) {
    return DefineClass(env, "Gpu",
                       {InstanceMethod<&GpuBorder::OpenCard>("open"),
                        InstanceMethod<&GpuBorder::RunUbatch>("run"),
                        InstanceMethod<&GpuBorder::RefineJobs>("refine"),
                        InstanceMethod<&GpuBorder::HashSuiteCase>("hash"),
                        InstanceMethod<&GpuBorder::Time>("time"),
                        InstanceMethod<&GpuBorder::CancelTask>("cancel"),
                        InstanceMethod<&GpuBorder::Lose>("lose"),
                        InstanceMethod<&GpuBorder::Close>("close")});
  }

  // {descriptor, threads, isa?, patienceMs, launchOperations?}: the file has `gpuChannelBytes` zeros.
  explicit GpuBorder(const Napi::CallbackInfo& call) : Promising<GpuBorder>(call) {
    const Napi::Env env = call.Env();
    size_t threads = 0;
    std::string isa;
    if (!ReadOptions(call[0], threads, isa)) return;
    kernels_ = PickKernels(isa.empty() ? nullptr : isa.c_str());
    forward_ = kernels_ == nullptr ? nullptr : PickForward(kernels_->isa);
    if (forward_ == nullptr) {
      ThrowUnavailable(env, isa);
      return;
    }
    Fields options(call[0]);
    gpu::DeviceLimits limits = {std::chrono::milliseconds(options.Integer("patienceMs"))};
    if (options.Has("launchOperations")) limits.launch_operations = options.Integer("launchOperations");
    channel_ = MapChannel(env, options);
    if (channel_ == nullptr || !Open(env, "quantd gpu", 1)) return;
    threads_ = static_cast<uint32_t>(threads);
    team_ = std::make_unique<Team>(std::min(threads_, kHostThreadsMax));
    card_ = std::make_unique<gpu::Card>(*channel_, gpu::Host{*kernels_, *forward_, *team_}, limits);
  }

  ~GpuBorder() override { End(Env()); }

 private:
  // They only copy and decode, which a few do as fast as the memory allows.
  static constexpr uint32_t kHostThreadsMax = 6;

  void OnStopping() override { card_->device().Lose(); }

  void OnStopped() override {
    card_.reset();
    team_.reset();
  }

  void End(Napi::Env env) {
    Shut(env);
    if (channel_ != nullptr) os::Unmap(std::exchange(channel_, nullptr), sizeof(gpu::Channel));
  }

  Napi::Value Ask(const Napi::CallbackInfo& call, std::function<CardTask::Result()> run) {
    if (!IsOpen()) return ThrowTypeError(call.Env(), kClosed);
    return Submit(std::make_unique<CardTask>(call.Env(), *card_, std::move(run)), call[0]).promise;
  }

  Napi::Value OpenCard(const Napi::CallbackInfo& call) {
    return Ask(call, [this] {
      card_->Open();
      return [](Napi::Env env) { return env.Undefined(); };
    });
  }

  // The hash that the card gives for a case of the suite.
  Napi::Value HashSuiteCase(const Napi::CallbackInfo& call) {
    return Ask(call, [this, name = call[0].IsString() ? call[0].As<Napi::String>().Utf8Value() : ""] {
      return [hash = card_->Hash(name)](Napi::Env env) { return Napi::String::New(env, hash); };
    });
  }

  // {gpu, cpu}, in multiplications a second.
  Napi::Value Time(const Napi::CallbackInfo& call) {
    return Ask(call, [this] {
      Team all(threads_);
      CpuBackEnd cpu(*kernels_, *forward_, all);
      return [of_gpu = TimeMatmuls(*card_), of_cpu = TimeMatmuls(cpu)](Napi::Env env) {
        auto speeds = Napi::Object::New(env);
        speeds.Set("gpu", of_gpu);
        speeds.Set("cpu", of_cpu);
        return speeds;
      };
    });
  }

  // (forward, job): the layer of the job is one that this ForwardKernels has prepared.
  Napi::Value RunUbatch(const Napi::CallbackInfo& call) {
    const ForwardBorder* const forward = ForwardBorder::From(call[0]);
    if (!IsOpen() || forward == nullptr) return ThrowTypeError(call.Env(), kClosed);
    return SubmitCancellable(std::make_unique<CardLayerTask>(call.Env(), forward->layers(), *card_), call[1]);
  }

  Napi::Value RefineJobs(const Napi::CallbackInfo& call) {
    if (!IsOpen()) return ThrowTypeError(call.Env(), kClosed);
    return Submit(std::make_unique<CardJobsTask>(call.Env(), *kernels_, *card_), call[0]).promise;
  }

  Napi::Value CancelTask(const Napi::CallbackInfo& call) { return Cancel(call); }

  Napi::Value Lose(const Napi::CallbackInfo& call) {
    if (IsOpen()) card_->device().Lose();
    return call.Env().Undefined();
  }

  Napi::Value Close(const Napi::CallbackInfo& call) {
    End(call.Env());
    return call.Env().Undefined();
  }

  const Kernels* kernels_ = nullptr;
  const ForwardKernels* forward_ = nullptr;
  uint32_t threads_ = 0;
  gpu::Channel* channel_ = nullptr;
  std::unique_ptr<Team> team_;
  std::unique_ptr<gpu::Card> card_;
};

// {library?}: {cards: [{name, busId, index, memoryBytes, isSupported}], error}. It loads the driver into this process.
Napi::Value ListGpus(const Napi::CallbackInfo& call) {
  Fields options(call[0]);
  const std::unique_ptr<gpu::Driver> driver = gpu::MakeNvidiaDriver();
  auto cards = Napi::Array::New(call.Env());
  for (const gpu::CardInfo& card : driver->List(options.Has("library") ? options.Text("library") : "")) {
    auto info = Napi::Object::New(call.Env());
    info.Set("name", +card.name);
    info.Set("busId", +card.bus_id);
    info.Set("index", card.index);
    info.Set("memoryBytes", static_cast<double>(card.memory_bytes));
    info.Set("isSupported", card.is_supported);
    cards.Set(cards.Length(), info);
  }
  auto found = Napi::Object::New(call.Env());
  found.Set("cards", cards);
  found.Set("error", driver->error);
  return found;
}

// {descriptor, modules, library?, index}: serves the channel on a thread of its own, until the process ends.
Napi::Value ServeGpu(const Napi::CallbackInfo& call) {
  Fields options(call[0]);
  const gpu::DriverOptions driver = {options.Has("library") ? options.Text("library") : "", options.Text("modules"),
                                     static_cast<int>(options.Integer("index", INT32_MAX))};
  if (gpu::Channel* const channel = MapChannel(call.Env(), options)) {
    std::thread([channel, driver] { gpu::Serve(*channel, driver); }).detach();
  }
  return call.Env().Undefined();
}

// (layer, {chunks, positions, budgetBytes}): {sliceChunks, bytes} with its sums, or undefined if it stays on the CPU.
Napi::Value PlanGpuLayer(const Napi::CallbackInfo& call) {
  const Napi::Env env = call.Env();
  LayerSpec layer = {};
  Fields options(call[1]);
  const size_t chunks = options.Integer("chunks");
  const size_t positions = options.Integer("positions");
  const size_t budget = options.Integer("budgetBytes");
  std::string wrong = ReadLayer(call[0], layer);
  if (wrong.empty()) wrong = CheckUbatch(layer, chunks, positions);
  if (!wrong.empty()) return ThrowTypeError(env, wrong.c_str());
  const auto plan = gpu::PlanLayer(layer, chunks, positions, true, budget, gpu::PartBytes(budget));
  if (!plan) return env.Undefined();
  auto result = Napi::Object::New(env);
  result.Set("sliceChunks", static_cast<double>(plan->slice_chunks));
  result.Set("bytes", static_cast<double>(plan->workspace_bytes + plan->weight_bytes));
  return result;
}

void ExportGpu(Napi::Env env, Napi::Object exports) {
  exports.Set("Gpu", GpuBorder::Define(env));
  exports.Set("listGpus", Napi::Function::New<ListGpus>(env));
  exports.Set("serveGpu", Napi::Function::New<ServeGpu>(env));
  exports.Set("planGpuLayer", Napi::Function::New<PlanGpuLayer>(env));
  exports.Set("gpuChannelBytes", static_cast<double>(sizeof(gpu::Channel)));
  auto hashes = Napi::Object::New(env);
  for (const std::string& name : ListSuite()) hashes.Set(name, FindStoredHash(name));
  exports.Set("suiteHashes", hashes);
  auto cases = Napi::Object::New(env);
  for (uint32_t format = 0; format < kFormatCount; ++format) {
    if (IsRefinable(format)) cases.Set(kFormats[format].id, JobsName(format));
  }
  exports.Set("suiteCaseOfType", cases);
}

}  // namespace
}  // namespace quantd

#endif
