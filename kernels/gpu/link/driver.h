// What the card's process asks of a maker's driver. nvidia-driver.cpp is the only code that knows NVIDIA's.
#ifndef QUANTD_GPU_LINK_DRIVER_H_
#define QUANTD_GPU_LINK_DRIVER_H_

#include <memory>
#include <string>
#include <vector>

#include "gpu/link/channel.h"

namespace quantd::gpu {

struct DriverOptions {
  std::string library;  // Empty for the installed driver.
  std::string modules;  // The folder of the compiled kernels.
  int index;            // Of the card.
};

struct CardInfo {
  char name[128];
  char bus_id[32];
  uint64_t memory_bytes;
  int index;
  bool is_supported;
};

// After the first error, every call does nothing.
class Driver {
 public:
  virtual ~Driver() = default;

  // A clause that says why the driver cannot go on; empty until then.
  std::string error;

  // Loads the driver, but takes nothing from any card.
  virtual std::vector<CardInfo> List(const std::string& library) = 0;
  virtual void Open(const DriverOptions& options) = 0;
  // Makes copies from and to this memory faster, if it can.
  virtual void Pin(void* memory, size_t bytes) = 0;
  virtual uint32_t Load(const char* module, const char* kernel) = 0;
  virtual size_t FreeBytes() = 0;
  // 0 if the memory is short, which is no error.
  virtual uint64_t Allocate(size_t bytes) = 0;
  virtual void Free(uint64_t address) = 0;
  virtual void Upload(uint32_t queue, uint64_t into, const void* from, size_t bytes) = 0;
  virtual void Download(uint32_t queue, void* into, uint64_t from, size_t bytes) = 0;
  virtual void Clear(uint32_t queue, uint64_t address, size_t bytes) = 0;
  virtual void Launch(Command& command) = 0;
  virtual void Mark(uint32_t segment) = 0;
  virtual void AwaitMark(uint32_t segment) = 0;
  virtual void Synchronize() = 0;
};

std::unique_ptr<Driver> MakeNvidiaDriver();

// Opens the card and carries out the channel's commands. It returns only after an error.
void Serve(Channel& channel, const DriverOptions& options);

}  // namespace quantd::gpu

#endif
