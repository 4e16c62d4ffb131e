// Gives a module its format and its codebook. A graphics card has a module for each format, QUANTD_FORMAT,
// so that a run compiles only those that it needs. Without that macro, a module has all formats.
#ifndef QUANTD_GPU_DEVICE_FORMAT_H_
#define QUANTD_GPU_DEVICE_FORMAT_H_

#include "gpu/device/kernel.h"

QUANTD_BEGIN_MATH
#include "gpu/device/refining.h"
QUANTD_END_MATH

namespace quantd {
namespace {

// A launch has one format, so all its threads store the same codebook here.
const Codebook*& CurrentCodebook() { return gpu::Shared<const Codebook*>(); }

}  // namespace

const Codebook& Iq2XxsCodebook() { return *CurrentCodebook(); }
const Codebook& Iq2XsCodebook() { return *CurrentCodebook(); }
const Codebook& Iq2SCodebook() { return *CurrentCodebook(); }
const Codebook& Iq3XxsCodebook() { return *CurrentCodebook(); }
const Codebook& Iq3SCodebook() { return *CurrentCodebook(); }

}  // namespace quantd

namespace quantd::gpu {
namespace {

// Returns the format, as a constant if it is one.
uint32_t Prepare([[maybe_unused]] uint32_t format, const Codebook* book) {
#ifdef QUANTD_FORMAT
  format = QUANTD_FORMAT;
#endif
  if (IsIq2OrIq3(format)) CurrentCodebook() = book;
  return format;
}

}  // namespace
}  // namespace quantd::gpu

#endif
