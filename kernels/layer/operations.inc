// The operations of a layer. Each cites the section of contract/DET-1.md that defines it.
//
// From this table, layer.h makes structs, addon/layer-spec.h their readers, step-check.h the checks of
// their indexes, and scripts/generate-operations.mjs the TypeScript type `Operation`, in camel case.
//
//   STEP(struct, kind, fields)           stored sums hash the kind and the fields' names
//   STEP_LIKE(struct, kind, other)       has the fields of another struct
//   FIELD(type, name)                    the types are in the namespace `field` of layer.h
//   OPTION(type, name, value if absent)
//   ALIAS(type, name, member)            a field that C++ keeps inside one of its MEMBERS
//   MEMBERS(declarations)                only in C++

// RMS norm of each run of `width` values, with an optional weight. §5
STEP(NormStep, "norm",
     FIELD(Register, into) FIELD(Register, from) FIELD(Size, width) OPTION(Vector, weight, kNone)
     FIELD(Real, epsilon))

// In place. §11
STEP(ScaleStep, "scale", FIELD(Register, into) FIELD(Real, factor))

// In place, by a factor that grows with the logarithm of the position, after `floor` positions. §11
STEP(LogScaleStep, "log scale", FIELD(Register, into) FIELD(Real, rate) FIELD(Count, floor))

// In place: each run of `width` values is scaled down to an L2 norm of at most `limit`. §5
STEP(ClipStep, "clip", FIELD(Register, into) FIELD(Size, width) FIELD(Real, limit))

// In place, by a weight of as many numbers in any shape, or of one. §11
STEP(MultiplyStep, "multiply", FIELD(Register, into) FIELD(Vector, weight))

// In place, a weight of as many numbers is added. §11
STEP(BiasStep, "bias", FIELD(Register, into) FIELD(Vector, weight))

// §6; the mode follows the type of the weight, unless the layer has a precision.
STEP(MatmulStep, "product",
     FIELD(Register, into) FIELD(Register, from) FIELD(Weight, weight)
     // Set if `from` has this many runs, such as heads, each for its own part of the weight's rows.
     OPTION(Size, runs, 1))

// Σx² of the columns of `from` goes to a statistic of the layer; of each run, if it has several. §12
STEP(CollectStep, "collect", FIELD(Register, from) FIELD(Number, statistic))

// Σ x xᵀ of `from` goes to the Gram matrix of a statistic.
STEP(GramStep, "moments",
     FIELD(Register, from) FIELD(Number, statistic)
     // Set if each token is weighted by 1 / mean(`hidden`²).
     OPTION(Register, hidden, kNone)
     // Set if the first token of a chunk counts more.
     OPTION(Flag, weighs_first, false))

// What queries and keys are multiplied with in `attention` goes to a Gram matrix for each head.
STEP(HeadGramStep, "head moments",
     FIELD(Register, queries) FIELD(Register, keys) FIELD(Size, width) FIELD(Count, window)
     FIELD(Real, scale) FIELD(Number, query_statistic) FIELD(Number, key_statistic)
     // These describe the `rotate` and the `unpair` that both have passed, if any.
     OPTION(Number, table, kNone) FIELD(Truth, is_paired) OPTION(Size, rotated, 0))

// RoPE, in place, on each head of `width` values, from a table of angles. §7
STEP(RopeStep, "rotate",
     FIELD(Register, into) FIELD(Size, width) FIELD(Number, table)
     // Set if the last dimensions are rotated, each with its neighbour, and not the leading ones.
     OPTION(Pairing, pairing, Pairing::kHalves)
     // Set for partial RoPE: how many dimensions are rotated. Kernels go by the table's pairs.
     OPTION(Size, rotated, 0))

// De-interleaves each head, in which value i is next to value i + `width` / 2. §7
STEP(UnpairStep, "unpair", FIELD(Register, into) FIELD(Register, from) FIELD(Size, width))

