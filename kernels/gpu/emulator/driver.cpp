// A card for tests: a library with the functions of NVIDIA's driver, which runs the same kernels on the CPU.
//
// QUANTD_EMULATED_GPU has its settings, separated by commas:
//
//   cards=N          how many there are; each has its own process, and so its own memory and counts
//   memory=BYTES     what it has beyond the gigabyte that must stay free; 7 GB by default
//   major=N          its compute capability
//   units=1          emulates the matrix instructions, which is slow
//   FAULT=KERNEL:N   from launch N of that kernel on. `wrong` spoils a bit in every KiB of each large download,
//                    `error` fails the call, `crash` aborts, `hang` never returns, and `full` takes all memory
//   faulty=INDEX     the only card that has the fault
//   log=FILE         gets the card's index and the kernel's name for each launch, which helps to choose N
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <map>
#include <string>

#include "gpu/link/channel.h"

namespace quantd::gpu {
namespace {

constexpr int kOutOfMemory = 2;
constexpr int kNotFound = 500;
constexpr int kIllegalAddress = 700;
constexpr int kLaunchTimeout = 702;
// Routings, flags and norms are smaller, and the host would notice that they are wrong.
constexpr size_t kSpoiledBytesMin = 4096;

std::string Setting(const std::string& name, const char* usual = "") {
  const char* const given = getenv("QUANTD_EMULATED_GPU");
  const std::string all = "," + std::string(given == nullptr ? "" : given) + ",";
  const size_t at = all.find("," + name + "=");
  if (at == std::string::npos) return usual;
  const size_t first = at + name.size() + 2;
  return all.substr(first, all.find(',', first) - first);
}

struct Function {
  std::string name;
  void (*run)(const void* argument, LaunchPart part, bool uses_matrix_units);
};

const size_t memory_bytes = kFreeBytesMin + std::stoull(Setting("memory", "7000000000"));
const bool uses_matrix_units = Setting("units") == "1";
std::map<uint64_t, size_t> allocations;
size_t used_bytes = 0;
std::string opened_index;
std::map<std::string, size_t> launches;

bool HasFault(const char* fault) {
  const std::string trigger = Setting(fault);
  if (trigger.empty() || Setting("faulty", opened_index.c_str()) != opened_index) return false;
  const size_t colon = trigger.find(':');
  return launches[trigger.substr(0, colon)] >= std::stoull(trigger.substr(colon + 1));
}

size_t FreeBytes() { return HasFault("full") ? 0 : memory_bytes - used_bytes; }

bool IsAllocated(uint64_t address, size_t bytes) {
  const auto after = allocations.upper_bound(address);
  return after != allocations.begin() && address + bytes <= std::prev(after)->first + std::prev(after)->second;
}

template <typename Value>
int Answer(Value* into, Value value) {
  *into = value;
  return 0;
}

}  // namespace

#pragma GCC visibility push(default)
extern "C" {

int cuInit() { return 0; }
int cuDevicePrimaryCtxSetFlags_v2() { return 0; }
int cuDevicePrimaryCtxRetain(void**, int index) { return Answer(&opened_index, std::to_string(index)); }
int cuCtxSetCurrent() { return 0; }
int cuCtxSetLimit() { return 0; }
int cuCtxSynchronize() { return 0; }
int cuStreamCreate() { return 0; }
int cuEventCreate() { return 0; }
int cuEventRecord() { return 0; }
int cuEventSynchronize() { return 0; }
int cuMemHostRegister_v2() { return 0; }
int cuFuncGetAttribute() { return 0; }
int cuDeviceGetCount(int* count) { return Answer(count, std::stoi(Setting("cards", "1"))); }
int cuDeviceGetName(char* name, int size) { return snprintf(name, size, "Emulated card") < 0; }
int cuDeviceGetPCIBusId(char* id, int size) { return snprintf(id, size, "0000:00:00.0") < 0; }
int cuDeviceTotalMem_v2(size_t* bytes) { return Answer(bytes, memory_bytes); }
int cuDeviceGetAttribute(int* major) { return Answer(major, std::stoi(Setting("major", "8"))); }

int cuGetErrorString(int status, const char** text) {
  return Answer(text, status == kIllegalAddress ? "an illegal address was used" : "a rule was broken");
}

// The "PTX" of an emulated module is the name of its library, which lies beside this one.
int cuModuleLoadData(void** module, const char* name) {
  Dl_info own;
  dladdr(reinterpret_cast<void*>(cuInit), &own);
  const std::string path = own.dli_fname;
  *module = dlopen((path.substr(0, path.rfind('/') + 1) + name).c_str(), RTLD_NOW | RTLD_LOCAL);
  return *module == nullptr ? kNotFound : 0;
}

int cuModuleGetFunction(Function** function, void* module, const char* name) {
  *function = new Function{name, reinterpret_cast<decltype(Function::run)>(dlsym(module, name))};
  return (*function)->run == nullptr ? kNotFound : 0;
}

int cuMemGetInfo_v2(size_t* free, size_t* total) { return Answer(free, FreeBytes()) + Answer(total, memory_bytes); }

int cuMemAlloc_v2(uint64_t* address, size_t bytes) {
  if (bytes > FreeBytes()) return kOutOfMemory;
  // New memory holds NaNs, so that a missing write shows.
  void* const memory = memset(aligned_alloc(256, (bytes + 255) / 256 * 256), 0xFF, bytes);
  *address = reinterpret_cast<uintptr_t>(memory);
  allocations[*address] = bytes;
  used_bytes += bytes;
  return 0;
}

int cuMemFree_v2(uint64_t address) {
  if (!allocations.contains(address)) return kIllegalAddress;
  used_bytes -= allocations.extract(address).mapped();
  free(reinterpret_cast<void*>(address));
  return 0;
}

int cuMemcpyHtoDAsync_v2(uint64_t into, const void* from, size_t bytes) {
  if (!IsAllocated(into, bytes)) return kIllegalAddress;
  memcpy(reinterpret_cast<void*>(into), from, bytes);
  return 0;
}

int cuMemcpyDtoHAsync_v2(uint8_t* into, uint64_t from, size_t bytes) {
  if (!IsAllocated(from, bytes)) return kIllegalAddress;
  memcpy(into, reinterpret_cast<void*>(from), bytes);
  if (bytes < kSpoiledBytesMin || !HasFault("wrong")) return 0;
  for (size_t at = 0; at < bytes; at += 1024) into[at] ^= 1;
  return 0;
}

int cuMemsetD8Async(uint64_t address, uint8_t value, size_t bytes) {
  if (!IsAllocated(address, bytes)) return kIllegalAddress;
  memset(reinterpret_cast<void*>(address), value, bytes);
  return 0;
}

int cuLaunchKernel(const Function* function, unsigned groups, unsigned, unsigned, unsigned threads, unsigned,
                   unsigned, unsigned, void*, void** arguments) {
  const LaunchPart& part = *static_cast<const LaunchPart*>(arguments[1]);
  ++launches[function->name];
  static FILE* const log = fopen(Setting("log").c_str(), "a");
  if (log != nullptr) dprintf(fileno(log), "%s %s\n", opened_index.c_str(), function->name.c_str());
  if (HasFault("crash")) abort();
  while (HasFault("hang")) sleep(1);
  if (HasFault("error") || uint64_t{groups} * threads < part.end - part.first) return kIllegalAddress;
  if (part.operations > kLaunchOperationsMax) return kLaunchTimeout;
  function->run(arguments[0], part, uses_matrix_units);
  return 0;
}

}  // extern "C"
#pragma GCC visibility pop

}  // namespace quantd::gpu
