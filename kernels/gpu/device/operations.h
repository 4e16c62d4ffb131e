// Makes the math's operations available to a module, as functions and as the `Ops` of its templates.
#ifndef QUANTD_GPU_DEVICE_OPERATIONS_H_
#define QUANTD_GPU_DEVICE_OPERATIONS_H_

#include "gpu/device/kernel.h"

QUANTD_BEGIN_MATH
#include "math/forward/activations.cpp"
#include "math/forward/row-ops.cpp"
QUANTD_END_MATH

namespace quantd::gpu {
namespace {

struct Ops {
  static constexpr auto& add_weighted = scalar::AddWeighted;
  static constexpr auto& exp = scalar::ExpOne;
  static constexpr auto& exp_block = scalar::ExpBlock;
  static constexpr auto& log_sum_block = scalar::LogSumBlock;
  static constexpr auto& rope = scalar::Rope;
};

}  // namespace
}  // namespace quantd::gpu

#endif
