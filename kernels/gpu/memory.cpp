#include "gpu/memory.h"

#include <algorithm>
#include <utility>

namespace quantd::gpu {

size_t TakenBytes(size_t bytes) {
  // A driver hands out memory in pages of this size.
  constexpr size_t kPageBytes = 2 << 20;
  return bytes < kPageBytes / 2 ? bytes : (bytes + kPageBytes - 1) / kPageBytes * kPageBytes;
}

size_t PartBytes(size_t available) { return std::min<size_t>(available / 32, 128 << 20); }

size_t Memory::HeldBytes() const {
  size_t bytes = workspace_bytes_;
  for (const Part& part : parts_) bytes += TakenBytes(part.bytes);
  return bytes;
}

size_t Memory::FindBudget() {
  size_t available = device_.AvailableBytes();
  // Another program has grown into what should stay free.
  while (available == 0 && device_.IsFine() && EvictOne()) available = device_.AvailableBytes();
  if (available == 0) {
    FreeAll();
    available = device_.AvailableBytes();
  }
  return budget_ = HeldBytes() + available;
}

void Memory::FreeAll() {
  while (EvictOne()) continue;
  if (workspace_ != nullptr) device_.Free(std::exchange(workspace_, nullptr));
  workspace_bytes_ = 0;
}

// Passes go round and round through the layers, so the part that was used last is needed latest. The very
// last one may be half of a comparison.
std::vector<Memory::Part>::iterator Memory::ChooseVictim() {
  const auto expired = std::ranges::find_if(parts_, [](const Part& part) { return part.key.owner.expired(); });
  return expired != parts_.end() ? expired : parts_.end() - std::min<ptrdiff_t>(2, std::ssize(parts_));
}

bool Memory::EvictOne() {
  if (parts_.empty()) return false;
  const auto victim = ChooseVictim();
  device_.Free(victim->memory);
  parts_.erase(victim);
  return true;
}

uint8_t* Memory::Allocate(size_t bytes) {
  while (HeldBytes() + TakenBytes(bytes) > budget_ && EvictOne()) continue;
  uint8_t* memory = device_.Allocate(bytes);
  while (memory == nullptr && device_.IsFine() && EvictOne()) memory = device_.Allocate(bytes);
  if (memory == nullptr) device_.Fail(Failure::kMemory, "it has too little free memory");
  return memory;
}

uint8_t* Memory::ProvideWorkspace(size_t bytes, size_t weight_bytes) {
  const bool starves_weights = workspace_bytes_ > TakenBytes(bytes) && workspace_bytes_ + weight_bytes > budget_;
  if (workspace_bytes_ >= bytes && !starves_weights) return workspace_;
  if (workspace_ != nullptr) device_.Free(workspace_);
  workspace_bytes_ = 0;
  bytes = TakenBytes(bytes);
  workspace_ = Allocate(bytes);
  if (workspace_ != nullptr) workspace_bytes_ = bytes;
  return workspace_;
}

uint8_t* Memory::FindPart(const PartKey& key) {
  const auto found = std::ranges::find_if(parts_, [&](const Part& part) {
    const PartKey& other = part.key;
    return other.weight == key.weight && other.first_row == key.first_row &&
           !other.owner.owner_before(key.owner) && !key.owner.owner_before(other.owner);
  });
  if (found == parts_.end()) return nullptr;
  std::rotate(found, found + 1, parts_.end());
  return parts_.back().memory;
}

uint8_t* Memory::AddPart(const PartKey& key, size_t bytes) {
  // Freeing waits for the card, so a part takes the place of another if it can.
  const auto fits = [&](const Part& part) { return part.bytes >= bytes && part.bytes <= bytes + bytes / 2; };
  auto old = std::ranges::find_if(parts_, [&](const Part& part) { return part.key.owner.expired() && fits(part); });
  const bool is_full = !parts_.empty() && HeldBytes() + TakenBytes(bytes) > budget_;
  if (old == parts_.end() && is_full && fits(*ChooseVictim())) old = ChooseVictim();
  Part part = {key, nullptr, bytes};
  if (old != parts_.end()) {
    part = {key, old->memory, old->bytes};
    parts_.erase(old);
  } else {
    // Those of closed layers go first, or the card would fill up with them.
    if (!parts_.empty() && ChooseVictim()->key.owner.expired()) EvictOne();
    part.memory = Allocate(bytes);
  }
  if (part.memory != nullptr) parts_.push_back(part);
  return part.memory;
}

}  // namespace quantd::gpu