// `into` may be `queries`. §8
STEP(AttentionStep, "attention",
     FIELD(Register, into) FIELD(Register, queries) FIELD(Register, keys) FIELD(Register, values)
     FIELD(Size, heads) FIELD(Size, key_heads)
     // Numbers per head.
     FIELD(Size, width)
     // Keys that a query sees, itself among them; 0 sees all before it.
     FIELD(Count, window)
     FIELD(Real, scale)
     // One for each head.
     OPTION(Vector, sinks, kNone)
     // One more key, which is also its value, for each block of `ratio` positions, from `pool`.
     OPTION(Register, summaries, kNone) OPTION(Size, ratio, 1)
     // In place of `sinks`: each token has its own sink for each head.
     OPTION(Register, token_sinks, kNone)
     // A second, short query for each head. Its product with a row of `distances` is added to a score.
     OPTION(Register, relative, kNone)
     // Row n is for the key n positions before the query.
     OPTION(Vector, distances, kNone))

// Takes `width` values, starting at `first`, from every `run` values.
STEP(TakeStep, "take",
     FIELD(Register, into) FIELD(Register, from) FIELD(Size, run) FIELD(Size, first)
     FIELD(Size, width))

// The reverse: `into` has the runs, and keeps its other numbers.
STEP_LIKE(PutStep, "put", TakeStep)

// In place, each column along the positions by its row of the weight, then silu. §13
STEP(ConvolveStep, "convolve",
     FIELD(Register, into) FIELD(Vector, weight)
     // Positions from one tap to the next.
     OPTION(Size, dilation, 1)
     // Set if no silu follows.
     OPTION(Flag, is_linear, false)
     // Added to the weight: each token has taps for each head, first that of its own position.
     OPTION(Register, token_taps, kNone))

// The gated delta recurrence, in place on the values. §13
STEP(DeltaStep, "delta",
     FIELD(Register, into) FIELD(Register, queries) FIELD(Register, keys)
     // One number per head, as in `strengths`; with a lower bound, `width` numbers per head.
     FIELD(Register, decays) FIELD(Register, strengths)
     // The rate of each head.
     FIELD(Vector, weight)
     // Numbers per head.
     FIELD(Size, width)
     // Set if neighbouring heads share a key head, as in `attention`. Otherwise key heads take turns.
     OPTION(Flag, is_grouped, false)
     // Set if each number of a key has its own decay: the lower bound of its logarithm, below 0.
     OPTION(Real, lower_bound, 0))

// The selective scan of Mamba-2, in place on its input. §13
STEP(ScanStep, "scan",
     FIELD(Register, into)
     // C and B: `width` numbers for each group of heads.
     FIELD(Register, queries) FIELD(Register, keys)
     // The time step of each head, before softplus.
     FIELD(Register, steps)
     // A and D: one number for each head.
     FIELD(Vector, weight) FIELD(Vector, skip)
     // The size of the state.
     FIELD(Size, width))

// §3. If `gate` has one number for each run of `up`, `into` is a third register; else it may be either.
STEP(GateStep, "gate",
     FIELD(Register, into) FIELD(Register, gate) FIELD(Register, up) FIELD(Activation, activation)
     // Of silu: what gate and up are clamped to.
     OPTION(Real, limit, 0))

// In place. §3
STEP(ApplyStep, "apply", FIELD(Register, into) FIELD(Function, function))

// `into` holds, for each chosen expert in ascending order, its number and its weight. §9
STEP(RouteStep, "route",
     FIELD(Register, into) FIELD(Register, logits) FIELD(Used, used) OPTION(Vector, scales, kNone))

// As `route`, by a score for each expert; the scores replace the logits. §9
STEP(ChooseStep, "choose",
     FIELD(Register, into) FIELD(Register, logits) FIELD(Used, used) FIELD(Scoring, scoring)
     // Added to the scores for the choice, but not for the weights.
     OPTION(Vector, bias, kNone)
     // Set if the experts are given: their numbers.
     OPTION(Register, chosen, kNone)
     FIELD(Size, groups) FIELD(Size, groups_used)
     // Whether a token's weights add up to `factor`.
     FIELD(Truth, normalizes) FIELD(Real, factor)
     OPTION(Vector, scales, kNone))

// Each number of `into` is the dot product of a run of the two. §15
STEP(DotStep, "dot", FIELD(Register, into) FIELD(Register, left) FIELD(Register, right))

