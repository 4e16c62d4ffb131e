// A graphics card as a back end: it runs whole layers and refines whole batches of jobs.
//
// It only ever succeeds with the CPU's bytes or declines. Whatever is wrong with an input, such as a number that
// is not finite, is left to the CPU to report. One caller at a time.
#ifndef QUANTD_GPU_CARD_H_
#define QUANTD_GPU_CARD_H_

#include <optional>

#include "contract/back-end.h"
#include "gpu/weights.h"

namespace quantd::gpu {

// How a micro-batch passes a layer within some memory.
struct LayerPlan {
  size_t slice_chunks;
  size_t workspace_bytes;
  size_t weight_bytes;  // Of those that stay on the card. The others are uploaded for each slice.
  std::vector<Kernel> kernels;
};

// None if the card lacks an operation, or if not even one chunk fits.
std::optional<LayerPlan> PlanLayer(const LayerSpec& layer, size_t chunks, size_t positions,
                                   bool has_sums, size_t budget, size_t part_bytes);

class Card final : public BackEnd {
 public:
  Card(Channel& channel, const Host& host, const DeviceLimits& limits)
      : host_(host), device_(channel, host.team, limits), memory_(device_) {}

  bool Open();
  Device& device() { return device_; }
  // Of a case of the suite.
  std::string Hash(const std::string& name);

  // It needs no scratch. If it declines, it has changed neither the state nor the sums.
  bool RunLayer(const std::shared_ptr<const PreparedLayer>& layer, const UbatchRequest& request,
                const std::atomic<bool>& stop) override;
  std::vector<bool> Refine(std::span<const QuantizeRequest* const> jobs,
                           const std::atomic<bool>& stop) override;

 private:
  // Loads the kernels, and returns the budget that is left then.
  size_t LoadAll(const std::vector<Kernel>& kernels);

  const Host host_;
  Device device_;
  Memory memory_;
  size_t part_bytes_ = 0;
  bool has_lacked_memory_ = false;
  // Results wait here until all have arrived, since they replace the inputs.
  std::vector<uint8_t> results_;
};

}  // namespace quantd::gpu

#endif
