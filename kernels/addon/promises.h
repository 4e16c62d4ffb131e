// Runs tasks that JavaScript awaits, from the call's argument to the settled promise.
//
//   argument ──▶ Read (main thread) ──▶ Run (a thread of the pool) ──▶ Settle (main thread)
//
// Part of addon.cpp, split out for length; only its other parts include it. Read next:
// quantize-tasks.h, digests.h, forward-pass.h.
#ifndef QUANTD_ADDON_PROMISES_H_
#define QUANTD_ADDON_PROMISES_H_

#include <napi.h>
#include <string.h>

#include <algorithm>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "addon/thread-pool.h"

namespace quantd {
namespace {

// More threads than any machine has cores; a typo must not start a million.
constexpr uint32_t kThreadsMax = 1024;
// Number.MAX_SAFE_INTEGER.
constexpr double kIntegerMax = 9007199254740991.0;
constexpr char kClosed[] = "the kernels are closed";

template <typename Element>
constexpr napi_typedarray_type kArrayType = napi_uint8_array;
template <>
constexpr napi_typedarray_type kArrayType<float> = napi_float32_array;
template <>
constexpr napi_typedarray_type kArrayType<int32_t> = napi_int32_array;

// The memory of a Uint8Array, Int32Array or Float32Array. False if it is anything else, or is
// shared or detached.
template <typename Element>
bool ReadArray(const Napi::Value& value, std::span<Element>& elements) {
  if (!value.IsTypedArray()) return false;
  const napi_env env = value.Env();
  napi_typedarray_type type = napi_uint8_array;
  napi_value buffer = nullptr;
  void* data = nullptr;
  size_t length = 0;
  bool is_plain = false;
  bool is_detached = true;
  const bool fits =
      napi_get_typedarray_info(env, value, &type, &length, &data, &buffer, nullptr) == napi_ok &&
      type == kArrayType<std::remove_const_t<Element>> &&
      napi_is_arraybuffer(env, buffer, &is_plain) == napi_ok && is_plain &&
      napi_is_detached_arraybuffer(env, buffer, &is_detached) == napi_ok && !is_detached;
  // A buffer that can shrink could take its pages away under a running task.
  if (!fits || Napi::Object(env, buffer).Get("resizable").ToBoolean()) return false;
  elements = {static_cast<Element*>(data), length};
  return true;
}

// A task and what it needs of JavaScript: the promise it owes and the values it keeps alive.
class Promised : public Task {
 public:
  explicit Promised(Napi::Env env) : deferred(Napi::Promise::Deferred::New(env)) {}
  // On the main thread, after Run.
  virtual void Settle(Napi::Env env) { deferred.Resolve(env.Undefined()); }
  // Whether every kept array still is where it was: a getter that ran later may have detached one.
  bool StillThere() const {
    return std::ranges::all_of(kept_, [](const Kept& kept) {
      size_t length = 0;
      void* data = nullptr;
      const napi_status status = napi_get_typedarray_info(kept.array.Env(), kept.array.Value(),
                                                          nullptr, &length, &data, nullptr, nullptr);
      return status == napi_ok && length == kept.length && (length == 0 || data == kept.bytes.data());
    });
  }
  // The environment is shutting down and frees its references itself.
  void Abandon() {
    for (Kept& kept : kept_) kept.array.SuppressDestruct();
  }

  const Napi::Promise::Deferred deferred;
  // Its number among those in flight; what the thread-safe function carries.
  uintptr_t ticket = 0;

 protected:
  // Reads an array, and keeps it alive for the task. Unless its elements are const, the task writes
  // it, so it may overlap no other.
  template <typename Element>
  bool Take(const Napi::Value& array, std::span<Element>& elements) {
    if (!ReadArray(array, elements)) return false;
    Kept taken = {{}, std::as_bytes(elements), elements.size(), !std::is_const_v<Element>};
    // A task that only reads may take a thousand arrays.
    writes_ |= taken.is_written;
    const auto conflicts = [&](const Kept& other) { return taken.Conflicts(other); };
    if (writes_ && std::ranges::any_of(kept_, conflicts)) return false;
    taken.array = Napi::Persistent(array.As<Napi::Object>());
    kept_.push_back(std::move(taken));
    return true;
  }

  // The same for an array that must have `count` elements.
  template <typename Element>
  bool Take(const Napi::Value& array, size_t count, Element*& data) {
    std::span<Element> elements;
    if (!Take(array, elements)) return false;
    data = elements.data();
    return elements.size() == count;
  }

