/**
 * The feed-forward blocks: a gated MLP, and a mixture of experts (kernels/contract/DET-1.md §9 and §10).
 *
 *   x ──▶ router ──▶ routing ──▶ experts ──▶ branch
 *
 * `moe` is the usual pair. A family with another router or other tensors calls the two parts itself.
 */

import type { Activation, Register, Scoring } from '../forward.ts';
import { cutOut } from '../stored-form.ts';
import { type Bias, BRANCH, type LayerBuilder, type TensorOptions } from './layer-builder.ts';

type Part = 'gate' | 'up' | 'down';

interface MlpOptions {
  /** With relu2 there is no gate matrix. */
  readonly activation?: Activation | 'relu2';
  /** Of silu: what gate and up are clamped to. */
  readonly limit?: number;
  readonly bias?: Bias;
  /** The module in the checkpoint. */
  readonly source?: string;
  /** Its matrices, if they are not named `gate_proj` and so on; `gateUp` has the rows of gate, then of up. */
  readonly parts?: Readonly<Partial<Record<Part | 'gateUp', string>>>;
  /** Of the names in the GGUF, such as `_shexp`. */
  readonly suffix?: string;
  readonly into?: Register;
}

/** down(activation(gate · x) ⊙ up · x) */
export function mlp(l: LayerBuilder, x: Register, width: number, options: MlpOptions = {}) {
  const { activation = 'silu', bias, source = 'mlp', suffix = '', into = BRANCH } = options;
  const hidden = l.ops.width(x);
  const { parts = {} } = options;
  const linear = (from: Register, part: Part, to: Register, rows: number): Register => {
    const name = `ffn_${part}${suffix}`;
    const shape = { into: to, rows, bias };
    if (parts.gateUp === undefined || part === 'down') {
      return l.linear(from, `${source}.${parts[part] ?? `${part}_proj`}`, name, shape);
    }
    const both = part === 'gate' ? `${source}.${parts.gateUp}` : undefined;
    return l.linear(from, both, name, { ...shape, ...gateAndUp(width, hidden) });
  };
  if (activation === 'relu2') {
    l.ops.apply(linear(x, 'up', 'up', width), activation);
    return linear('up', 'down', into, hidden);
  }
  const gate = linear(x, 'gate', 'gate', width);
  l.ops.gate(gate, gate, linear(x, 'up', 'up', width), activation, options.limit);
  return linear(gate, 'down', into, hidden);
}

function gateAndUp(rows: number, columns: number): TensorOptions {
  return {
    sourceShape: [2 * rows, columns],
    convert: (both) =>
      ['gate', 'up'].map((part, half) => ({
        ...cutOut(both, { start: half * rows, rows, stride: 2 * rows }),
        name: both.name.replace('gate', part),
      })),
  };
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

export interface Routing extends ExpertCounts {
  /** Only experts of the best groups can be chosen. One group by default. */
  readonly expertGroups?: number;
  readonly expertGroupsUsed?: number;
  /** Whether a token's weights are divided by their sum; true by default. */
  readonly normalizesWeights?: boolean;
  readonly expertScale?: number;
}

interface ScoredRouterOptions {
  readonly source: string;
  /** Sigmoid by default. */
  readonly scoring?: Scoring;
  /** The checkpoint's tensor that is added to the scores for the choice. */
  readonly bias?: string;
  /** Set if a table gives the experts (token-inputs.ts). */
  readonly chosen?: Register;
  /** True by default. */
  readonly keepF32?: boolean;
}

/** Selects the experts with the best scores, and weights them by those. */
export function scoredRouter(
  l: LayerBuilder,
  x: Register,
  h: Routing,
  { source, scoring = 'sigmoid', bias, chosen, keepF32 = true }: ScoredRouterOptions,
): Register {
  l.ops.choose({
    into: 'routing',
    logits: l.linear(x, source, 'ffn_gate_inp', { into: 'router', rows: h.experts, keepF32 }),
    used: h.expertsUsed,
    scoring,
    bias: bias && l.tensor(bias, 'exp_probs_b.bias', [h.experts]),
    chosen,
    groups: h.expertGroups ?? 1,
    groupsUsed: h.expertGroupsUsed ?? 1,
    normalizes: h.normalizesWeights ?? true,
    factor: h.expertScale ?? 1,
  });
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
  return experts(l, x, softmaxRouter(l, x, h, { source: names.router }), h, width, { names });
}

interface ExpertsOptions {
  readonly names?: Omit<ExpertNames, 'router'>;
  /** With relu2 there is no gate matrix. */
  readonly activation?: 'silu' | 'relu2';
  /** What gate and up are clamped to. */
  readonly limit?: number;
  readonly into?: Register;
}

/** @param width of each expert */
export function experts(
  l: LayerBuilder,
  x: Register,
  routing: Register,
  h: ExpertCounts,
  width: number,
  { names = usualNames, activation = 'silu', limit, into = BRANCH }: ExpertsOptions = {},
): Register {
  const hidden = l.ops.width(x);
  const declare = (part: Part, shape: number[], half?: number): void => {
    const { all, each } = names[part] ?? {};
    const { gateUp: source } = names;
    const joined = half === undefined || source === undefined ? undefined : { source, half };
    const perExpert = each === undefined ? undefined : [each];
    l.tensor(all ?? each ?? source, `ffn_${part}_exps.weight`, [h.experts, ...shape], {
      perExpert,
      joined,
    });
  };
  if (activation !== 'relu2') declare('gate', [width, hidden], 0);
  declare('up', [width, hidden], 1);
  declare('down', [hidden, width]);
  l.ops.experts({ into, from: x, routing, used: h.expertsUsed, activation, limit });
  return into;
}
