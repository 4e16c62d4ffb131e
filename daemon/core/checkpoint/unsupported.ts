/**
 * Rejects quantized checkpoints and incomplete models.
 *
 *   config.json, tensors ──▶ refuseQuantized, refuseUnfinished ──▶ a fault
 *
 * Otherwise the user would be told that tensors are missing, and download them again.
 */

import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import type { Checkpoint, UnusableTensor } from './checkpoint.ts';
import { isJsonObject } from './config.ts';
import { checkpointFaults as faults } from './faults.ts';
import type { JsonObject } from './json.ts';
import { isMicroscaled } from './microscaled.ts';
import { SCALES } from './normalize/large-mixtures.ts';

/** By method: the names of tensors that only a checkpoint quantized with it has. */
const packed: readonly (readonly [method: string, name: RegExp])[] = [
  ['bitsandbytes', /\.(?:SCB|absmax|quant_map|quant_state\.[\w.]+)$/],
  ['GPTQ or AWQ', /\.(?:qweight|qzeros)$/],
  ['compressed-tensors', /\.weight_packed$/],
  ['MLX', /_proj\.scales$/],
  ['FP8 or FP4 with scales', /\.weight_scale(?:_inv|_2)?$/],
];

// gpt-oss is published in this form, which quantd reads.
const READABLE: readonly unknown[] = ['mxfp4'];

/** By dtype: what the name of a matrix's scales adds to its own. */
const SUFFIXES: ReadonlyMap<string, string> = new Map([
  ['F8_E4M3', '_scale_inv'],
  ['I4', SCALES],
  ['F4', SCALES],
]);

type Tensors = Pick<Checkpoint, 'tensors' | 'unusable'>;

/**
 * The weights decide: merging an adapter can leave a stale quantization entry in config.json.
 * @returns notices for the user
 * @throws FaultError QD-2226 with the method, and the original release if config.json names it
 */
export function refuseQuantized(
  config: JsonObject,
  { tensors, unusable }: Tensors,
): readonly string[] {
  const declared = methodOf(config);
  const matrices = [...unusable.values()].filter(isMatrix);
  // FP8 with its factors, and four bits with their scales, which quantd reads.
  const factors = new Set(
    matrices
      .map(({ name, dtype }) => `${name}${SUFFIXES.get(dtype)}`)
      .filter((name) => tensors.has(name) || unusable.get(name)?.dtype === 'F8_E8M0'),
  );
  const isRead = ({ name, dtype }: UnusableTensor): boolean =>
    isMicroscaled(dtype) || factors.has(name) || factors.has(`${name}${SUFFIXES.get(dtype)}`);
  const names = [...tensors.keys(), ...unusable.keys()];
  const found = methodByNames(names.filter((name) => !factors.has(name)));
  if (declared !== undefined && found === undefined && matrices.length === 0) {
    return [`config.json says that the weights are quantized ${declared}; they are not`];
  }
  if (found === undefined && matrices.every(isRead)) return [];
  const method = declared ?? found;
  if (method === undefined) return [];
  const { _name_or_path: origin } = config;
  const isNamed = typeof origin === 'string' && /^[\w.-]+\/[\w.-]+$/.test(origin);
  throw new FaultError(faults.quantized, {
    file: 'config.json',
    why: method,
    ...(isNamed ? { remedies: [step(`use the original model: ${origin}`)] } : {}),
  });
}

/** Other tensors of many dimensions are positions and masks. */
function isMatrix({ dtype, shape }: UnusableTensor): boolean {
  return shape.length > 1 && dtype !== 'I64' && dtype !== 'BOOL';
}

function methodOf({ quantization_config: own, quantization: mlx }: JsonObject): string | undefined {
  if (isJsonObject(mlx)) return 'by MLX';
  if (!isJsonObject(own)) return undefined;
  const { quant_method: method, quant_algo: algorithm, load_in_4bit: four } = own;
  const name = method ?? algorithm ?? (four === true ? 'bitsandbytes' : undefined);
  if (READABLE.includes(name)) return undefined;
  return typeof name === 'string' && /^[\w.-]{1,40}$/.test(name) ? `by ${name}` : 'by some tool';
}

function methodByNames(names: Iterable<string>): string | undefined {
  for (const name of names) {
    const found = packed.find(([, pattern]) => pattern.test(name));
    if (found !== undefined) return `by ${found[0]}, judging by ${name}`;
  }
  return undefined;
}

/** Tensors found only in checkpoints that were saved incorrectly, or for another program. */
const unfinished: readonly (readonly [name: RegExp, kind: FaultKind])[] = [
  [/\.(?:base_layer|original_module|lora_\w+|lokr_\w+|hada_\w+)(?:\.|$)/, faults.notMerged],
  [/(?:^|\.)(?:tok_embeddings|attention\.w[qkvo])\.weight$/, faults.ownForm],
];

/** @throws FaultError QD-2229 to QD-2231 with what to do instead */
export function refuseUnfinished({ tensors, unusable }: Tensors): void {
  for (const { name, file, shape } of [...tensors.values(), ...unusable.values()]) {
    const found = unfinished.find(([pattern]) => pattern.test(name));
    if (found !== undefined) throw new FaultError(found[1], { file, tensor: name });
    // DeepSpeed leaves one number or none where another process has the weights.
    if (name.endsWith('.weight') && shape.length === 1 && (shape[0] ?? 0) < 2) {
      throw new FaultError(faults.notGathered, {
        file,
        tensor: name,
        why: `its shape is [${shape}]`,
      });
    }
  }
}

export const ADAPTER_FILE = 'adapter_config.json';
