// The operations, other than matmul, that forward-table.cpp puts into each instruction set's table.
// forward.h documents each one.
#ifndef QUANTD_MATH_FORWARD_OPS_H_
#define QUANTD_MATH_FORWARD_OPS_H_

#include "math/forward/forward.h"

namespace quantd::QUANTD_ISA {

// row-ops.cpp
void Norm(const float* from, size_t from_stride, size_t rows, size_t width, const float* weight,
          float epsilon, float* into, size_t into_stride);
void Rope(float* row, size_t heads, size_t width, const float* cosine, const float* sine);
void AddWeighted(const float* y, float weight, size_t count, float* sum);
void Add(const float* left, const float* right, size_t count, float* into);
float Dot(const float* left, const float* right, size_t count);
void Scale(float factor, size_t count, float* values);
void Multiply(const float* weights, size_t count, float* values);
void Squares(const float* const* rows, size_t tokens, size_t columns, double* sums);

// activations.cpp
void Gate(Activation activation, const float* gate, const float* up, size_t count, float* into);
void Route(float* logits, size_t experts, size_t used, const float* scales, uint32_t* chosen,
           float* weights);
void LogSumBlock(float* logits, size_t count, float softcap, float* largest, float* sum);
float ExpOne(float x);
void ExpBlock(const float* logits, size_t count, float largest, float* into);
void LimitedGate(float limit, const float* gate, const float* up, size_t count, float* into);
void SituGate(float gate_cap, float up_cap, const float* gate, const float* up, size_t count,
              float* into);
void Apply(Function function, size_t count, float* values);
void Choose(const Router& router, const float* scores, uint32_t* chosen);
void Weigh(const Router& router, const float* scores, const uint32_t* chosen, float* weights);
void Sinkhorn(size_t streams, size_t iterations, float epsilon, float* matrix);
void Pool(const PooledRow* rows, size_t count, size_t columns, float* into);

// linear-attention.cpp
void Convolve(const Convolution& convolution);
void Delta(const DeltaHead& head);
void Scan(const ScanHead& head);

// decode.cpp
uint16_t LargestHalf(const uint8_t* weights, size_t count);
void WidenEightBits(const uint8_t* codes, size_t count, float factor, float* into);
void WidenFourBits(Nibbles nibbles, const uint8_t* codes, const float* scales, size_t blocks,
                   float* into);
void Narrow(const float* values, size_t count, uint16_t* into);

// attention.cpp
size_t AttentionScratch(size_t keys, size_t width, size_t relative_width);
void Attention(const AttentionHead& head, size_t first, size_t count, float* scratch);

}  // namespace quantd::QUANTD_ISA

#endif
