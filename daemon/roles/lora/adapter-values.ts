/** Reads the factors of an adapter as binary32, and keeps the latest: all row groups of a tensor need the same. */

import { FaultError } from '../../../proto/fault.ts';
import type { SourceTensor, UnusableTensor } from '../../core/checkpoint/checkpoint.ts';
import { blockTypes, isBlockType } from '../../core/gguf/block-types.ts';
import { countColumns, countElements } from '../../core/lora/merged-tensor.ts';
import type { Kernels, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { numberFaults } from '../shared/faults.ts';

const CACHE_BYTES = 64 * 1024 * 1024;
// However large they are: both factors of the two stacks of experts in a layer.
const CACHED_MIN = 4;

export class AdapterValues {
  readonly #adapter: Source;
  readonly #kernels: Pick<Kernels, 'quantize'>;
  /** The least recently used first. */
  readonly #cache = new Map<SourceTensor, Promise<Float32Array>>();
  #bytes = 0;

  constructor(adapter: Source, kernels: Pick<Kernels, 'quantize'>) {
    this.#adapter = adapter;
    this.#kernels = kernels;
  }

  /** No signal cancels it, since other readers may be waiting. @throws FaultError if a value is not finite */
  read(tensor: SourceTensor): Promise<Float32Array> {
    const values = this.#cache.get(tensor) ?? this.#load(tensor);
    this.#drop(tensor);
    this.#cache.set(tensor, values);
    this.#bytes += widenedBytes(tensor);
    for (const oldest of this.#cache.keys()) {
      if (this.#bytes <= CACHE_BYTES || this.#cache.size <= CACHED_MIN) break;
      this.#drop(oldest);
    }
    values.catch(() => this.#drop(tensor));
    return values;
  }

  #drop(tensor: SourceTensor): void {
    if (this.#cache.delete(tensor)) this.#bytes -= widenedBytes(tensor);
  }

  async #load(tensor: SourceTensor): Promise<Float32Array> {
    const values = new Float32Array(countElements(tensor.shape));
    const into = { dtype: 'F32', bytes: new Uint8Array(values.buffer) };
    await readConverted(this.#adapter, { tensor, firstRow: 0 }, into, this.#kernels);
    return values;
  }
}

const widenedBytes = ({ shape }: SourceTensor): number =>
  Float32Array.BYTES_PER_ELEMENT * countElements(shape);

/** Whole rows of plain numbers. */
export interface Rows {
  readonly dtype: string;
  readonly bytes: Uint8Array;
}

/** The first of some rows of a stored tensor. */
interface Origin {
  readonly tensor: UnusableTensor;
  readonly firstRow: number;
}

export function elementBytes(dtype: string): number {
  assert(isBlockType(dtype), `${dtype} is a plain number`);
  return blockTypes[dtype].blockBytes;
}

/** Fills `into` with rows of a tensor, rounded to the nearest of its dtype. */
export async function readConverted(
  source: Pick<Source, 'read'>,
  origin: Origin,
  into: Rows,
  kernels: Pick<Kernels, 'quantize'>,
  signal?: AbortSignal,
): Promise<void> {
  const { file, offset, dtype, shape } = origin.tensor;
  const size = elementBytes(dtype);
  const bytes = new Uint8Array((into.bytes.length / elementBytes(into.dtype)) * size);
  await source.read(file, offset + origin.firstRow * countColumns(shape) * size, bytes, signal);
  await convert({ dtype, bytes }, origin, into, kernels);
}

/** @throws FaultError if a value is not finite, before or after */
export async function convert(
  from: Rows,
  { tensor, firstRow }: Origin,
  into: Rows,
  kernels: Pick<Kernels, 'quantize'>,
): Promise<void> {
  assert(isBlockType(into.dtype), `${into.dtype} is a plain number`);
  const columns = countColumns(tensor.shape);
  const result = await kernels.quantize({
    source: from.bytes,
    element: from.dtype,
    rows: from.bytes.length / elementBytes(from.dtype) / columns,
    columns,
    targets: [{ type: blockTypes[into.dtype].id, into: into.bytes }],
  });
  if (result.ok) return;
  const isOverflow = result.reason !== 'source-not-finite';
  throw new FaultError(isOverflow ? numberFaults.scaleOverflow : numberFaults.notFinite, {
    file: tensor.file,
    tensor: tensor.name,
    row: firstRow + result.row,
    why: `column ${result.column}${isOverflow ? ` as ${into.dtype}` : ''}`,
  });
}
