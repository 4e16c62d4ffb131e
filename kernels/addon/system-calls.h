// Exposes the functions of system.h that Node lacks. daemon/adapters/native has their types.
//
// Part of addon.cpp, split out for length; nothing else includes it.
#ifndef QUANTD_ADDON_SYSTEM_CALLS_H_
#define QUANTD_ADDON_SYSTEM_CALLS_H_

#include <napi.h>

#include <string>

#include "addon/promises.h"
#include "system/system.h"

namespace quantd {
namespace {

Napi::Value ThrowTypeError(Napi::Env env, const char* message) {
  Napi::TypeError::New(env, message).ThrowAsJavaScriptException();
  return env.Undefined();
}

// The buffer unmaps the memory when it is collected.
Napi::Value WrapMapping(Napi::Env env, void* memory, size_t size) {
  return Napi::ArrayBuffer::New(env, memory, size,
                                [size](Napi::Env, void* data) { os::Unmap(data, size); });
}

template <auto function>
Napi::Value CallWithDescriptor(const Napi::CallbackInfo& call) {
  if (!call[0].IsNumber()) return ThrowTypeError(call.Env(), "no descriptor");
  return Napi::Value::From(call.Env(), function(call[0].As<Napi::Number>().Int32Value()));
}

template <auto function>
Napi::Value CallWithPath(const Napi::CallbackInfo& call) {
  if (!call[0].IsString()) return ThrowTypeError(call.Env(), "no path");
  const std::string path = call[0].As<Napi::String>();
  if (path.find('\0') != std::string::npos) {
    return ThrowTypeError(call.Env(), "path holds a zero byte");
  }
  return Napi::Value::From(call.Env(), function(path.c_str()));
}

// Undefined if the file cannot be mapped. Writes to the buffer go to the file.
Napi::Value MapFile(const Napi::CallbackInfo& call) {
  const Napi::Env env = call.Env();
  size_t size = 0;
  if (!call[0].IsNumber() || !ReadInteger(call[1], 1, 4294967295.0, size)) {
    return ThrowTypeError(env, "no descriptor and size");
  }
  void* const memory = os::MapDescriptor(call[0].As<Napi::Number>().Int32Value(), size);
  return memory == nullptr ? env.Undefined() : WrapMapping(env, memory, size);
}

Napi::Value OpenMemoryFile(const Napi::CallbackInfo& call) {
  const int descriptor = os::OpenMemoryFile();
  if (descriptor < 0) return call.Env().Undefined();
  return Napi::Number::New(call.Env(), descriptor);
}

Napi::Value KeepAwake(const Napi::CallbackInfo& call) {
  if (!call[0].IsBoolean()) return ThrowTypeError(call.Env(), "no boolean");
  os::KeepAwake(call[0].As<Napi::Boolean>());
  return call.Env().Undefined();
}

Napi::Value IsOnBattery(const Napi::CallbackInfo& call) {
  return Napi::Boolean::New(call.Env(), os::IsOnBattery());
}

Napi::Value ReleaseFreeMemory(const Napi::CallbackInfo& call) {
  os::ReleaseFreeMemory();
  return call.Env().Undefined();
}

void ExportSystemCalls(Napi::Env env, Napi::Object exports) {
  const auto add = [&](const char* name, Napi::Value (*function)(const Napi::CallbackInfo&)) {
    exports.Set(name, Napi::Function::New(env, function, name));
  };
  add("lockFile", CallWithDescriptor<os::LockFile>);
  add("makeSparse", CallWithDescriptor<os::MakeSparse>);
  add("mapFile", MapFile);
  add("openMemoryFile", OpenMemoryFile);
  add("keepAwake", KeepAwake);
  add("restrictToOwner", CallWithPath<os::RestrictToOwner>);
  add("isLocalDrive", CallWithPath<os::IsLocalDrive>);
  add("isOnBattery", IsOnBattery);
  add("releaseFreeMemory", ReleaseFreeMemory);
}

}  // namespace
}  // namespace quantd

#endif
