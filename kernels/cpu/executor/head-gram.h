// Measures what the queries and keys of each head are multiplied with, for refine/head-feedback.h.
//
// One thread adds all samples of a head in their order. math/forward/head-samples.h draws them.
#ifndef QUANTD_CPU_EXECUTOR_HEAD_GRAM_H_
#define QUANTD_CPU_EXECUTOR_HEAD_GRAM_H_

#include "cpu/executor/micro-batch.h"

namespace quantd {

void AddHeadGram(RunningUbatch& ubatch, const HeadGramStep& step);

}  // namespace quantd

#endif
