/**
 * Scales channels so that their activations are more alike, which leaves the model's function as it is.
 *
 *   ChannelGroup[] + importance + an output's types ──▶ ChannelScales ──▶ factors of a tensor's columns and rows
 *
 * llama.cpp rounds the input of a matmul to 8 bits with one scale for up to 256 columns, so one large channel
 * takes the precision of all its neighbours. docs/internals/refine.md defines the numbers.
 */

import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import type { Sha256 } from '../ids/unit-id.ts';
import type { ModelTensor } from '../models/family.ts';
import type { ChannelGroup } from '../models/forward/channel-groups.ts';
import { type RowGroup, sourceType, tensorRows } from '../models/row-groups.ts';
import type { TensorImportance } from './importance.ts';
import { medianOf } from './median.ts';
import { numberBytes } from './weights.ts';

/** Its blocks keep a grid that the weights were trained for, which scaling would destroy. */
export const GRID_TYPE = 'Q4_0';
/** The name of the self-test of scaled channels and kept grids, beside the self-tests of the types. */
export const SCALED = 'scaled';
/** A file has this key only if its channels are scaled. */
export const SCALED_KEY = 'quantd.method';

// Channels that are nearly dead, or huge for a few tokens, must not distort the blocks that they are in.
const [SCALE_MIN, SCALE_MAX] = [0.5, 16];

/** Numbers, and the SHA-256 of their little-endian binary32 bytes. */
export interface Digested {
  readonly values: Float32Array;
  readonly digest: Uint8Array;
}

/** What the elements of one matrix are multiplied by; none is 1. */
export interface ChannelFactors {
  readonly columns?: Digested | undefined;
  readonly rows?: Digested | undefined;
}

/** How an output scales one tensor. */
export interface TensorScaling {
  /** Equal for outputs that scale the tensor alike. */
  readonly key: string;
  readonly of: (matrix: number) => ChannelFactors;
}

interface Group {
  readonly tensors: readonly ModelTensor[];
  /** Of a set of channels, or of all matrices if there is one set. */
  readonly scales: (matrix: number) => Digested;
  readonly inverses: (matrix: number) => Digested;
}

interface Sources {
  readonly channels: readonly ChannelGroup[];
  readonly tensors: readonly ModelTensor[];
  readonly importance?: ReadonlyMap<string, TensorImportance> | undefined;
  readonly sha256: Sha256;
}

/** Whether a source tensor of this type can be multiplied by channel scales. */
export function isScalable(type: BlockTypeName): boolean {
  return type === 'Q8_0' || !blockTypes[type].quantized;
}

export class ChannelScales {
  /** By tensor: the group that it reads, and the one that it produces. */
  readonly #read = new Map<string, Group>();
  readonly #produced = new Map<string, Group & { readonly side: keyof ChannelFactors }>();

  constructor(sources: Sources) {
    const byName = new Map(sources.tensors.map((one) => [one.originalName ?? one.name, one]));
    for (const channels of sources.channels) {
      const { producer, readers } = channels;
      const tensors = [producer.tensor, ...readers].flatMap((name) => byName.get(name) ?? []);
      const [first, ...others] = tensors;
      const squares = others.flatMap(({ name }) => sources.importance?.get(name) ?? []);
      // Blocks that are copied, such as experts in MXFP4, cannot be scaled.
      const isCopied = tensors.some((tensor) => !isScalable(sourceType(tensor)));
      if (!first || others.length < readers.length || squares.length === 0 || isCopied) continue;
      const group = { tensors, ...factorsOf(channels, first, squares, sources.sha256) };
      const side = producer.firstRow === undefined ? 'columns' : 'rows';
      this.#produced.set(first.name, { ...group, side });
      for (const { name } of others) this.#read.set(name, group);
    }
  }

