/**
 * Matches what a family expects of a checkpoint against what it holds.
 *
 *   table + config ──▶ expectTensors ──▶ Expected[]
 *   Expected[] + source tensors ──▶ matchTensors ──▶ ModelTensor[] + the ones left over
 *
 * A text model's table follows from its layers (kit/layer-builder.ts), an encoder's from rows. Matching is strict in
 * both directions: a tensor that is missing, of another shape, or not understood ends the run, since a GGUF
 * with a silently dropped weight loads and produces garbage.
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import { assert } from '../../util/assert.ts';
import type { Checkpoint, UnusableTensor } from '../checkpoint/checkpoint.ts';
import { checkpointFaults } from '../checkpoint/faults.ts';
import { MTP_TENSOR } from '../checkpoint/mtp.ts';
import type { ModelTensor } from './family.ts';
import { modelFaults } from './faults.ts';
import { asStored } from './gguf-forms.ts';
import { microscaledSource } from './microscaled-source.ts';
import { quoted } from './quoted.ts';
import { scalingOf, sourceRowBytes } from './row-groups.ts';
import { WHOLE_BYTES_MAX, withForm } from './stored-form.ts';
import {
  blocksSource,
  eightBitSource,
  FACTORS,
  fourBitSource,
  type Held,
  integerSource,
  plainName,
  plainSource,
  usable,
} from './tensor-sources.ts';

/** Shapes are as the checkpoint writes them: slowest dimension first. */
export type SourceShape = readonly number[];

/** A tensor that a model has. */
export interface Expected {
  /** Name in the checkpoint, without the prefixes of wrappers. */
  readonly source: string;
  readonly name: string;
  readonly shape: SourceShape;
  readonly keepF32: boolean;
  /** Whether a checkpoint may leave it out. */
  readonly optional?: boolean;
  /**
   * Names of the same tensor stored expert by expert, with `{E}` for the expert, in the order their rows are
   * stacked inside one expert; they share the second dimension evenly.
   */
  readonly perExpert?: readonly string[];
  /** A tensor with gate and up of all experts, of which this one is the first or the second half in each. */
  readonly joined?: { readonly source: string; readonly half: number };
  /** A matrix of the same shape whose columns follow those of this one; `shape` is that of each. */
  readonly beside?: string;
  /** Set if it holds integers, such as the numbers of experts. */
  readonly isInteger?: boolean;
  /** As in ModelTensor. */
  readonly headRows?: number;
  /** What a conversion makes of the checkpoint's tensor, if not a copy: see stored-form.ts. */
  readonly convert?: (tensor: ModelTensor) => ModelTensor | readonly ModelTensor[];
  readonly parts?: ModelTensor['parts'];
}

/** One row of an encoder's table. In names, `{N}` is the layer. */
export interface TensorRow<Config>
  extends Pick<Expected, 'source' | 'name' | 'keepF32' | 'convert'> {
  /** Undefined if this model, or this layer of it, has no such tensor. */
  readonly shape: (config: Config, layer: number) => SourceShape | undefined;
}

/** Unused tensors that an output does not need, and why. */
export interface LeaveOut {
  readonly pattern: RegExp;
  readonly reason: string;
}

export const otherEncoders: LeaveOut = {
  pattern: /vision_|vision\.|visual\.|audio_|audio\.|projector\.|patch_embed/,
  reason: 'vision and audio encoders belong in a separate mmproj file',
};

/** Left over in a model that was trained with PPO. */
const valueHead: LeaveOut = {
  pattern: /^(?:v_head|value_head)\./,
  reason: 'the value head is needed only for training',
};

export const foreignMtp: LeaveOut = {
  pattern: MTP_TENSOR,
  reason: 'llama.cpp runs no MTP layer with this architecture',
};

const inputScales: LeaveOut = {
  pattern: /^(?:blk\..*|output)\.input_scale$/,
  reason: 'llama.cpp does not use activation scales',
};

export const tiedHead: LeaveOut = {
  pattern: /^(?:model\.)?(?:language_model\.)?lm_head\.weight$/,
  reason: 'the output head is the embedding table (tie_word_embeddings)',
};

