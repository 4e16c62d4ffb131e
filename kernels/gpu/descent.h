// Launches the quantizer and the descent of one format, for rows of any number of jobs.
#ifndef QUANTD_GPU_DESCENT_H_
#define QUANTD_GPU_DESCENT_H_

#include "blocks/request.h"
#include "gpu/device/refining.h"
#include "gpu/rounding.h"

namespace quantd::gpu {

// A Gram matrix on the card, scaled for its channel factors.
struct GramOnCard {
  std::vector<GramSpanOnCard> spans;
  std::map<uint32_t, std::vector<const float*>> pulls;  // By format and span, where there are any.
};

// `formats` are those that will be refined with it.
GramOnCard PutGram(Work& work, const QuantizeRequest& job, const std::vector<uint32_t>& formats);

// Consecutive rows of one target of a job, on the card.
struct TargetRows {
  QuantizedRows quantized;
  size_t rows;
  const GramOnCard* gram;
};

class FormatLauncher {
 public:
  FormatLauncher(Work& work, uint32_t format);

  uint32_t format() const { return format_; }
  void Quantize(const std::vector<TargetRows>& all);
  void Refine(const std::vector<TargetRows>& all, const std::atomic<bool>& stop);

 private:
  Work& work_;
  const uint32_t format_;
  const Codebook* const book_;
};

}  // namespace quantd::gpu

#endif
