/**
 * The tensor names and shapes that most language models share.
 *
 *   DecoderLayout + DecoderConfig + Checkpoint ──▶ matchDecoder ──▶ ModelTensor[]
 *
 * Read next: tensor-table.ts, which matches such rows against a checkpoint.
 */

import type { Checkpoint, SourceTensor } from '../../checkpoint/checkpoint.ts';
import type { ModelTensor } from '../family.ts';
import {
  expectTensors,
  foreignMtp,
  inGguf,
  type Matched,
  matchTensors,
  otherEncoders,
  type SourceShape,
  type Sources,
  type TensorRow,
  tiedHead,
} from '../tensor-table.ts';
import { type DecoderConfig, EXPERTS_MAX, type MoeConfig } from './decoder-config.ts';

/** The differences between families with the same kind of layers. */
export interface DecoderLayout {
  /** Whether each head of q and k has its own norm before RoPE. */
  readonly hasHeadNorms?: boolean;
  /** Whether q has twice the rows, for each head's output gate. */
  readonly hasGatedHeads?: boolean;
  /**
   * Whether llama.cpp uses interleaved RoPE, while transformers rotates the two halves of a head: then a GGUF
   * has the rows of q and k in another order.
   */
  readonly isRopeInterleaved?: boolean;
  /** Whether q, k and v have a bias in every model; in others they may have one. */
  readonly hasBiases?: boolean;
  /** Whether llama.cpp also adds biases after a layer's other matmuls. */
  readonly mayHaveMoreBiases?: boolean;
}

export function matchDecoder(
  layout: DecoderLayout,
  config: DecoderConfig,
  checkpoint: Checkpoint,
): Matched {
  const table = tableOf(layout);
  const { tensors, leftOut } = matchTensors(
    expectTensors(checkpoint.isGguf ? inGguf(table) : table, config, config.layers),
    withExpertsApart(checkpoint),
    [...needless, foreignMtp, otherEncoders, ...(config.tied ? [tiedHead] : [])],
  );
  return { tensors: [...ropeFactors(config), ...tensors], leftOut };
}

const GATE_UP = 'gate_up_proj';

/** Some tools store gate and up of all experts in one tensor, which is split here. */
export function withExpertsApart({ tensors, ...others }: Sources): Sources {
  const apart = [...tensors.values()].flatMap((tensor): SourceTensor[] => {
    const { name, shape, offset, bytes } = tensor;
    const [experts = 0, bothRows = 0, columns] = shape;
    if (!name.endsWith(`.experts.${GATE_UP}`) || columns === undefined) return [tensor];
    if (experts > EXPERTS_MAX || bothRows % 2 !== 0) return [tensor];
    const size = bytes / (2 * experts);
    return Array.from({ length: 2 * experts }, (_, half) => ({
      ...tensor,
      name: name.replace(GATE_UP, `${half >> 1}.${half % 2 === 0 ? 'gate' : 'up'}_proj.weight`),
      shape: [bothRows / 2, columns],
      offset: offset + half * size,
      bytes: size,
    }));
  });
  return { tensors: new Map(apart.map((tensor) => [tensor.name, tensor])), ...others };
}

export const needless = [
  // Old exports contain tensors that follow from the config.
  { pattern: /\.rotary_emb\.inv_freq$/, reason: 'RoPE frequencies are derived from config.json' },
  { pattern: /_proj\.activation_scale$/, reason: 'llama.cpp does not use activation scales' },
] as const;

export type Row = TensorRow<DecoderConfig>;
type Shape = Row['shape'];

const hidden: Shape = (c) => [c.hidden];
const keys: Shape = (c) => [c.kvHeads * c.headDim, c.hidden];

/** The tensors of one feed-forward part, or of the experts in its place. */
const dense =
  (shape: Shape): Shape =>
  (c, n) =>
    c.moe === undefined ? shape(c, n) : undefined;
const experts =
  (shape: (moe: MoeConfig, hidden: number) => SourceShape): Shape =>
  ({ moe, hidden: size }) =>
    moe === undefined ? undefined : shape(moe, size);

