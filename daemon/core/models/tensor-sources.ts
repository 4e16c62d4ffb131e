/**
 * Recognizes how a checkpoint stores a tensor: as plain numbers, as integers, or packed with scales beside it.
 *
 *   the parts that tensor-table.ts has found + the tensors that are still unused ──▶ ModelTensor.source
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { isSourceDtype, type SourceTensor, type UnusableTensor } from '../checkpoint/checkpoint.ts';
import { checkpointFaults } from '../checkpoint/faults.ts';
import { SCALES } from '../checkpoint/normalize/large-mixtures.ts';
import { isUsable } from '../checkpoint/safetensors.ts';
import { isBlockType } from '../gguf/block-types.ts';
import type { ModelTensor } from './family.ts';
import { modelFaults } from './faults.ts';

/** As in Expected (tensor-table.ts). */
interface Wanted {
  readonly name: string;
  readonly shape: readonly number[];
  readonly keepF32: boolean;
  readonly isInteger?: boolean;
  readonly perExpert?: readonly string[];
}

export interface Held {
  readonly tensor: SourceTensor | UnusableTensor;
  /** Position in the checkpoint. */
  readonly position: number;
}

/**
 * A source name without what tools wrap a model in when they save it, and with `model.` where an export
 * has only the inner model.
 */
export function plainName(name: string): string {
  const inner = withoutTorchWrappers(name)
    .replaceAll('language_model.', '')
    .replace(/^(?:(?:module|base_model\.model|pretrained_model)\.)+/, '')
    .replace(/^model\.mtp\./, 'mtp.')
    // Nemotron's name for the inner model, and its and Spark's for the embedding.
    .replace(/^backbone\./, 'model.')
    .replace(/^model\.embeddings?\./, 'model.embed_tokens.');
  return /^(?:embed_tokens|layers\.|norm\.|per_layer_|hyper_connection_mixer\.)/.test(inner)
    ? `model.${inner}`
    : inner;
}

/** Compilation, activation checkpointing and FSDP wrap a model or its layers in these. */
export function withoutTorchWrappers(name: string): string {
  return name.replace(/\b_(?:orig_mod|(?:checkpoint|fsdp)_wrapped_module)\./g, '');
}

export function plainSource({ name }: Wanted, held: readonly Held[]): ModelTensor['source'] {
  const parts = held.flatMap(({ tensor }) => inPieces(usable(tensor)));
  const [first] = parts;
  assert(first !== undefined, `${name} has no source`);
  const other = parts.find(({ dtype }) => dtype !== first.dtype);
  if (other !== undefined) {
    throw new FaultError(modelFaults.mixedDtypes, {
      file: other.file,
      tensor: other.name,
      why: `it is ${other.dtype}, ${first.name} is ${first.dtype}`,
    });
  }
  return { kind: 'checkpoint', dtype: first.dtype, parts };
}

function inPieces(tensor: SourceTensor): SourceTensor[] {
  const pieces = tensor.saved?.pieces ?? [tensor];
  const bytes = pieces.reduce((sum, piece) => sum + piece.bytes, 0);
  assert(bytes === tensor.bytes, `${tensor.name} was cut without regard to its pieces`);
  return pieces.map((piece) => ({ ...tensor, ...piece }));
}

/** A tensor of a GGUF, in whatever type. */
export function blocksSource([held]: readonly Held[]): ModelTensor['source'] | undefined {
  if (held === undefined || !isBlockType(held.tensor.dtype)) return undefined;
  return { kind: 'checkpoint', dtype: held.tensor.dtype, parts: [held.tensor] };
}

export function integerSource(
  { isInteger }: Wanted,
  [held]: readonly Held[],
): ModelTensor['source'] | undefined {
  if (!isInteger || held === undefined) return undefined;
  const { file, name, dtype } = held.tensor;
  if (dtype === 'I32' || dtype === 'I64')
    return { kind: 'checkpoint', dtype, parts: [held.tensor] };
  throw new FaultError(checkpointFaults.dtypeUnsupported, { file, tensor: name, why: dtype });
}

