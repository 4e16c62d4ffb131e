// Quantizes and refines a batch of jobs on the card. One job has too few rows to fill it.
//
//   sources, Gram matrices ──▶ starting blocks ──▶ for each pass and run: slopes, descent, errors ──▶ blocks
//
// All rows of a format share their launches. Rows that are rounded by heads take kHeadBatches such rounds,
// on a queue of their own beside the others.
#ifndef QUANTD_GPU_REFINER_H_
#define QUANTD_GPU_REFINER_H_

#include "blocks/request.h"
#include "gpu/weights.h"

namespace quantd::gpu {

// Every target must be refined. Returns for each job whether its blocks were made.
std::vector<bool> RefineJobs(Work& work, const Host& host, std::span<const QuantizeRequest* const> jobs,
                             const std::atomic<bool>& stop);

}  // namespace quantd::gpu

#endif
