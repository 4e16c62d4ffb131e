// NVIDIA's driver API, found at run time. The driver compiles PTX for its card and caches the result, so
// nobody needs a CUDA toolkit.
#include <map>
#include <vector>

#include "gpu/link/driver.h"
#include "system/system.h"

namespace quantd::gpu {
namespace {

#ifdef _WIN32
constexpr char kLibrary[] = "nvcuda.dll";
#else
constexpr char kLibrary[] = "libcuda.so.1";
#endif

// The numbers of the driver API.
constexpr int kOutOfMemory = 2;
constexpr int kNoDevice = 100;
constexpr int kComputeCapabilityMajor = 75;
constexpr int kStackSize = 0;
constexpr int kLocalSizeBytes = 3;
constexpr unsigned kBlockingSync = 4;
constexpr unsigned kBlockingEventWithoutTiming = 3;
// Ampere, which has the int8 matrix instructions and the asynchronous copies of the kernels.
constexpr int kMajorMin = 8;

using Handle = void*;

class NvidiaDriver : public Driver {
 public:
  std::vector<CardInfo> List(const std::string& library) override {
    library_ = os::OpenLibrary(library.empty() ? kLibrary : library.c_str());
    if (library_ == nullptr) error = "NVIDIA's driver is not installed";
    const int started = Try("cuInit", 0u);
    int count = 0;
    if (started != kNoDevice) {
      Check("cuInit", started);
      Call("cuDeviceGetCount", &count);
    }
    if (count == 0 && error.empty()) error = "NVIDIA's driver has found no card";
    std::vector<CardInfo> cards;
    for (int index = 0; index < count; ++index) cards.push_back(Describe(index));
    return cards;
  }

  void Open(const DriverOptions& options) override {
    modules_folder_ = options.modules;
    List(options.library);
    Handle context = nullptr;
    Call("cuDevicePrimaryCtxSetFlags_v2", options.index, kBlockingSync);
    Call("cuDevicePrimaryCtxRetain", &context, options.index);
    Call("cuCtxSetCurrent", context);
    for (uint32_t queue = 1; queue < kQueues; ++queue) Call("cuStreamCreate", &queues_[queue], 0u);
    for (Handle& mark : marks_) Call("cuEventCreate", &mark, kBlockingEventWithoutTiming);
  }

  void Pin(void* memory, size_t bytes) override { Try("cuMemHostRegister_v2", memory, bytes, 0u); }

  uint32_t Load(const char* module, const char* kernel) override {
    Handle& loaded = modules_[module];
    const std::string path = modules_folder_ + "/" + module + ".ptx";
    if (loaded == nullptr) Call("cuModuleLoadData", &loaded, ReadText(path).c_str());
    Handle& function = kernels_.emplace_back();
    Call("cuModuleGetFunction", &function, loaded, kernel);
    // The threads' stacks take up to a gigabyte or two, which must be gone before the free memory is shared out.
    int frame = 0;
    Call("cuFuncGetAttribute", &frame, kLocalSizeBytes, function);
    if (frame > frame_bytes_) Call("cuCtxSetLimit", kStackSize, static_cast<size_t>(frame_bytes_ = frame));
    return static_cast<uint32_t>(kernels_.size() - 1);
  }

  size_t FreeBytes() override {
    size_t free = 0;
    size_t total = 0;
    Call("cuMemGetInfo_v2", &free, &total);
    return free;
  }

  uint64_t Allocate(size_t bytes) override {
    uint64_t address = 0;
    const int status = Try("cuMemAlloc_v2", &address, bytes);
    if (status != kOutOfMemory) Check("cuMemAlloc_v2", status);
    return status == 0 ? address : 0;
  }

  void Free(uint64_t address) override {
    Synchronize();
    Call("cuMemFree_v2", address);
  }

  void Upload(uint32_t queue, uint64_t into, const void* from, size_t bytes) override {
    Call("cuMemcpyHtoDAsync_v2", into, from, bytes, queues_[queue]);
  }

  void Download(uint32_t queue, void* into, uint64_t from, size_t bytes) override {
    Call("cuMemcpyDtoHAsync_v2", into, from, bytes, queues_[queue]);
  }

  void Clear(uint32_t queue, uint64_t address, size_t bytes) override {
    Call("cuMemsetD8Async", address, uint8_t{0}, bytes, queues_[queue]);
  }

  void Launch(Command& command) override {
    void* arguments[] = {command.payload, &command.part};
    Call("cuLaunchKernel", kernels_[command.index], command.groups, 1u, 1u, command.threads, 1u, 1u, 0u,
         queues_[command.queue], +arguments, Handle{});
  }

  void Mark(uint32_t segment) override { Call("cuEventRecord", marks_[segment], queues_[0]); }
  void AwaitMark(uint32_t segment) override { Call("cuEventSynchronize", marks_[segment]); }
  void Synchronize() override { Call("cuCtxSynchronize"); }

 private:
  template <typename... Arguments>
  int Try(const char* name, Arguments... arguments) {
    if (!error.empty()) return 0;
    void*& function = functions_[name];
    if (function == nullptr) function = os::FindFunction(library_, name);
    if (function != nullptr) return reinterpret_cast<int (*)(Arguments...)>(function)(arguments...);
    error = std::string("NVIDIA's driver is too old: it lacks ") + name;
    return 0;
  }

  template <typename... Arguments>
  void Call(const char* name, Arguments... arguments) {
    Check(name, Try(name, arguments...));
  }

  void Check(const char* name, int status) {
    if (status == 0 || !error.empty()) return;
    const char* text = nullptr;
    Try("cuGetErrorString", status, &text);
    error = std::string(name) + " has failed: " + (text == nullptr ? std::to_string(status) : text);
  }

  CardInfo Describe(int index) {
    CardInfo card = {};
    int major = 0;
    card.index = index;
    Call("cuDeviceGetName", +card.name, int{sizeof card.name}, index);
    Call("cuDeviceGetPCIBusId", +card.bus_id, int{sizeof card.bus_id}, index);
    Call("cuDeviceTotalMem_v2", &card.memory_bytes, index);
    Call("cuDeviceGetAttribute", &major, kComputeCapabilityMajor, index);
    card.is_supported = major >= kMajorMin;
    return card;
  }

  // The driver's own function for files knows nothing of UTF-8 on Windows.
  std::string ReadText(const std::string& path) {
    os::File file;
    os::FileStatus status;
    size_t count = 0;
    const bool is_open = file.Open(path.c_str()) == 0 && file.Stat(status) == 0;
    std::string text(status.size, '\0');
    if (is_open) file.Read(0, text.data(), static_cast<uint32_t>(text.size()), count);
    if ((!is_open || count < text.size()) && error.empty()) error = path + " cannot be read";
    return text;
  }

  void* library_ = nullptr;
  std::string modules_folder_;
  std::map<const char*, void*> functions_;
  std::map<std::string, Handle> modules_;
  std::vector<Handle> kernels_;
  int frame_bytes_ = 1024;  // The driver's default.
  Handle queues_[kQueues] = {};
  Handle marks_[kSegments] = {};
};

}  // namespace

std::unique_ptr<Driver> MakeNvidiaDriver() { return std::make_unique<NvidiaDriver>(); }

}  // namespace quantd::gpu