// Each run of `width` values of `into` is a weighted sum of the runs of `from`. §15
STEP(MixStep, "mix",
     FIELD(Register, into) FIELD(Register, from)
     // (runs of `from`, runs of `into`) for each token; none is all 1.
     OPTION(Register, shares, kNone)
     FIELD(Size, width))

// Attention over the runs of `from`, which are as wide as `into` and are both keys and values. The
// query is a row of the weight. §15
STEP(DepthAttentionStep, "depth attention",
     FIELD(Register, into) FIELD(Register, from) FIELD(Vector, weight) FIELD(Count, row))

// In place: logits become the shares of a hyper-connection (2 · streams + streams² numbers a
// token), or only those of its input (streams). §15
STEP(ConnectStep, "connect",
     FIELD(Register, into) FIELD(Vector, scales) FIELD(Vector, bias) FIELD(Size, streams)
     FIELD(Size, iterations) FIELD(Real, epsilon))

// Pools each block of as many positions as the weight has rows. The result goes to the block's first
// position, and 0 to the others. Blocks overlap if `values` is twice as wide as `into`. §16
STEP(PoolStep, "pool",
     FIELD(Register, into) FIELD(Register, values) FIELD(Register, gate) FIELD(Vector, weight))

// §10
STEP(ExpertsStep, "experts",
     FIELD(Register, into) FIELD(Register, from) FIELD(Register, routing) FIELD(Used, used)
     // The rows of the gate, then those of the other half, for each expert; it may be joined.
     FIELD(Weight, gate_up)
     FIELD(Weight, down)
     // With `relu2` there is no gate, and the first weight has only the rows of up.
     FIELD(ExpertActivation, activation)
     // The statistics of what enters the first weight, and of what enters `down`.
     FIELD(NumberPair, statistics)
     // Each has a row for every expert.
     OPTION(Vector, gate_bias, kNone) OPTION(Vector, up_bias, kNone) OPTION(Vector, down_bias, kNone)
     // A factor for each expert, applied before the bias.
     OPTION(Vector, gate_scale, kNone) OPTION(Vector, up_scale, kNone)
     // Set if what enters `down` has a Gram matrix: the hidden state that the experts will be added to.
     OPTION(Register, hidden, kNone)
     // As that of `gate`.
     OPTION(Real, limit, 0)
     MEMBERS(ExpertForm form = ExpertForm::kGated;)
     // The softcaps of `situ`.
     OPTION(Real, gate_cap, 0) OPTION(Real, up_cap, 0)
     // Matrices that `gate_up` has for each expert.
     MEMBERS(size_t Parts() const { return form == ExpertForm::kRelu2 ? 1 : 2; }))

// `into` may be either. §11
STEP(AddStep, "add", FIELD(Register, into) FIELD(Register, left) FIELD(Register, right))

// Of the row of logits `weight` · `from`: the largest, the sum of exp over it, and the logit of the
// target, three numbers per token. `targets` holds the id of the token that follows. §11
STEP(LossStep, "loss",
     FIELD(Register, into) FIELD(Register, from) FIELD(Weight, weight) FIELD(Register, targets)
     // 0 means none.
     FIELD(Real, softcap))

// The logits of a file, as in `loss`, against those of its source: four numbers per token. §11
STEP(CompareStep, "compare",
     FIELD(Register, into) FIELD(Register, targets) MEMBERS(Logits file; Logits source;)
     ALIAS(Register, from, file.from) ALIAS(Weight, weight, file.weight)
     ALIAS(Real, softcap, file.softcap)
     ALIAS(Register, source_from, source.from) ALIAS(Weight, source_weight, source.weight)
     ALIAS(Real, source_softcap, source.softcap)
     // The first position that is compared, if it comes before the middle of the chunk.
     OPTION(Size, first, 0)
     MEMBERS(size_t FirstCompared(size_t positions) const {
       return first == 0 || first > positions / 2 ? positions / 2 : first;
     }))

#undef STEP
#undef STEP_LIKE
#undef FIELD
#undef OPTION
#undef ALIAS
#undef MEMBERS