 private:
  struct Kept {
    Napi::ObjectReference array;
    std::span<const std::byte> bytes;
    size_t length;
    bool is_written;

    bool Conflicts(const Kept& other) const {
      return (is_written || other.is_written) && length > 0 && other.length > 0 &&
             bytes.data() < other.bytes.data() + other.bytes.size() &&
             other.bytes.data() < bytes.data() + bytes.size();
    }
  };
  std::vector<Kept> kept_;
  bool writes_ = false;
};

// An integer in [low, high].
bool ReadInteger(const Napi::Value& value, double low, double high, size_t& whole) {
  if (!value.IsNumber()) return false;
  const double number = value.As<Napi::Number>().DoubleValue();
  if (!(number >= low && number <= high)) return false;
  whole = static_cast<size_t>(number);
  return static_cast<double>(whole) == number;
}

Napi::Value ToUint8Array(Napi::Env env, std::span<const uint8_t> bytes) {
  auto array = Napi::Uint8Array::New(env, bytes.size());
  // There is no memory when a worker is being terminated; then nobody waits for it either.
  if (array.Data() != nullptr) memcpy(array.Data(), bytes.data(), bytes.size());
  return array;
}

// {threads, isa?}; false if an error has been thrown.
bool ReadOptions(const Napi::Value& value, size_t& threads, std::string& isa) {
  bool fits = false;
  if (value.IsObject()) {
    const auto options = value.As<Napi::Object>();
    const Napi::Value name = options.Get("isa");
    if (name.IsString()) isa = name.As<Napi::String>();
    fits = ReadInteger(options.Get("threads"), 1, kThreadsMax, threads) &&
           (name.IsUndefined() || !isa.empty());
  }
  if (!fits) {
    Napi::TypeError::New(value.Env(), "options are {threads: 1..1024, isa?: string}")
        .ThrowAsJavaScriptException();
  }
  return fits;
}

void ThrowUnavailable(Napi::Env env, const std::string& isa) {
  auto error = Napi::Error::New(env, "no kernels for " + isa + " on this CPU");
  error.Set("code", Napi::String::New(env, "ISA_UNAVAILABLE"));
  error.ThrowAsJavaScriptException();
}

// A JavaScript object with threads of its own, whose methods return promises. JavaScript owns it;
// it lives on while tasks run.
template <typename Derived>
class Promising : public Napi::ObjectWrap<Derived> {
 public:
  explicit Promising(const Napi::CallbackInfo& call) : Napi::ObjectWrap<Derived>(call) {}

 protected:
  struct Submitted {
    Napi::Promise promise;
    uintptr_t ticket;
  };

  // Starts the threads, which run one task each at a time. False if an error has been thrown.
  bool Open(Napi::Env env, const char* name, uint32_t threads) {
    // Its queue needs no limit: it holds one number for each task in flight.
    const napi_status made = napi_create_threadsafe_function(
        env, nullptr, nullptr, Napi::String::New(env, name), 0, 1, nullptr, nullptr, this,
        OnDelivery, &finished_);
    if (made != napi_ok) {
      Napi::Error::New(env, "cannot make a thread-safe function").ThrowAsJavaScriptException();
      return false;
    }
    napi_unref_threadsafe_function(env, finished_);
    // Added after the thread-safe function, so that it runs before that one is torn down.
    napi_add_env_cleanup_hook(env, OnEnvironmentEnd, this);
    pool_ = std::make_unique<Pool>(threads, OnFinished, this);
    return true;
  }

  bool IsOpen() const { return pool_ != nullptr; }

  // The pool is about to wait for its running tasks.
  virtual void OnStopping() {}
  // The pool's threads have stopped; any others must stop too.
  virtual void OnStopped() {}

  template <typename Kind>
  Submitted Submit(std::unique_ptr<Kind> task, const Napi::Value& argument) {
    const Napi::Env env = this->Env();
    const Napi::Promise promise = task->deferred.Promise();
    std::string wrong = IsOpen() ? task->Read(argument) : kClosed;
    // A getter of the argument may have thrown; that error is the better one.
    if (env.IsExceptionPending()) {
      task->deferred.Reject(env.GetAndClearPendingException().Value());
      return {promise, 0};
    }
    if (!IsOpen()) wrong = kClosed;  // By such a getter, perhaps.
    if (wrong.empty() && !task->StillThere()) wrong = "a buffer changed while the job was read";
    if (!wrong.empty()) {
      task->deferred.Reject(Napi::TypeError::New(env, wrong).Value());
      return {promise, 0};
    }
    const uintptr_t ticket = ++last_ticket_;
    task->ticket = ticket;
    Promised* const borrowed = task.get();
    if (in_flight_.empty()) {
      napi_ref_threadsafe_function(env, finished_);
      this->Ref();
    }
    in_flight_.emplace(ticket, std::move(task));
    pool_->Post(borrowed);
    return {promise, ticket};
  }