/** Experts in INT4 or MXFP4 as normalize/ presents them, with their scales, which are taken out of `unused` too. */
export function fourBitSource(
  { perExpert }: Wanted,
  held: readonly Held[],
  unused: Map<string, Held>,
): ModelTensor['source'] | undefined {
  const parts = held.map(({ tensor }) => tensor);
  const dtype = parts[0]?.dtype;
  if (perExpert === undefined || (dtype !== 'I4' && dtype !== 'F4')) return undefined;
  const names = parts.map((part) => `${plainName(part.name)}${SCALES}`);
  const scales = names.flatMap((each) => unused.get(each)?.tensor ?? []);
  // Only scales that normalize/ has renamed are known to fit.
  const fits = scales.length === parts.length && scales.every(({ saved }) => saved !== undefined);
  if (!fits || parts.some((part) => part.dtype !== dtype)) return undefined;
  for (const each of names) unused.delete(each);
  const form = { hasScalesApart: true, ...(dtype === 'I4' && ({ integers: dtype } as const)) };
  return { kind: 'checkpoint', dtype: dtype === 'I4' ? 'BF16' : 'MXFP4', parts, form, scales };
}

// As Qwen publishes them; Mistral has one factor for a whole matrix.
const BLOCK = 128;
/** Suffixes of the weight's name. */
export const FACTORS = '_scale_inv';

/**
 * FP8 weights with their factors, which are taken out of `unused` too. Only matmul weights and the shards of an
 * n-gram table are stored this way; undefined for everything else.
 */
export function eightBitSource(
  wanted: Wanted,
  held: readonly Held[],
  unused: Map<string, Held>,
): ModelTensor['source'] | undefined {
  const parts = held.map(({ tensor }) => tensor);
  const names = parts.map((part) => `${plainName(part.name)}${FACTORS}`);
  const factors = names.flatMap((each) => unused.get(each)?.tensor ?? []);
  // A matrix may consist of several parts, such as an expert's gate and up.
  const [rows = 0, columns = 0] = parts[0]?.shape.slice(-2) ?? [];
  if (parts[0]?.bytes !== rows * columns) return undefined;
  const [first] = factors;
  const isOne = ({ shape: sizes }: UnusableTensor): boolean => sizes.every((size) => size === 1);
  const isWhole = factors.every(isOne);
  if (!mayBeEightBits(wanted, isWhole)) return undefined;
  const block = isWhole
    ? { rows, columns }
    : (first?.saved?.block ?? { rows: BLOCK, columns: BLOCK });
  const grid = [rows / block.rows, columns / block.columns].map(Math.ceil).join();
  const fits = (factor: UnusableTensor): boolean =>
    factor.dtype === first?.dtype && (isWhole || factor.shape.join() === grid);
  if (first === undefined || factors.length !== parts.length || !factors.every(fits))
    return undefined;
  const { dtype: type } = first;
  if (!isSourceDtype(type) && type !== 'F8_E8M0') return undefined;
  if (!parts.every(({ dtype }) => dtype === 'F8_E4M3')) return undefined;
  for (const each of names) unused.delete(each);
  const partRows = rows === wanted.shape.at(-2) ? {} : { partRows: rows };
  const scaling = { type, ...block, ...partRows, factors } as const;
  return { kind: 'checkpoint', dtype: 'BF16', parts, scaling };
}

/** Tables are read row by row, which works only for shards with one factor each. */
function mayBeEightBits({ name, keepF32, perExpert }: Wanted, hasOneFactor: boolean): boolean {
  if (keepF32) return false;
  return !name.endsWith('token_embd.weight') || (perExpert !== undefined && hasOneFactor);
}

export function usable(tensor: SourceTensor | UnusableTensor): SourceTensor {
  if (isUsable(tensor)) return tensor;
  const { file, name, dtype } = tensor;
  throw new FaultError(checkpointFaults.dtypeUnsupported, { file, tensor: name, why: dtype });
}
