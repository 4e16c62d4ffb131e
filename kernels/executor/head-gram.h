// Measures what the queries and keys of each head are multiplied with, for refine/head-feedback.h.
//
//   every eighth query ──▶ pairs of keys, drawn by attention ──▶ RoPE undone ──▶ a triangle per head
//
// One thread adds all samples of a head in their order. docs/internals/refine.md defines the numbers.
#ifndef QUANTD_EXECUTOR_HEAD_GRAM_H_
#define QUANTD_EXECUTOR_HEAD_GRAM_H_

#include "executor/micro-batch.h"

namespace quantd {

void AddHeadGram(RunningUbatch& ubatch, const HeadGramStep& step);

}  // namespace quantd

#endif
