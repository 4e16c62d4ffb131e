// What the CPU and a graphics card both do, so that one suite can test either.
#ifndef QUANTD_CONTRACT_BACK_END_H_
#define QUANTD_CONTRACT_BACK_END_H_

#include <span>

#include "blocks/request.h"
#include "cpu/executor/executor.h"

namespace quantd {

class BackEnd {
 public:
  virtual ~BackEnd() = default;
  // Returns false if it has not run the layer, or if a chunk is bad.
  virtual bool RunLayer(const std::shared_ptr<const PreparedLayer>& layer, const UbatchRequest& request,
                        const std::atomic<bool>& stop) = 0;
  // Every target is refined. Returns for each job whether its blocks were made.
  virtual std::vector<bool> Refine(std::span<const QuantizeRequest* const> jobs,
                                   const std::atomic<bool>& stop) = 0;
};

}  // namespace quantd

#endif