  /** Undefined if an output with these types leaves the tensor as it is. */
  scalingOf(name: string, types: ReadonlyMap<string, BlockTypeName>): TensorScaling | undefined {
    const used = <Found extends Group>(group: Found | undefined): Found | undefined =>
      group?.tensors.every((tensor) => types.get(tensor.name) !== GRID_TYPE) ? group : undefined;
    const [read, produced] = [used(this.#read.get(name)), used(this.#produced.get(name))];
    if (read === undefined && produced === undefined) return undefined;
    return {
      key: `${read !== undefined} ${produced !== undefined}`,
      of: (matrix) => ({
        columns: read?.scales(matrix),
        ...(produced && { [produced.side]: produced.inverses(matrix) }),
      }),
    };
  }
}

function factorsOf(
  { channels, sets, producer: { firstRow } }: ChannelGroup,
  producer: ModelTensor,
  squares: readonly TensorImportance[],
  sha256: Sha256,
): Pick<Group, 'scales' | 'inverses'> {
  const bySet = (make: (set: number) => Float32Array) => {
    const made: Digested[] = [];
    return (matrix: number): Digested => {
      const set = sets === 1 ? 0 : matrix;
      const values = made[set]?.values ?? make(set);
      made[set] ??= { values, digest: sha256(numberBytes(values)) };
      return made[set];
    };
  };
  // A reader that sees every token knows more than the experts do.
  const { weights } = squares.reduce((a, b) => (b.weights.length < a.weights.length ? b : a));
  const scales = bySet((set) =>
    scalesOf(
      sets === 1 ? sumOf(weights, channels) : weights.slice(set * channels, (set + 1) * channels),
    ),
  );
  const inverses = bySet((set) => {
    const length = firstRow === undefined ? channels : tensorRows(producer.shape).rowsPerSlice;
    const values = new Float32Array(length).fill(1);
    const own = scales(set).values;
    for (let at = 0; at < own.length; at++) values[(firstRow ?? 0) + at] = 1 / (own[at] ?? 1);
    return values;
  });
  return { scales, inverses };
}

/** Over the experts; one that no token has reached has only ones, and is left out. */
function sumOf(weights: Float32Array, channels: number): Float32Array {
  const sums = new Float32Array(channels);
  for (let start = 0; start < weights.length; start += channels) {
    const own = weights.subarray(start, start + channels);
    if (own.every((weight) => weight === 1)) continue;
    for (let at = 0; at < channels; at++) sums[at] = (sums[at] ?? 0) + (own[at] ?? 0);
  }
  return sums;
}

/** @param squares the mean square of each channel */
function scalesOf(squares: Float32Array): Float32Array {
  const median = medianOf(squares);
  const scales = new Float32Array(squares.length).fill(1);
  if (!(median > 0 && Number.isFinite(median))) return scales;
  for (let at = 0; at < scales.length; at++) {
    // Unlike Math.pow, square roots round alike on every machine.
    const scale = Math.sqrt(Math.sqrt(Math.sqrt((squares[at] ?? 0) / median)));
    scales[at] = Math.min(Math.max(scale, SCALE_MIN), SCALE_MAX);
  }
  return scales;
}

/** What the kernels need to quantize some rows of a matrix whose channels are scaled. */
export function scaledJob(
  { columns: across, rows: down }: ChannelFactors,
  {
    group: { rowStart, rows },
    columns,
  }: { readonly group: Pick<RowGroup, 'rowStart' | 'rows'>; readonly columns: number },
  importance: Float32Array | undefined,
): { readonly channelFactors: Float32Array; readonly importance: Float32Array | undefined } {
  const channelFactors = new Float32Array(columns + rows).fill(1);
  if (across !== undefined) channelFactors.set(across.values);
  if (down !== undefined) {
    const first = rowStart % down.values.length;
    channelFactors.set(down.values.subarray(first, first + rows), columns);
  }
  if (importance === undefined) return { channelFactors, importance };
  // A typed array's `map` would put each number on the heap.
  const scaled = new Float32Array(importance.length);
  for (let at = 0; at < scaled.length; at++) {
    const scale = channelFactors[at] ?? 1;
    scaled[at] = (importance[at] ?? 0) / (scale * scale);
  }
  return { channelFactors, importance: scaled };
}
