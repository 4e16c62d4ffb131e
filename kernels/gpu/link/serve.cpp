// The loop of the card's process.
#include <string.h>

#include "gpu/link/driver.h"

namespace quantd::gpu {
namespace {

size_t AvailableBytes(Driver& driver) {
  const size_t free = driver.FreeBytes();
  return free > kFreeBytesMin ? free - kFreeBytesMin : 0;
}

void CarryOut(Driver& driver, Channel& channel, Command& command) {
  uint8_t* const staged = channel.staging + command.staged_at;
  switch (command.action) {
    case Action::kLoad:
      channel.answer = driver.Load(command.payload, command.payload + strlen(command.payload) + 1);
      return;
    case Action::kFreeMemory:
      channel.answer = AvailableBytes(driver);
      return;
    case Action::kAllocate:
      // Windows would not refuse, but move memory to the host and become very slow.
      channel.answer = command.bytes <= AvailableBytes(driver) ? driver.Allocate(command.bytes) : 0;
      return;
    case Action::kFree: return driver.Free(command.address);
    case Action::kUpload: return driver.Upload(command.queue, command.address, staged, command.bytes);
    case Action::kDownload: return driver.Download(command.queue, staged, command.address, command.bytes);
    case Action::kClear: return driver.Clear(command.queue, command.address, command.bytes);
    case Action::kLaunch: return driver.Launch(command);
    case Action::kMark: return driver.Mark(command.index);
    case Action::kAwaitMark: return driver.AwaitMark(command.index);
    case Action::kSynchronize: return driver.Synchronize();
  }
}

}  // namespace

void Serve(Channel& channel, const DriverOptions& options) {
  const std::unique_ptr<Driver> driver = MakeNvidiaDriver();
  driver->Open(options);
  driver->Pin(channel.staging, sizeof channel.staging);
  if (driver->error.empty()) channel.state = Channel::kReady;
  for (uint64_t next = 0; driver->error.empty(); ++next) {
    channel.done = next;
    const auto start = std::chrono::steady_clock::now();
    while (channel.posted == next) Pause(std::chrono::steady_clock::now() - start);
    CarryOut(*driver, channel, channel.commands[next % Channel::kCommands]);
  }
  driver->error.copy(channel.error, sizeof channel.error - 1);
  channel.state = Channel::kFailed;
}

}  // namespace quantd::gpu
