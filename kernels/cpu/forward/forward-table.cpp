// The forward table of one instruction set.
#include "math/forward/ops.h"
#include "cpu/forward/matmul.h"

#define QUANTD_TEXT_OF(name) #name
#define QUANTD_TEXT(name) QUANTD_TEXT_OF(name)

namespace quantd::QUANTD_ISA {

// Constant, so that no code of this instruction set runs before it is asked for.
constinit const ForwardKernels kForward = {
    .isa = QUANTD_TEXT(QUANTD_ISA),
    .float_matmul = &kFloatMatmul,
    .integers = &kIntegers,
    .largest_half = LargestHalf,
    .widen_eight_bits = WidenEightBits,
    .widen_four_bits = WidenFourBits,
    .narrow = Narrow,
    .norm = Norm,
    .rope = Rope,
    .attention_scratch = AttentionScratch,
    .attention = Attention,
    .convolve = Convolve,
    .delta = Delta,
    .scan = Scan,
    .gate = Gate,
    .limited_gate = LimitedGate,
    .situ_gate = SituGate,
    .apply = Apply,
    .choose = Choose,
    .weigh = Weigh,
    .sinkhorn = Sinkhorn,
    .dot = Dot,
    .pool = Pool,
    .route = Route,
    .add_weighted = AddWeighted,
    .add = Add,
    .scale = Scale,
    .multiply = Multiply,
    .squares = Squares,
    .log_sum_block = LogSumBlock,
    .exp = ExpOne,
    .exp_block = ExpBlock,
};

}  // namespace quantd::QUANTD_ISA
