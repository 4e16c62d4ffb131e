// Shares the card's memory out between one workspace and the rounded weights of layers.
//
// Weights are held in parts, and a part that was evicted is uploaded again. So a layer of any size runs.
#ifndef QUANTD_GPU_MEMORY_H_
#define QUANTD_GPU_MEMORY_H_

#include <memory>
#include <vector>

#include "gpu/link/device.h"

namespace quantd::gpu {

// A comparison needs a part of each model's output matrix, and one more keeps the uploads going.
inline constexpr size_t kPartsMin = 3;
// A buffer in it then has fewer than 2^31 numbers.
inline constexpr size_t kWorkspaceBytesMax = size_t{6} << 30;

// What an allocation may take of the card.
size_t TakenBytes(size_t bytes);
// The size of a part on a card that has so much memory available.
size_t PartBytes(size_t available);

struct PartKey {
  // The part is useless once this has expired.
  std::weak_ptr<const void> owner;
  const void* weight;
  size_t first_row;
};

class Memory {
 public:
  explicit Memory(Device& device) : device_(device) {}

  // What a call may use, as other programs leave it now.
  size_t FindBudget();
  void FreeAll();
  // Leaves space for `weight_bytes` of parts if it can. Null, and a failure, if the memory is short.
  uint8_t* ProvideWorkspace(size_t bytes, size_t weight_bytes);
  // Null if it is not on the card.
  uint8_t* FindPart(const PartKey& key);
  // The caller fills it. Null, and a failure, if the memory is short.
  uint8_t* AddPart(const PartKey& key, size_t bytes);

 private:
  struct Part {
    PartKey key;
    uint8_t* memory;
    size_t bytes;
  };

  size_t HeldBytes() const;
  std::vector<Part>::iterator ChooseVictim();
  bool EvictOne();
  uint8_t* Allocate(size_t bytes);

  Device& device_;
  size_t budget_ = 0;
  uint8_t* workspace_ = nullptr;
  size_t workspace_bytes_ = 0;
  std::vector<Part> parts_;  // The last one was used last.
};

}  // namespace quantd::gpu

#endif
