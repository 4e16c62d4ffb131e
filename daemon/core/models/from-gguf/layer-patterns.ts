/**
 * The settings that llama.cpp derives from a layer's number, or from the number of layers.
 * The tables were measured with v0.9.0 and build 9222.
 */

import type { GgufMetadata } from '../gguf-facts.ts';

/** One layer of each period differs from the others. */
export interface LayerPattern {
  /** What that layer has. */
  readonly feature: 'full attention' | 'attention without RoPE';
  readonly period: number;
  /** Its index within the period. */
  readonly position: number;
  /** Whether the file has a list that replaces the pattern. Build 9222 ignores such lists. */
  readonly isListed: boolean;
}

export const hasFeature = ({ period, position }: LayerPattern, layer: number): boolean =>
  layer % period === position;

const WINDOW_PATTERN = 'attention.sliding_window_pattern';

/** The defaults of WINDOW_PATTERN. */
const WINDOW_PERIODS: ReadonlyMap<string, number> = new Map(
  Object.entries({
    afmoe: 4,
    cohere2: 4,
    'exaone-moe': 4,
    'gemma-embedding': 6,
    'gemma-embedding2': 6,
    gemma2: 2,
    gemma3: 6,
    gemma3n: 5,
    'gpt-oss': 2,
    laguna: 4,
    limite: 4,
    llama4: 4,
    mellum: 4,
    'modern-bert': 3,
    'muse-glimmer': 4,
    olmo2: 4,
    plamo3: 8,
    smallthinker: 4,
  }),
);
const STARTS_WITH_FULL_ATTENTION = ['laguna', 'modern-bert', 'smallthinker'];
const HAS_DEFAULT_WINDOW = ['gemma2', 'llama4'];
const HAS_LINEAR_ATTENTION = ['qwen3next', 'qwen35', 'qwen35moe', 'qwen4exp'];
/** Build 9222 does not run these at all. */
const NEWER_ARCHITECTURES = [
  'gemma-embedding2',
  'laguna',
  'limite',
  'mellum',
  'muse-glimmer',
  'qwen4exp',
];

export function findLayerPattern(
  architecture: string,
  facts: GgufMetadata,
): LayerPattern | undefined {
  // Its list `attention.rope_pattern` has no effect.
  if (architecture === 'smollm3')
    return { feature: 'attention without RoPE', period: 4, position: 3, isListed: false };
  const isLinear = HAS_LINEAR_ATTENTION.includes(architecture);
  const isListed = facts.isList(isLinear ? 'attention.recurrent_layers' : WINDOW_PATTERN);
  if (isListed && NEWER_ARCHITECTURES.includes(architecture)) return undefined;
  const period = isLinear
    ? facts.number('full_attention_interval', 4)
    : findWindowPeriod(architecture, facts);
  if (period === undefined || period < 2) return undefined;
  const position = STARTS_WITH_FULL_ATTENTION.includes(architecture) ? 0 : period - 1;
  return { feature: 'full attention', period, position, isListed };
}

function findWindowPeriod(architecture: string, facts: GgufMetadata): number | undefined {
  const usual = WINDOW_PERIODS.get(architecture);
  if (usual === undefined || facts.isList(WINDOW_PATTERN)) return usual;
  const hasWindow =
    HAS_DEFAULT_WINDOW.includes(architecture) || facts.number('attention.sliding_window', 0) > 0;
  return hasWindow ? facts.number(WINDOW_PATTERN, usual) : undefined;
}

/** A setting that only a model with one of these numbers of layers gets. */
export interface DepthRule {
  readonly depths: readonly number[];
  readonly feature: string;
}

const DEPTH_RULES: ReadonlyMap<string, DepthRule> = new Map([
  ['deepseek2', { depths: [26, 27], feature: 'uncompressed queries' }],
  ['exaone4', { depths: [64], feature: 'sliding windows' }],
  ['gemma2', { depths: [46], feature: 'the attention scale of Gemma 2 27B' }],
  ['gemma3', { depths: [62], feature: 'the attention scale of Gemma 3 27B' }],
]);

export function findDepthRule(architecture: string, facts: GgufMetadata): DepthRule | undefined {
  // This key says the same at any depth.
  if (architecture === 'deepseek2' && facts.number('attention.q_lora_rank', -1) === 0)
    return undefined;
  return DEPTH_RULES.get(architecture);
}
