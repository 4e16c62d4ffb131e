/**
 * Cuts the factors of a stack of experts into those of each expert.
 *
 * PEFT, Unsloth and MLX-LM each order them differently, and the shapes do not always show which order was used.
 */

import type { SourceTensor } from '../checkpoint/checkpoint.ts';
import { isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';
import { ADAPTER_FILE } from '../checkpoint/unsupported.ts';
import type { AdapterConfig } from './adapter-config.ts';
import { type LoraModule, WRAPPERS } from './adapter-modules.ts';
import { type BaseTensors, type Matrix, REARRANGED } from './base-tensors.ts';
import { mismatch, unsupported } from './faults.ts';
import type { Update } from './merged-tensor.ts';

export interface MatrixUpdate extends Required<Pick<Update, 'left' | 'right' | 'rank' | 'scale'>> {
  readonly matrix: Matrix;
}

/** The parameters of a stack, in the order in which PEFT wraps them. */
const GATED = ['gate_up_proj', 'down_proj'];
const UNGATED = ['up_proj', 'down_proj'];
const MLX_STACK = /^(.*?)\.(?:switch_mlp|experts\.switch_glu|experts)\.(\w+)$/;

/** The experts of a module of MLX-LM; undefined if the path is not that of experts. */
export function findMlxExperts(
  path: string,
  tensor: SourceTensor,
  base: BaseTensors,
): readonly Matrix[] | undefined {
  const [, block, parameter] = MLX_STACK.exec(path) ?? [];
  if (parameter === undefined) return undefined;
  // MLX-LM never holds them transposed.
  if (base.storesTransposed(`${block}.experts`)) throw unsupported(tensor, REARRANGED);
  return base.experts(`${block}.experts`, parameter);
}

/** Undefined if the module is not a stack of experts. */
export function expertUpdates(
  module: LoraModule,
  config: AdapterConfig,
  base: BaseTensors,
): MatrixUpdate[] | undefined {
  const path = module.path.replace(WRAPPERS, '');
  const ofMlx = config.format === 'mlx' ? findMlxExperts(path, module.a, base) : undefined;
  if (ofMlx === undefined && !(config.format === 'peft' && path.endsWith('.experts'))) {
    return undefined;
  }
  const extra = module.magnitudes ?? module.bias;
  if (extra !== undefined) throw unsupported(extra, 'stacked experts support only plain LoRA');
  if (ofMlx !== undefined) return mlxUpdates(module, ofMlx, config);
  return peftUpdates({ ...module, path }, config, base);
}

/** PEFT's names leave out the parameter. Shapes alone cannot tell it: without a gate, up is down transposed. */
function findParameter(
  { path, a, b, nesting }: LoraModule,
  config: AdapterConfig,
  base: BaseTensors,
): string {
  const [[, inputs], [outputs]] = [a.shape, b.shape];
  const parameters = base.experts(path, 'gate_up_proj').length > 0 ? GATED : UNGATED;
  const fitting = parameters.filter((each) => {
    const sizes = `${measure(base.experts(path, each), a)}`;
    return sizes === `${[outputs, inputs]}` || sizes === `${[inputs, outputs]}`;
  });
  if (fitting.length === 0) throw misfit(a, b);
  const [stated, another] =
    nesting === undefined
      ? fitting.filter((each) => config.isParameter(`${path}.${each}`))
      : [fitting.at(nesting === 'inner' ? 0 : -1)];
  if (stated !== undefined && another === undefined) return stated;
  const why = 'target_parameters does not say which matrix of the experts it belongs to';
  const hint = `list only the trained ones of ${parameters.join(' and ')} there, in ${ADAPTER_FILE}`;
  throw unsupported(a, why, hint);
}

/** Rows and columns of each expert's matrix. */
function measure([first = []]: readonly Matrix[], factor: SourceTensor): [number, number] {
  const obstacle = first[0]?.obstacle;
  if (obstacle !== undefined) throw unsupported(factor, obstacle);
  return [first.reduce((sum, { shape }) => sum + (shape[0] ?? 0), 0), first[0]?.shape[1] ?? 0];
}

function misfit(a: SourceTensor, b: SourceTensor): Error {
  return mismatch(a, `no experts of the base model fit factors of [${a.shape}] and [${b.shape}]`);
}

/** a is [experts, rank, in], and b is [experts, out, rank]. */
function mlxUpdates(
  { path, a, b }: LoraModule,
  experts: readonly Matrix[],
  config: AdapterConfig,
): MatrixUpdate[] {
  const [rows, columns] = measure(experts, a);
  const [, rank = 0] = a.shape;
  const count = experts.length;
  const fits = `${a.shape} ${b.shape}` === `${[count, rank, columns]} ${[count, rows, rank]}`;
  if (!fits) throw misfit(a, b);
  const scale = config.scale(path, rank, a);
  return experts.map((matrix, expert) => ({
    matrix,
    rank,
    scale,
    left: { tensor: b, start: expert * rows * rank, step: rank, rankStep: 1 },
    right: { tensor: a, start: expert * rank * columns, step: 1, rankStep: columns },
  }));
}

/** A is [experts · rank, in], and B is [out, rank · experts]. */
function peftUpdates(module: LoraModule, config: AdapterConfig, base: BaseTensors): MatrixUpdate[] {
  const { path, a, b } = module;
  const parameter = findParameter(module, config, base);
  const [stacked = 0, inputs = 0] = a.shape;
  const [outputs = 0] = b.shape;
  const name = `${path}.${parameter}`;
  const experts = base.experts(path, parameter);
  const rank = stacked / experts.length;
  const isGrouped = isGroupedByExpert(name, b, config.values, base);
  const shapes = [[outputs, stacked], ...(isGrouped ? [[outputs, experts.length, rank]] : [])];
  const fits = a.shape.length === 2 && shapes.some((shape) => `${shape}` === `${b.shape}`);
  if (!fits || !Number.isInteger(rank)) throw misfit(a, b);
  const scale = config.scale(name, rank, a);
  const [rows, columns] = measure(experts, a);
  if (rows === columns && base.storesTransposed(path) && !base.savedAs.hasTransposedExperts) {
    throw unsupported(a, 'its experts are square, and transformers may or may not transpose them');
  }
  const isTransposed = rows === columns ? isSquareTransposed(a, config, base) : rows === inputs;
  return experts.map((matrix, expert) => {
    const ofInputs = { tensor: a, start: expert * rank * inputs, step: 1, rankStep: inputs };
    const ofOutputs = isGrouped
      ? { tensor: b, start: expert * rank, step: stacked, rankStep: 1 }
      : { tensor: b, start: expert, step: stacked, rankStep: experts.length };
    const [left, right] = isTransposed ? [ofInputs, ofOutputs] : [ofOutputs, ofInputs];
    return { matrix, rank, scale, left, right };
  });
}

/** Square matrices fit either way, and PEFT has changed twice which it takes. */
function isSquareTransposed(a: SourceTensor, config: AdapterConfig, base: BaseTensors): boolean {
  const { peftVersion, values } = config;
  const [, major, minor, patch] = (/^(\d+)\.(\d+)\.(\d+)$/.exec(peftVersion) ?? []).map(Number);
  const isOfUnsloth = [values, objectAt(values, 'auto_mapping')]
    .flatMap(Object.keys)
    .some((key) => key.startsWith('unsloth'));
  if (isOfUnsloth || minor === undefined) {
    const writer = isOfUnsloth ? 'Unsloth' : `PEFT ${peftVersion || 'of an unknown version'}`;
    throw unsupported(a, `its experts are square, and ${writer} may or may not transpose them`);
  }
  if (major === 0 && minor < 19) return true;
  const isSwapped = major === 0 && minor === 19 && patch === 0;
  return (base.savedAs.hasTransposedExperts === true) !== isSwapped;
}

/** Whether each expert's columns of B are adjacent, as in earlier versions of Unsloth; PEFT interleaves them. */
function isGroupedByExpert(
  name: string,
  b: SourceTensor,
  values: JsonObject,
  { rules }: BaseTensors,
): boolean {
  const mapping = objectAt(values, 'auto_mapping');
  const holders = [values, mapping].flatMap((holder) => {
    const parameters = objectAt(objectAt(holder, 'unsloth_fused_expert_lora'), 'parameters');
    const own = Object.keys(parameters).filter((key) => `.${name}`.endsWith(`.${key}`));
    return [holder, ...own.map((key) => objectAt(parameters, key))];
  });
  const layouts = new Set(holders.flatMap((holder): Json => holder['lora_B_layout'] ?? []));
  if (layouts.size === 1 && layouts.has('rank_major')) return false;
  if (layouts.size === 1 && layouts.has('grouped_by_expert')) return true;
  const isMarked = [values, mapping].some((holder) => holder['unsloth_fused_expert_lora']);
  if (layouts.size === 0 && !isMarked) {
    if (!mapping['unsloth_fixed']) return false;
    if (rules.isGroupedByUnsloth) return true;
  }
  throw unsupported(b, 'lora_B_layout must say either rank_major or grouped_by_expert');
}

function objectAt(values: JsonObject, key: string): JsonObject {
  const value = values[key];
  return isJsonObject(value) ? value : {};
}