export const matrix = (source: string, name: string, shape: Shape): Row => {
  return { source: `${source}.weight`, name: `${name}.weight`, shape, keepF32: false };
};
export const norm = (source: string, name: string, shape = hidden): Row => {
  return { source: `${source}.weight`, name: `${name}.weight`, shape, keepF32: true };
};
export const bias = (source: string, name: string, shape: Shape, optional = true): Row => {
  return {
    source: `${source}.bias`,
    name: `${name}.bias`,
    keepF32: true,
    shape: (c, n) => shape(c, n)?.slice(0, 1),
    optional: () => optional,
  };
};
/** One tensor for all experts, or one for each. */
const stacked = (source: string, name: string, shape: Shape): Row => {
  const perExpert = [`mlp.experts.{E}.${source}.weight`];
  return {
    source: `mlp.experts.${source}`,
    name: `${name}.weight`,
    shape,
    keepF32: false,
    perExpert,
  };
};
export const layer = (row: Row): Row => {
  const of = (source: string): string => `model.layers.{N}.${source}`;
  const perExpert = (row.perExpert ?? []).map(of);
  return { ...row, source: of(row.source), name: `blk.{N}.${row.name}`, perExpert };
};

/** The tensors before and after the layers. */
export const endRows: readonly Row[] = [
  matrix('model.embed_tokens', 'token_embd', (c) => [c.vocabulary, c.hidden]),
  matrix('lm_head', 'output', (c) => (c.tied ? undefined : [c.vocabulary, c.hidden])),
  norm('model.norm', 'output_norm'),
];

function tableOf(layout: DecoderLayout): readonly Row[] {
  const rows = [
    norm('input_layernorm', 'attn_norm'),
    ...attentionRows(layout),
    norm('post_attention_layernorm', 'ffn_norm'),
    ...feedForwardRows(layout),
  ];
  return [...endRows, ...rows.map(layer)];
}

export function attentionRows(layout: DecoderLayout): Row[] {
  const { hasHeadNorms, hasGatedHeads, isRopeInterleaved, hasBiases, mayHaveMoreBiases } = layout;
  const queries: Shape = (c) => [(hasGatedHeads ? 2 : 1) * c.heads * c.headDim, c.hidden];
  const heads: Shape = (c) => (hasHeadNorms ? [c.headDim] : undefined);
  const turned = (row: Row): Row =>
    isRopeInterleaved ? { ...row, headRows: (c) => c.headDim } : row;
  return [
    turned(matrix('self_attn.q_proj', 'attn_q', queries)),
    turned(matrix('self_attn.k_proj', 'attn_k', keys)),
    matrix('self_attn.v_proj', 'attn_v', keys),
    turned(bias('self_attn.q_proj', 'attn_q', queries, !hasBiases)),
    turned(bias('self_attn.k_proj', 'attn_k', keys, !hasBiases)),
    bias('self_attn.v_proj', 'attn_v', keys, !hasBiases),
    matrix('self_attn.o_proj', 'attn_output', (c) => [c.hidden, c.heads * c.headDim]),
    ...(mayHaveMoreBiases ? [bias('self_attn.o_proj', 'attn_output', hidden)] : []),
    norm('self_attn.q_norm', 'attn_q_norm', heads),
    norm('self_attn.k_norm', 'attn_k_norm', heads),
  ];
}

export function feedForwardRows({ mayHaveMoreBiases }: DecoderLayout): Row[] {
  const up = dense((c) => [c.feedForward, c.hidden]);
  const down = dense((c) => [c.hidden, c.feedForward]);
  const router = experts((m, size) => [m.experts, size]);
  const expertsUp = experts((m, size) => [m.experts, m.width, size]);
  const expertsDown = experts((m, size) => [m.experts, size, m.width]);
  const more = (...row: Parameters<typeof bias>): Row[] =>
    mayHaveMoreBiases ? [bias(...row)] : [];
  return [
    matrix('mlp.gate_proj', 'ffn_gate', up),
    matrix('mlp.up_proj', 'ffn_up', up),
    matrix('mlp.down_proj', 'ffn_down', down),
    ...more('mlp.gate_proj', 'ffn_gate', up),
    ...more('mlp.up_proj', 'ffn_up', up),
    ...more('mlp.down_proj', 'ffn_down', down),
    { ...matrix('mlp.gate', 'ffn_gate_inp', router), keepF32: true },
    stacked('gate_proj', 'ffn_gate_exps', expertsUp),
    stacked('up_proj', 'ffn_up_exps', expertsUp),
    stacked('down_proj', 'ffn_down_exps', expertsDown),
  ];
}

/** The tensor for RoPE scaling that no keys express. */
function ropeFactors({ rope: { factors, scaling } }: DecoderConfig): ModelTensor[] {
  if (factors === undefined || scaling !== undefined) return [];
  const source = { kind: 'generated', values: factors } as const;
  return [{ name: 'rope_freqs.weight', shape: [factors.length], keepF32: true, source }];
}
