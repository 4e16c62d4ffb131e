// The CPU as a back end, for the self-test and the benchmark.
#ifndef QUANTD_CPU_BACK_END_H_
#define QUANTD_CPU_BACK_END_H_

#include "contract/back-end.h"
#include "cpu/dispatch.h"
#include "cpu/job.h"

namespace quantd {

class CpuBackEnd final : public BackEnd {
 public:
  CpuBackEnd(const Kernels& kernels, const ForwardKernels& forward, Team& team)
      : kernels_(kernels), forward_(forward), team_(team) {}

  bool RunLayer(const std::shared_ptr<const PreparedLayer>& layer, const UbatchRequest& given,
                const std::atomic<bool>& stop) override {
    UbatchRequest request = given;
    scratch_.resize(ScratchBytes(*layer, forward_, team_.size(), request.chunks, request.positions));
    request.scratch = scratch_.data();
    const UbatchReply reply = quantd::RunLayer(*layer, kernels_, forward_, team_, request, stop);
    return !reply.stopped && reply.bad.empty();
  }

  std::vector<bool> Refine(std::span<const QuantizeRequest* const> jobs,
                           const std::atomic<bool>& stop) override {
    JobMemory memory;
    std::vector<bool> are_done;
    for (const QuantizeRequest* job : jobs) {
      are_done.push_back(RunQuantize(kernels_, *job, memory, stop).outcome == Outcome::kDone);
    }
    return are_done;
  }

 private:
  const Kernels& kernels_;
  const ForwardKernels& forward_;
  Team& team_;
  std::vector<uint8_t> scratch_;
};

}  // namespace quantd

#endif
