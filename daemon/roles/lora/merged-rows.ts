/**
 * Computes bytes of a merged tensor, in the order of docs/internals/adapters.md.
 *
 *   rows of the base, or of a saved copy ──▶ replaced rows ──▶ updates (kernels/lora/merge.h)
 *
 * Each row depends on nothing but its position, so it makes no difference how reads are cut.
 */

import type { SourceTensor } from '../../core/checkpoint/checkpoint.ts';
import {
  countColumns,
  countElements,
  type Factor,
  isChanged,
  type MergedTensor,
  type RowRange,
  type Update,
} from '../../core/lora/merged-tensor.ts';
import type { Kernels, MergeFactor, MergeKernels, Source } from '../../ports/index.ts';
import { type AdapterValues, convert, elementBytes, readConverted } from './adapter-values.ts';

export type RowKernels = Pick<Kernels, 'quantize'> & MergeKernels;
type Reader = Pick<Source, 'read'>;

/** Rows of a tensor that are being merged. */
interface RowSpan extends RowRange {
  readonly tensor: MergedTensor;
  readonly base: Reader;
  readonly dtype: string;
  readonly bytes: Uint8Array;
  readonly signal: AbortSignal | undefined;
}

const ONE: MergeFactor = { values: Float32Array.of(1), step: 0, rankStep: 0 };
// Of a scan through a whole tensor.
const SCAN_ELEMENTS = 2 ** 21;
// Each tensor may cost a few requests to a hub.
const SAMPLED_TENSORS = 4;
const SAMPLED_ROWS = 8;

export class MergedRows {
  readonly #adapter: Reader;
  readonly #values: AdapterValues;
  readonly #kernels: RowKernels;
  readonly #columnFactors = new Map<Update, Promise<Float32Array>>();

  constructor(adapter: Reader, values: AdapterValues, kernels: RowKernels) {
    this.#adapter = adapter;
    this.#values = values;
    this.#kernels = kernels;
  }

  /** @param offset from the start of the tensor */
  async read(
    tensor: MergedTensor,
    base: Reader,
    offset: number,
    into: Uint8Array,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    if (!isChanged(tensor) && tensor.dtype === tensor.base.dtype) {
      return await base.read(tensor.base.file, tensor.base.offset + offset, into, signal);
    }
    const { dtype, shape } = tensor;
    const rowBytes = countColumns(shape) * elementBytes(dtype);
    const firstRow = Math.floor(offset / rowBytes);
    const rows = Math.ceil((offset + into.length) / rowBytes) - firstRow;
    const bytes = rows * rowBytes === into.length ? into : new Uint8Array(rows * rowBytes);
    const span = { tensor, base, dtype, firstRow, rows, bytes, signal };
    await this.#fill(span);
    for (const update of tensor.updates) {
      const part = intersect(span, update);
      if (part !== undefined) await this.#update(part, update);
    }
    if (bytes !== into) into.set(bytes.subarray(offset % rowBytes).subarray(0, into.length));
  }

  /** A tensor of the adapter that makes a difference to this one; undefined if training never reached it. */
  async findTrained(
    tensor: MergedTensor,
    base: Reader,
    signal: AbortSignal,
  ): Promise<SourceTensor | undefined> {
    const { saved, replacements, updates } = tensor;
    const isZero = async (factor: Factor | undefined): Promise<boolean> =>
      factor !== undefined && (await this.#values.read(factor.tensor)).every((x) => x === 0);
    for (const { left, right } of updates) {
      if (!(await isZero(left)) && !(await isZero(right))) return (left ?? right).tensor;
    }
    // DoRA's magnitudes get no gradient where its factors get none.
    if (saved === undefined) return replacements[0]?.from;
    if (replacements.length > 0) return saved;
    const sources = { base, adapter: this.#adapter };
    return (await isSavedUnchanged(tensor, sources, this.#kernels, signal)) ? undefined : saved;
  }

  /**
   * The share of the updates that is left after rounding to `dtype`, from the first rows of a few tensors. Rounding erases a
   * change of less than half a step, which in BF16 is up to 1/256 of the weight.
   */
  async estimateKept(
    tensors: readonly MergedTensor[],
    base: Reader,
    dtype: string,
    signal: AbortSignal,
  ) {
    const updated = tensors.flatMap((tensor) => {
      const [update] = tensor.updates;
      return update && update.magnitudes?.of !== 'columns' ? { tensor, update } : [];
    });
    const step = Math.ceil(updated.length / SAMPLED_TENSORS);
    let [kept, whole] = [0, 0];
    for (const { tensor, update } of updated.filter((_, at) => at % step === step >> 1)) {
      const rows = Math.min(SAMPLED_ROWS, update.rows);
      const bytes = new Uint8Array(rows * countColumns(tensor.shape) * elementBytes(dtype));
      const span = { tensor, base, dtype, firstRow: update.firstRow, rows, bytes, signal };
      await this.#fill(span);
      const before = await this.#widen(span);
      const exact = await this.#widenAndAdd(span, update);
      await this.#add(span, update);
      const rounded = await this.#widen(span);
      for (const [at, value] of before.entries()) {
        const change = (exact[at] ?? 0) - value;
        kept += change * ((rounded[at] ?? 0) - value);
        whole += change * change;
      }
    }
    return whole === 0 ? 1 : kept / whole;
  }

  /** The values before any update. */
  async #fill(span: RowSpan): Promise<void> {
    const { tensor, base, firstRow, signal } = span;
    const { saved, base: stored } = tensor;
    if (saved === undefined && stored.dtype === span.dtype) {
      const offset = stored.offset + (firstRow * span.bytes.length) / span.rows;
      await base.read(stored.file, offset, span.bytes, signal);
    } else {
      const origin = { tensor: saved ?? stored, firstRow };
      await readConverted(saved ? this.#adapter : base, origin, span, this.#kernels, signal);
    }
    for (const replacement of tensor.replacements) {
      const part = intersect(span, replacement);
      if (part === undefined) continue;
      const { from, fromRow } = replacement;
      const origin = { tensor: from, firstRow: fromRow + part.firstRow - replacement.firstRow };
      await readConverted(this.#adapter, origin, part, this.#kernels, signal);
    }
  }

  async #update(span: RowSpan, update: Update): Promise<void> {
    if (update.magnitudes?.of !== 'columns') return await this.#add(span, update);
    const { tensor, firstRow } = span;
    const factors = await this.#findColumnFactors(span, update, update.magnitudes.tensor);
    const values = await this.#widenAndAdd(span, update);
    for (let at = 0; at < values.length; at++) {
      values[at] = (factors[at % factors.length] ?? 0) * (values[at] ?? 0);
    }
    const scaled = { dtype: 'F32', bytes: new Uint8Array(values.buffer) };
    await convert(scaled, { tensor: tensor.base, firstRow }, span, this.#kernels);
  }

  async #add(span: RowSpan, update: Update): Promise<void> {
    const { rank, scale, left, right, magnitudes } = update;
    const skipped = span.firstRow - update.firstRow;
    const lengths =
      magnitudes?.of === 'rows' ? await this.#values.read(magnitudes.tensor) : undefined;
    await this.#kernels.merge({
      bytes: span.bytes,
      element: span.dtype,
      rows: span.rows,
      columns: countColumns(span.tensor.shape),
      rank,
      scale,
      left: left === undefined ? ONE : await this.#load(left, skipped),
      right: await this.#load(right, 0),
      magnitudes: lengths?.subarray(skipped),
    });
  }

  async #load({ tensor, start, step, rankStep }: Factor, skipped: number): Promise<MergeFactor> {
    const values = await this.#values.read(tensor);
    return { values: values.subarray(start + skipped * step), step, rankStep };
  }

  async #widen(span: RowSpan): Promise<Float32Array> {
    const { tensor, firstRow, rows } = span;
    const values = new Float32Array(rows * countColumns(tensor.shape));
    const wide = { dtype: 'F32', bytes: new Uint8Array(values.buffer) };
    await convert(span, { tensor: tensor.base, firstRow }, wide, this.#kernels);
    return values;
  }

  /** The sums in binary32. */
  async #widenAndAdd(span: RowSpan, update: Update): Promise<Float32Array> {
    const values = await this.#widen(span);
    await this.#add({ ...span, dtype: 'F32', bytes: new Uint8Array(values.buffer) }, update);
    return values;
  }