export interface Matched {
  /** In the order of the checkpoint. */
  readonly tensors: readonly ModelTensor[];
  readonly leftOut: readonly { readonly count: number; readonly reason: string }[];
}

type Sources = Pick<Checkpoint, 'isGguf' | 'tensors' | 'unusable'>;

/** How many names a fault spells out before it counts the rest: enough to see the pattern. */
const NAMES_SHOWN_MAX = 3;

/** Every tensor that a model of this config has: the table's rows, those with `{N}` per layer. */
export function expectTensors<Config>(
  table: readonly TensorRow<Config>[],
  config: Config,
  layers: number,
): Expected[] {
  const expected: Expected[] = [];
  for (const row of table) {
    const count = row.source.includes('{N}') ? layers : 1;
    for (let layer = 0; layer < count; layer++) {
      const shape = row.shape(config, layer);
      if (shape === undefined) continue;
      const inLayer = (name: string): string => name.replace('{N}', String(layer));
      expected.push({ ...row, source: inLayer(row.source), name: inLayer(row.name), shape });
    }
  }
  return expected;
}

/**
 * Finds each expected tensor and accounts for every tensor of the checkpoint.
 *
 * @throws FaultError QD-2302 to QD-2306, QD-2112
 */
export function matchTensors(
  expected: readonly Expected[],
  sources: Sources,
  leaveOut: readonly LeaveOut[],
): Matched {
  const unused = holdByName(sources);
  const found: { tensor: ModelTensor; position: number }[] = [];
  const stored = sources.isGguf ? asStored(expected, (name) => unused.has(name)) : expected;
  const ignored = [...leaveOut, valueHead, inputScales];
  for (const wanted of stored) {
    const parts = showingLeftovers(() => takeParts(wanted, unused), {
      expected: stored,
      unused,
      ignored,
    });
    if (parts === undefined) continue;
    const { name, shape, keepF32, headRows, convert } = wanted;
    const packed = sources.isGguf
      ? blocksSource(parts)
      : (integerSource(wanted, parts) ??
        microscaledSource(wanted, parts) ??
        microscaleSource(wanted, parts, unused) ??
        fourBitSource(wanted, parts, unused) ??
        eightBitSource(wanted, parts, unused));
    const source = packed ?? plainSource(wanted, parts);
    const tensor = {
      name,
      shape: ggufShape(shape),
      keepF32,
      headRows,
      parts: wanted.parts,
      source,
    };
    const position = parts.reduce((least, part) => Math.min(least, part.position), Infinity);
    const whole = wanted.beside === undefined ? tensor : sideBySide(tensor);
    for (const each of [convert?.(whole) ?? whole].flat()) found.push({ tensor: each, position });
  }
  found.sort((one, other) => one.position - other.position);
  return {
    tensors: found.map(({ tensor }) => tensor),
    leftOut: countLeftOut(unused, ignored),
  };
}

/** GGUF dimensions of a source shape: fastest first, without trailing ones. */
export function ggufShape(shape: SourceShape): number[] {
  const reversed = [...shape].reverse();
  while (reversed.length > 1 && reversed.at(-1) === 1) reversed.pop();
  return reversed;
}

function holdByName({ isGguf, tensors, unusable }: Sources): Map<string, Held> {
  const held = new Map<string, Held>();
  for (const tensor of [...tensors.values(), ...unusable.values()]) {
    const name = isGguf ? tensor.name : plainName(tensor.name);
    const first = held.get(name);
    if (first !== undefined) {
      throw new FaultError(modelFaults.repeatedTensor, {
        tensor: tensor.name,
        file: tensor.file,
        why: `${first.tensor.name} of ${first.tensor.file} is the same one`,
      });
    }
    // FP8 tensors are stored after all others; their scale factors are where a BF16 copy would be.
    const factors = held.get(`${name}${FACTORS}`);
    held.set(name, { tensor, position: factors?.position ?? held.size });
  }
  return held;
}

