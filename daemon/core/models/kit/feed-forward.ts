/**
 * The feed-forward blocks: a gated MLP, and a mixture of experts (kernels/DET-1.md §9 and §10).
 *
 *   x ──▶ router ──▶ routing ──▶ experts ──▶ branch
 *
 * `moe` is the usual pair. A family with another router or other tensors calls the two parts itself.
 */

import type { Activation, Register } from '../forward.ts';
import { type Bias, BRANCH, type LayerBuilder } from './layer-builder.ts';

interface MlpOptions {
  readonly activation?: Activation;
  readonly bias?: Bias;
  /** The module in the checkpoint. */
  readonly source?: string;
  /** Of the names in the GGUF, such as `_shexp`. */
  readonly suffix?: string;
  readonly into?: Register;
}

/** down(activation(gate · x) ⊙ up · x) */
export function mlp(l: LayerBuilder, x: Register, width: number, options: MlpOptions = {}) {
  const { activation = 'silu', bias, source = 'mlp', suffix = '', into = BRANCH } = options;
  const linear = (from: Register, part: string, to: Register, rows: number): Register =>
    l.linear(from, `${source}.${part}_proj`, `ffn_${part}${suffix}`, { into: to, rows, bias });
  const gate = linear(x, 'gate', 'gate', width);
  l.ops.gate(gate, gate, linear(x, 'up', 'up', width), activation);
  return linear(gate, 'down', into, l.ops.width(x));
}

export interface ExpertCounts {
  readonly experts: number;
  readonly expertsUsed: number;
}

/** Selects the experts with the largest logits, and weights them by a softmax over those. */
export function softmaxRouter(
  l: LayerBuilder,
  x: Register,
  h: ExpertCounts,
  { source, bias }: { readonly source: string; readonly bias?: Bias },
): Register {
  const options = { into: 'router', rows: h.experts, keepF32: true, bias };
  l.ops.route('routing', l.linear(x, source, 'ffn_gate_inp', options), h.expertsUsed);
  return 'routing';
}

/** Names in the checkpoint; `{E}` is the expert's number. */
export interface ExpertNames {
  readonly router: string;
  /** Gate and up of all experts in one tensor. */
  readonly gateUp?: string;
  /** For each projection: one tensor for all experts, or one for each. */
  readonly gate?: Projection;
  readonly up?: Projection;
  readonly down: Projection;
}

type Projection = { readonly all?: string; readonly each?: string };

const usual = (part: string): Projection => ({
  all: `mlp.experts.${part}_proj`,
  each: `mlp.experts.{E}.${part}_proj.weight`,
});
const usualNames: ExpertNames = {
  router: 'mlp.gate',
  gateUp: 'mlp.experts.gate_up_proj',
  gate: usual('gate'),
  up: usual('up'),
  down: usual('down'),
};

/** @param width of each expert */
export function moe(
  l: LayerBuilder,
  x: Register,
  h: ExpertCounts,
  width: number,
  names = usualNames,
): Register {
  const routing = softmaxRouter(l, x, h, { source: names.router });
  const hidden = l.ops.width(x);
  const declare = (part: 'gate' | 'up' | 'down', shape: number[], half?: number): void => {
    const { all, each } = names[part] ?? {};
    const { gateUp: source } = names;
    const joined = half === undefined || source === undefined ? undefined : { source, half };
    const perExpert = each === undefined ? undefined : [each];
    l.tensor(all ?? each ?? source, `ffn_${part}_exps.weight`, [h.experts, ...shape], {
      perExpert,
      joined,
    });
  };
  declare('gate', [width, hidden], 0);
  declare('up', [width, hidden], 1);
  declare('down', [hidden, width]);
  l.ops.experts({ into: BRANCH, from: x, routing, used: h.expertsUsed, activation: 'silu' });
  return BRANCH;
}
