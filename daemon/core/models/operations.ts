/** The operations of a layer (see forward.ts). Each cites the section of kernels/contract/DET-1.md that defines it. */

/** The name of a register. */
export type Register = string;

/** The name of a tensor of the model (as in its GGUF). */
export type TensorName = string;

export type Operation =
  /** RMS norm of each run of `width` values, with an optional weight. §5 */
  | {
      readonly kind: 'norm';
      readonly into: Register;
      readonly from: Register;
      readonly width: number;
      readonly weight?: TensorName;
      readonly epsilon: number;
    }
  /** In place. §11 */
  | { readonly kind: 'scale'; readonly into: Register; readonly factor: number }
  /** In place, by a factor that grows with the logarithm of the position, after `floor` positions. §11 */
  | {
      readonly kind: 'log scale';
      readonly into: Register;
      readonly rate: number;
      readonly floor: number;
    }
  /** In place: each run of `width` values is scaled down to an L2 norm of at most `limit`. §5 */
  | {
      readonly kind: 'clip';
      readonly into: Register;
      readonly width: number;
      readonly limit: number;
    }
  /** In place, by a weight of as many numbers in any shape, or of one. §11 */
  | { readonly kind: 'multiply'; readonly into: Register; readonly weight: TensorName }
  /** In place, a weight of as many numbers is added. §11 */
  | { readonly kind: 'bias'; readonly into: Register; readonly weight: TensorName }
  /** §6; the mode follows the type of the weight, unless the layer has a precision. */
  | {
      readonly kind: 'product';
      readonly into: Register;
      readonly from: Register;
      readonly weight: TensorName;
      /** Set if `from` has this many runs, such as heads, each for its own part of the weight's rows. */
      readonly runs?: number;
    }
  /** Σx² of the columns of `from` goes to a statistic of the layer; of each run, if it has several. §12 */
  | { readonly kind: 'collect'; readonly from: Register; readonly statistic: number }
  /** Σ x xᵀ of `from` goes to the Gram matrix of a statistic; each token is weighted by 1 / mean(`hidden`²). */
  | {
      readonly kind: 'moments';
      readonly from: Register;
      readonly statistic: number;
      readonly hidden?: Register;
      /** Set if the first token of a chunk counts more. */
      readonly weighsFirst?: true;
    }
  /** What queries and keys are multiplied with in `attention` goes to a Gram matrix for each of their heads. */
  | {
      readonly kind: 'head moments';
      readonly queries: Register;
      readonly keys: Register;
      readonly width: number;
      readonly window: number;
      readonly scale: number;
      readonly queryStatistic: number;
      readonly keyStatistic: number;
      /** These describe the `rotate` and the `unpair` that both have passed, if any. */
      readonly table?: number;
      readonly rotated?: number;
      readonly isPaired: boolean;
    }
  /** RoPE, in place, on each head of `width` values, from a table of angles. §7 */
  | {
      readonly kind: 'rotate';
      readonly into: Register;
      readonly width: number;
      readonly table: number;
      /** Set for partial RoPE: how many leading dimensions of a head are rotated. */
      readonly rotated?: number;
      /** Set if the last dimensions are rotated instead, each with its neighbour. */
      readonly pairing?: 'neighbours' | 'neighbours back';
    }
  /** De-interleaves each head, in which value i is next to value i + `width` / 2. §7 */
  | {
      readonly kind: 'unpair';
      readonly into: Register;
      readonly from: Register;
      readonly width: number;
    }
  /** `into` may be `queries`. §8 */
  | {
      readonly kind: 'attention';
      readonly into: Register;
      readonly queries: Register;
      readonly keys: Register;
      readonly values: Register;
      readonly heads: number;
      readonly keyHeads: number;
      /** Numbers per head. */
      readonly width: number;
      /** Keys that a query sees, itself among them; 0 sees all before it. */
      readonly window: number;
      readonly scale: number;
      /** One for each head. */
      readonly sinks?: TensorName;
      /** In place of `sinks`: each token has its own sink for each head. */
      readonly tokenSinks?: Register;
      /** A second, short query for each head. Its product with a row of `distances` is added to a score. */
      readonly relative?: Register;
      /** Row n is for the key n positions before the query. */
      readonly distances?: TensorName;
      /** One more key, which is also its value, for each block of `ratio` positions, as `pool` leaves it. */
      readonly summaries?: Register;
      readonly ratio?: number;
    }
  /** Takes `width` values, starting at `first`, from every `run` values; or puts them there. */
  | {
      readonly kind: 'take' | 'put';
      readonly into: Register;
      readonly from: Register;
      readonly run: number;
      readonly first: number;
      readonly width: number;
    }
  /** In place, each column along the positions by its row of the weight, then silu. §13 */
  | {
      readonly kind: 'convolve';
      readonly into: Register;
      readonly weight: TensorName;
      /** Positions from one tap to the next; none is 1. */
      readonly dilation?: number;
      /** Set if no silu follows. */
      readonly isLinear?: true;
      /** Added to the weight: each token has taps for each head, first that of its own position. */
      readonly tokenTaps?: Register;
    }
  /** The gated delta recurrence, in place on the values. §13 */
  | {
      readonly kind: 'delta';
      readonly into: Register;
      readonly queries: Register;
      readonly keys: Register;
      /** One number per head, as in `strengths`; with `lowerBound`, `width` numbers per head. */
      readonly decays: Register;
      readonly strengths: Register;
      /** The rate of each head. */
      readonly weight: TensorName;
      /** Numbers per head. */
      readonly width: number;
      /** Set if neighbouring heads share a key head, as in `attention`. Otherwise key heads take turns. */
      readonly isGrouped?: true;
      /** Set if each number of a key has its own decay: the lower bound of its logarithm, below 0. */
      readonly lowerBound?: number;
    }
  /** The selective scan of Mamba-2, in place on its input. §13 */
  | {
      readonly kind: 'scan';
      readonly into: Register;
      /** C and B: `width` numbers for each group of heads. */
      readonly queries: Register;
      readonly keys: Register;
      /** The time step of each head, before softplus. */
      readonly steps: Register;
      /** A and D: one number for each head. */
      readonly weight: TensorName;
      readonly skip: TensorName;
      /** The size of the state. */
      readonly width: number;
    }
  /** §3. If `gate` has one number for each run of `up`, `into` is a third register; else it may be either. */
  | {
      readonly kind: 'gate';
      readonly into: Register;
      readonly gate: Register;
      readonly up: Register;
      readonly activation: Activation;
      /** Of silu: what gate and up are clamped to. */
      readonly limit?: number;
    }
  /** In place. §3 */
  | { readonly kind: 'apply'; readonly into: Register; readonly function: UnaryFunction }
  /** As `route`, by a score for each expert; the scores replace the logits. §9 */
  | {
      readonly kind: 'choose';
      readonly into: Register;
      readonly logits: Register;
      readonly used: number;
      readonly scoring: Scoring;
      /** Added to the scores for the choice, but not for the weights. */
      readonly bias?: TensorName;
      /** Set if the experts are given: their numbers. */
      readonly chosen?: Register;
      readonly groups: number;
      readonly groupsUsed: number;
      /** Whether a token's weights add up to `factor`. */
      readonly normalizes: boolean;
      readonly factor: number;
      readonly scales?: TensorName;
    }
  /** Each run of `into` is a weighted sum of the runs of `from`. §15 */
  | {
      readonly kind: 'mix';
      readonly into: Register;
      readonly from: Register;
      /** (runs of `from`, runs of `into`) for each token; none is all 1. */
      readonly shares?: Register;
      readonly width: number;
    }
  /** Attention over the runs of `from`, which are both keys and values. The query is a row of the weight. §15 */
  | {
      readonly kind: 'depth attention';
      readonly into: Register;
      readonly from: Register;
      readonly weight: TensorName;
      readonly row: number;
    }
  /** In place: logits become the shares of a hyper-connection, or only those of its input. §15 */
  | {
      readonly kind: 'connect';
      readonly into: Register;
      readonly scales: TensorName;
      readonly bias: TensorName;
      readonly streams: number;
      readonly iterations: number;
      readonly epsilon: number;
    }
  /** Each number of `into` is the dot product of a run of the two. §15 */
  | {
      readonly kind: 'dot';
      readonly into: Register;
      readonly left: Register;
      readonly right: Register;
    }
  /** Of each block of as many positions as the weight has rows; the result is at the block's first. §16 */
  | {
      readonly kind: 'pool';
      readonly into: Register;
      readonly values: Register;
      readonly gate: Register;
      readonly weight: TensorName;
    }
  /** `into` holds, for each chosen expert in ascending order, its number and its weight. §9 */
  | {
      readonly kind: 'route';
      readonly into: Register;
      readonly logits: Register;
      readonly used: number;
      readonly scales?: TensorName;
    }
  /** §10. `gateUp` has the rows of the gate, then those of the other half, for each expert; it may be joined. */
  | {
      readonly kind: 'experts';
      readonly into: Register;
      readonly from: Register;
      readonly routing: Register;
      readonly used: number;
      readonly gateUp: TensorName;
      readonly down: TensorName;
      /** Each has a row for every expert. */
      readonly gateBias?: TensorName;
      readonly upBias?: TensorName;
      readonly downBias?: TensorName;
      /** A factor for each expert, applied before the bias. */
      readonly gateScale?: TensorName;
      readonly upScale?: TensorName;
      /** With `relu2` there is no gate, and `gateUp` has only the rows of up. */
      readonly activation: Activation | 'situ' | 'relu2';
      readonly limit?: number;
      /** The softcaps of `situ`. */
      readonly gateCap?: number;
      readonly upCap?: number;
      /** Statistic of what enters `gateUp`, and of what enters `down`. */
      readonly statistics: readonly [number, number];
      /** Set if what enters `down` has a Gram matrix: the hidden state that the experts will be added to. */
      readonly hidden?: Register;
    }
  /** `into` may be either. §11 */
  | {
      readonly kind: 'add';
      readonly into: Register;
      readonly left: Register;
      readonly right: Register;
    }
  /** The logits of a file, as in `loss`, against those of its source: four numbers per token. §11 */
  | {
      readonly kind: 'compare';
      readonly into: Register;
      readonly targets: Register;
      readonly from: Register;
      readonly weight: TensorName;
      readonly softcap: number;
      readonly sourceFrom: Register;
      readonly sourceWeight: TensorName;
      readonly sourceSoftcap: number;
      /** The first position that is compared, if it comes before the middle of the chunk. */
      readonly first?: number;
    }
  /**
   * Of the row of logits `weight` · `from`: the largest, the sum of exp over it, and the logit of the target,
   * three numbers per token. `targets` holds the id of the token that follows. §11
   */
  | {
      readonly kind: 'loss';
      readonly into: Register;
      readonly from: Register;
      readonly weight: TensorName;
      readonly targets: Register;
      /** 0 means none. */
      readonly softcap: number;
    };

export type Activation = 'gelu' | 'silu' | 'sigmoid' | 'clamped' | 'identity' | 'tanh';

export type Scoring = 'sigmoid' | 'sqrtsoftplus';
export type UnaryFunction = Scoring | 'signed root' | 'silu' | 'relu2';