/** Takes the source tensors of one expected tensor out of `unused`; undefined if it may be absent. */
function takeParts(wanted: Expected, unused: Map<string, Held>): Held[] | undefined {
  const halves = takeHalves(wanted, unused);
  if (halves !== undefined) return halves;
  const whole = unused.get(wanted.source);
  if (whole !== undefined) {
    checkShape(whole.tensor, wanted.shape);
    unused.delete(wanted.source);
    const { beside: source } = wanted;
    const others = source && takeParts({ ...wanted, source, beside: undefined }, unused);
    return [whole, ...(others || [])];
  }
  // The first expert shows which form the checkpoint has, without building a million names.
  if (wanted.perExpert?.some((name) => unused.has(expertName(name, 0)))) {
    return takeExperts(wanted, unused);
  }
  if (wanted.optional) return undefined;
  const first = expertName(wanted.source, 0);
  throw missing(
    first,
    first === wanted.source ? wanted : { ...wanted, shape: wanted.shape.slice(1) },
  );
}

function sideBySide(tensor: ModelTensor): ModelTensor {
  const [columns = 0, rows = 0] = tensor.shape;
  const joined = withForm({ ...tensor, shape: [2 * columns, rows] }, { hasHalvesApart: true });
  if (
    scalingOf(tensor) === undefined &&
    rows * sourceRowBytes(joined, 2 * columns) <= WHOLE_BYTES_MAX
  )
    return joined;
  const why = `its two halves must be unquantized, and have at most ${WHOLE_BYTES_MAX} bytes`;
  throw new FaultError(modelFaults.tensorShape, { tensor: tensor.name, why });
}

/** One half of each expert's rows; the second half takes the tensor out of `unused`. */
function takeHalves({ joined, shape }: Expected, unused: Map<string, Held>): Held[] | undefined {
  const both = joined && unused.get(joined.source);
  if (joined === undefined || both === undefined) return undefined;
  const [experts = 0, rows = 0, columns = 0] = shape;
  checkShape(both.tensor, [experts, 2 * rows, columns]);
  const tensor = usable(both.tensor);
  if (joined.half === 1) unused.delete(joined.source);
  const bytes = tensor.bytes / (2 * experts);
  return Array.from({ length: experts }, (_, expert) => {
    const offset = tensor.offset + (2 * expert + joined.half) * bytes;
    return { ...both, tensor: { ...tensor, shape: [rows, columns], offset, bytes } };
  });
}

function takeExperts(wanted: Expected, unused: Map<string, Held>): Held[] {
  const { perExpert = [] } = wanted;
  const [experts, rows, columns] = wanted.shape;
  assert(
    experts !== undefined && rows !== undefined && columns !== undefined,
    `${wanted.name} is stacked from experts but has no three dimensions`,
  );
  const partShape = [rows / perExpert.length, columns];
  const parts: Held[] = [];
  for (let expert = 0; expert < experts; expert++) {
    for (const pattern of perExpert) {
      const name = expertName(pattern, expert);
      const part = unused.get(name);
      if (part === undefined) throw missing(name, { ...wanted, shape: partShape });
      checkShape(part.tensor, partShape);
      unused.delete(name);
      parts.push(part);
    }
  }
  return parts;
}

function expertName(pattern: string, expert: number): string {
  return pattern.replace('{E}', String(expert));
}

function missing(source: string, { name, shape }: Expected): FaultError {
  return new FaultError(modelFaults.missingTensor, {
    tensor: source,
    why: `shape ${shapeText(shape)}, for ${name}`,
  });
}

interface Matching {
  readonly expected: readonly Expected[];
  readonly unused: ReadonlyMap<string, Held>;
  readonly ignored: readonly LeaveOut[];
}

