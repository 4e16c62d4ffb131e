// Compares the logits of two models without storing either. DET-1.md, "Comparison".
//
//   two registers × two output matrices ──▶ blocks of logits ──▶ kCompareNumbers a token
#ifndef QUANTD_CPU_EXECUTOR_COMPARE_LOGITS_H_
#define QUANTD_CPU_EXECUTOR_COMPARE_LOGITS_H_

#include "cpu/executor/micro-batch.h"

namespace quantd {

class CompareSteps {
 public:
  // Memory for every comparison of the layer.
  CompareSteps(Arena& arena, const Ubatch& ubatch);

  void Run(RunningUbatch& ubatch, const CompareStep& step) const;

 private:
  uint8_t* memory_ = nullptr;
};

}  // namespace quantd

#endif