  /** PEFT's DoRA scales the columns of an embedding, whose lengths depend on all rows. */
  #findColumnFactors({ tensor, base }: RowSpan, update: Update, magnitudes: SourceTensor) {
    const compute = async (): Promise<Float32Array> => {
      const squares = new Float64Array(countColumns(tensor.shape));
      for (const span of scan(tensor, base, undefined)) {
        await this.#fill(span);
        const values = await this.#widenAndAdd(span, update);
        for (let at = 0; at < values.length; at++) {
          const [column, value] = [at % squares.length, values[at] ?? 0];
          squares[column] = (squares[column] ?? 0) + value * value;
        }
      }
      const lengths = await this.#values.read(magnitudes);
      return lengths.map((length, column) => length / Math.sqrt(squares[column] ?? 0));
    };
    const factors = this.#columnFactors.getOrInsertComputed(update, compute);
    factors.catch(() => this.#columnFactors.delete(update));
    return factors;
  }
}

/** Whether the adapter has saved the whole tensor, with the values of the base model. */
export async function isSavedUnchanged(
  tensor: MergedTensor,
  { base, adapter }: Record<'base' | 'adapter', Reader>,
  kernels: Pick<Kernels, 'quantize'>,
  signal: AbortSignal,
): Promise<boolean> {
  const { saved } = tensor;
  if (saved === undefined || `${saved.shape}` !== `${tensor.base.shape}`) return false;
  for (const { dtype, bytes, firstRow } of scan(tensor, base, signal)) {
    const before = { dtype, bytes: new Uint8Array(bytes.length) };
    await readConverted(base, { tensor: tensor.base, firstRow }, before, kernels, signal);
    await readConverted(adapter, { tensor: saved, firstRow }, { dtype, bytes }, kernels, signal);
    if (Buffer.compare(before.bytes, bytes) !== 0) return false;
  }
  return true;
}

function intersect(span: RowSpan, range: RowRange): RowSpan | undefined {
  const firstRow = Math.max(span.firstRow, range.firstRow);
  const rows = Math.min(span.firstRow + span.rows, range.firstRow + range.rows) - firstRow;
  if (rows <= 0) return undefined;
  const rowBytes = span.bytes.length / span.rows;
  const start = (firstRow - span.firstRow) * rowBytes;
  return {
    ...span,
    firstRow,
    rows,
    bytes: span.bytes.subarray(start, start + rows * rowBytes),
  };
}

/** Empty spans that cover a tensor. */
function* scan(tensor: MergedTensor, base: Reader, signal: RowSpan['signal']): Generator<RowSpan> {
  const { dtype, shape } = tensor;
  const columns = countColumns(shape);
  const all = countElements(shape) / columns;
  const step = Math.ceil(SCAN_ELEMENTS / columns);
  for (let firstRow = 0; firstRow < all; firstRow += step) {
    const rows = Math.min(step, all - firstRow);
    const bytes = new Uint8Array(rows * columns * elementBytes(dtype));
    yield { tensor, base, dtype, firstRow, rows, bytes, signal };
  }
}