/** A missing tensor is often there under another name, so its fault lists the names that nothing asks for. */
function showingLeftovers<Taken>(
  take: () => Taken,
  { expected, unused, ignored }: Matching,
): Taken {
  try {
    return take();
  } catch (error) {
    if (!(error instanceof FaultError) || error.kind !== modelFaults.missingTensor) throw error;
    const asked = new Set(
      expected.flatMap(({ source, joined, beside, perExpert = [] }) => [
        source,
        beside,
        joined?.source,
        ...perExpert,
      ]),
    );
    const isKnown = (name: string): boolean => {
      const weight = name
        .replace(FACTORS, '')
        .replace(/(?<=\.weight)_scales$/, '')
        .replace(/_scales$/, '_blocks');
      const ofAnyExpert = weight.replace(/(?<=experts\.|shard_)\d+/, '{E}');
      return (
        asked.has(weight) ||
        asked.has(ofAnyExpert) ||
        ignored.some(({ pattern }) => pattern.test(name))
      );
    };
    const left = [...unused].flatMap(([name, { tensor }]) => (isKnown(name) ? [] : tensor));
    if (left.length === 0) throw error;
    const why = `${error.detail.why}; unknown tensors are left over: ${someNames(left)}`;
    const hint =
      'the program that saved it may use other names: save the model with transformers (save_pretrained)';
    throw new FaultError(error.kind, { ...error.detail, why, remedies: [step(hint)] });
  }
}

/** The name that the user finds in the file. */
const savedName = ({ name, saved }: UnusableTensor): string => saved?.name ?? name;

function someNames(tensors: readonly UnusableTensor[]): string {
  const names = [...new Set(tensors.map(savedName))];
  const more = names.length - NAMES_SHOWN_MAX;
  return `${names.slice(0, NAMES_SHOWN_MAX).map(quoted).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

function checkShape(tensor: UnusableTensor, shape: SourceShape): void {
  const same =
    tensor.shape.length === shape.length &&
    shape.every((size, axis) => size === tensor.shape[axis]);
  if (same) return;
  throw new FaultError(modelFaults.tensorShape, {
    file: tensor.file,
    tensor: savedName(tensor),
    why: `config.json says ${shapeText(shape)}, the file has ${shapeText(tensor.shape)}`,
  });
}

function shapeText(shape: SourceShape): string {
  return `[${shape.join(', ')}]`;
}

/** MXFP4 as transformers stores it: `…_blocks` with its `…_scales`, which are taken out of `unused` too. */
function microscaleSource(
  wanted: Expected,
  [held]: readonly Held[],
  unused: Map<string, Held>,
): ModelTensor['source'] | undefined {
  const source = wanted.source.replace(/_blocks$/, '_scales');
  if (held === undefined || source === wanted.source) return undefined;
  const [scales] = takeParts({ ...wanted, source, shape: wanted.shape.slice(0, -1) }, unused) ?? [];
  assert(scales !== undefined, `${source} is not optional`);
  for (const { file, name, dtype } of [held.tensor, scales.tensor]) {
    if (dtype === 'U8') continue;
    throw new FaultError(checkpointFaults.dtypeUnsupported, { file, tensor: name, why: dtype });
  }
  const form = { hasScalesApart: true };
  return {
    kind: 'checkpoint',
    dtype: 'MXFP4',
    parts: [held.tensor],
    form,
    scales: [scales.tensor],
  };
}

function countLeftOut(
  unused: ReadonlyMap<string, Held>,
  leaveOut: readonly LeaveOut[],
): Matched['leftOut'] {
  const counts = new Map<string, number>();
  const unknown: UnusableTensor[] = [];
  for (const [name, { tensor }] of unused) {
    const reason = leaveOut.find(({ pattern }) => pattern.test(name))?.reason;
    if (reason === undefined) unknown.push(tensor);
    else counts.set(reason, (counts.get(reason) ?? 0) + 1);
  }
  const [first] = unknown;
  if (first !== undefined) {
    const others = unknown.filter((each) => savedName(each) !== savedName(first));
    throw new FaultError(modelFaults.unknownTensor, {
      file: first.file,
      tensor: savedName(first),
      ...(others.length > 0 && { why: `also ${someNames(others)}` }),
    });
  }
  return [...counts].map(([reason, count]) => ({ count, reason }));
}

export const isOfEncoders = ({ reason }: Pick<LeaveOut, 'reason'>): boolean =>
  reason === otherEncoders.reason;