  // {promise, ticket}: the ticket is for Cancel.
  template <typename Kind>
  Napi::Value SubmitCancellable(std::unique_ptr<Kind> task, const Napi::Value& argument) {
    const Submitted made = Submit(std::move(task), argument);
    auto result = Napi::Object::New(this->Env());
    result.Set("promise", made.promise);
    result.Set("ticket", static_cast<double>(made.ticket));
    return result;
  }

  Napi::Value Cancel(const Napi::CallbackInfo& call) {
    if (Task* task = InFlight(call[0])) task->stop = true;
    return call.Env().Undefined();
  }

  // Null once it has been settled.
  Task* InFlight(const Napi::Value& value) {
    size_t ticket = 0;
    if (!ReadInteger(value, 0, kIntegerMax, ticket)) return nullptr;
    const auto found = in_flight_.find(ticket);
    return found == in_flight_.end() ? nullptr : found->second.get();
  }

  // Of the threads, over all tasks that have ended.
  const Spent& SpentSoFar() const { return spent_; }

  // Waits for running tasks (they stop at their next check) and rejects the rest.
  void Shut(Napi::Env env) {
    if (pool_ == nullptr) return;
    StopPool();
    napi_remove_env_cleanup_hook(env, OnEnvironmentEnd, this);
    const auto left = std::move(in_flight_);
    in_flight_.clear();
    for (const auto& [ticket, task] : left) {
      if (task->ran) {
        task->Settle(env);
      } else {
        task->deferred.Reject(Napi::Error::New(env, kClosed).Value());
      }
    }
    napi_release_threadsafe_function(finished_, napi_tsfn_abort);
    finished_ = nullptr;
    if (!left.empty()) this->Unref();
  }

 private:
  // On a pool thread.
  static void OnFinished(void* self, Task* task) {
    const uintptr_t ticket = static_cast<Promised*>(task)->ticket;
    napi_call_threadsafe_function(static_cast<Promising*>(self)->finished_,
                                  reinterpret_cast<void*>(ticket), napi_tsfn_nonblocking);
  }

  // On the main thread; without an environment when it is being torn down.
  static void OnDelivery(napi_env env, napi_value, void* self, void* ticket) {
    if (env == nullptr) return;
    static_cast<Promising*>(self)->Deliver(reinterpret_cast<uintptr_t>(ticket));
  }

  void Deliver(uintptr_t ticket) {
    const auto found = in_flight_.find(ticket);
    if (found == in_flight_.end()) return;  // Settled by Shut.
    const std::unique_ptr<Promised> task = std::move(found->second);
    in_flight_.erase(found);
    spent_.compute += task->spent.compute;
    spent_.hash += task->spent.hash;
    spent_.digest += task->spent.digest;
    spent_.wait += task->spent.wait;
    task->Settle(this->Env());
    if (in_flight_.empty()) {
      napi_unref_threadsafe_function(this->Env(), finished_);
      this->Unref();
    }
  }

  void StopPool() {
    for (const auto& [ticket, task] : in_flight_) task->stop = true;
    OnStopping();
    pool_->Stop();
    pool_.reset();
    OnStopped();
  }

  // The environment ends: no promise can be settled any more, no thread may stay.
  static void OnEnvironmentEnd(void* data) {
    auto* self = static_cast<Promising*>(data);
    self->StopPool();
    for (const auto& [ticket, task] : self->in_flight_) task->Abandon();
    self->in_flight_.clear();
    self->finished_ = nullptr;  // Node takes it down by itself.
  }

  napi_threadsafe_function finished_ = nullptr;
  std::unique_ptr<Pool> pool_;
  // Touched by the main thread alone.
  std::map<uintptr_t, std::unique_ptr<Promised>> in_flight_;
  uintptr_t last_ticket_ = 0;
  Spent spent_;
};

}  // namespace
}  // namespace quantd

#endif
