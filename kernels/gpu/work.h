// One call's view of the card: its launches, and a stack in its workspace.
//
// Without a device it is a dry run, which only finds how much memory and which kernels the call needs. So the
// code that uses memory is also the code that plans it.
#ifndef QUANTD_GPU_WORK_H_
#define QUANTD_GPU_WORK_H_

#include <algorithm>
#include <ranges>
#include <vector>

#include "gpu/link/device.h"

namespace quantd::gpu {

// Operations of an item that only reads, converts and writes a few numbers. Memory is what takes its time.
inline constexpr uint64_t kLightItem = 64;
// Of a number that is squared and added in binary64, in which a gaming card is 64 times slower.
inline constexpr uint64_t kWideNumber = 3 * 64;

class Work {
 public:
  Work() = default;
  Work(Device& device, uint8_t* workspace, size_t bytes)
      : device_(&device), base_(reinterpret_cast<uintptr_t>(workspace)), capacity_(bytes) {}

  bool IsDry() const { return device_ == nullptr; }
  size_t peak_bytes() const { return peak_; }
  // Of a dry run.
  const std::vector<Kernel>& kernels() const { return kernels_; }

  // Gives back what was taken during its life. Later launches on the same queue may reuse that at once.
  class Scope {
   public:
    explicit Scope(Work& work) : work_(work), used_(work.used_) {}
    ~Scope() { work_.used_ = used_; }
    Scope(const Scope&) = delete;
    Scope& operator=(const Scope&) = delete;

   private:
    Work& work_;
    const size_t used_;
  };

  template <typename Item>
  Item* Take(size_t count) {
    const uintptr_t at = base_ + used_;
    used_ += (count * sizeof(Item) + kAlignment - 1) / kAlignment * kAlignment;
    peak_ = std::max(peak_, used_);
    if (!IsDry() && used_ > capacity_) device_->Fail(Failure::kMemory, "its workspace is too small");
    return reinterpret_cast<Item*>(at);
  }

  template <typename Item>
  Item* TakeZeros(size_t count) {
    Item* const items = Take<Item>(count);
    Clear(items, count);
    return items;
  }

  // A copy on the card.
  template <typename Item>
  Item* Put(const Item* items, size_t count) {
    Item* const copy = Take<Item>(count);
    Upload(copy, items, count);
    return copy;
  }
  template <typename Item>
  Item* Put(const std::vector<Item>& items) {
    return Put(items.data(), items.size());
  }

  template <typename Item>
  void Upload(Item* into, const Item* from, size_t count) {
    if (!IsDry()) device_->Upload(into, from, count * sizeof(Item));
  }
  template <typename Item>
  void Download(Item* into, const Item* from, size_t count) {
    if (!IsDry()) device_->Download(into, from, count * sizeof(Item));
  }
  template <typename Item>
  void Clear(Item* items, size_t count) {
    if (!IsDry()) device_->Clear(items, count * sizeof(Item));
  }
  void UseQueue(uint32_t queue) {
    if (!IsDry()) device_->UseQueue(queue);
  }
  bool Finish() { return IsDry() || device_->Finish(); }
  bool IsFine() const { return IsDry() || device_->IsFine(); }

  template <typename Argument>
  void Launch(const Kernel& kernel, size_t items, uint64_t item_operations, const Argument& argument) {
    static_assert(sizeof argument <= kArgumentBytesMax);
    if (!IsDry()) return device_->Launch(kernel, items, item_operations, &argument, sizeof argument);
    const auto is_same = [&](const Kernel& other) {
      return other.module == kernel.module && other.name == kernel.name;
    };
    if (std::ranges::none_of(kernels_, is_same)) kernels_.push_back(kernel);
  }
  template <typename Argument>
  void Launch(size_t items, uint64_t item_operations, const Argument& argument) {
    Launch(Argument::kKernel, items, item_operations, argument);
  }

 private:
  static constexpr size_t kAlignment = 256;

  Device* const device_ = nullptr;
  // Null would mean "absent" to some kernels' arguments.
  const uintptr_t base_ = kAlignment;
  const size_t capacity_ = 0;
  size_t used_ = 0;
  size_t peak_ = 0;
  std::vector<Kernel> kernels_;
};

// The kernels count in 32 bits. A workspace is small enough for that.
constexpr uint32_t Count(size_t count) { return static_cast<uint32_t>(count); }

}  // namespace quantd::gpu

#endif
