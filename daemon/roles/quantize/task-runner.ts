/**
 * Computes the extents of one task.
 *
 *   task ──▶ Source.read (once) ──▶ Kernels.quantize (every type) ──▶ blocks and digests
 *
 * The same source bytes always give the same extents, so a task can be made twice.
 */

import { FaultError } from '../../../proto/fault.ts';
import { firstBadBlock } from '../../core/gguf/block-scales.ts';
import { type BlockTypeName, blockTypes } from '../../core/gguf/block-types.ts';
import { scaledJob } from '../../core/importance/channel-scales.ts';
import { estimateGram } from '../../core/importance/means.ts';
import { numberBytes } from '../../core/importance/weights.ts';
import {
  factorRow,
  formAt,
  scalingOf,
  sourceType,
  tensorRows,
} from '../../core/models/row-groups.ts';
import { formOf } from '../../core/models/stored-form.ts';
import type { TaskExtentIndex } from '../../core/plan/extent-list.ts';
import { type Extent, gramSpanOf, type Plan, type Task } from '../../core/plan/plan.ts';
import type { PeerOffer } from '../../core/schedule/task-costs.ts';
import type { Kernels, QuantizeJob, QuantizeResult, Source } from '../../ports/index.ts';
import { returnBuffer } from '../../util/buffer-pool.ts';
import { numberFaults } from '../shared/faults.ts';
import { finishSpans } from '../shared/finish-spans.ts';

type Rows = Pick<Task, 'tensor' | 'group' | 'columns'>;

interface Target {
  readonly extent: Extent;
  readonly index: TaskExtentIndex;
  readonly into: Uint8Array;
}

export interface MadeExtent {
  /** Index among the task's extents. */
  readonly extent: TaskExtentIndex;
  readonly bytes: Uint8Array;
  readonly digest: Uint8Array;
  /** Its checksum, where it has one. */
  readonly sum?: Uint8Array;
}

interface TaskResult {
  readonly extents: readonly MadeExtent[];
  /** Afterwards, their bytes are overwritten by another task. */
  readonly release: () => void;
}

// The disk takes whole pages of memory directly if they have the same offset within a page as in the file. No
// two views share a cache line either, which would slow the threads down.
const PAGE_BYTES = 4096;

/** The same in two plans of the same outputs, whatever the digests of the source. */
const keyOf = ({ tensor, group, extents }: Task): string =>
  `${group.rowStart} ${tensor.name} ${[...extents][0]?.placements[0]?.output}`;

/**
 * Buffers of finished tasks, kept for the next, also across windows. They are page-aligned memory of the addon, which
 * buffer-pool.ts cannot lend.
 */
const idleArenas = new WeakMap<Kernels, WeakRef<ArrayBuffer>[]>();

export class TaskRunner {
  readonly #kernels: Kernels;
  #outputs: Plan['outputs'] = [];
  /** What `runAhead` has made, until its task is asked for. */
  readonly #ahead = new Map<string, readonly MadeExtent[]>();
  readonly #idle: WeakRef<ArrayBuffer>[];
  /** Source bytes read so far. */
  sourceBytesRead = 0;

  constructor(kernels: Kernels) {
    this.#kernels = kernels;
    this.#idle = idleArenas.getOrInsert(kernels, []);
  }

  /** Aligns each extent in memory as it will be in the first output that wants it, which saves a copy. */
  alignFor({ outputs }: Plan): void {
    this.#outputs = outputs;
  }

  /** Makes the first tasks before `run` asks for them, until `stop` or until memory is used up. */
  async runAhead(
    tasks: readonly Task[],
    source: Pick<Source, 'read'>,
    { leasesMax, memoryBytes }: Pick<PeerOffer, 'leasesMax' | 'memoryBytes'>,
    stop: AbortSignal,
  ): Promise<void> {
    const largest = tasks.reduce((most, task) => Math.max(most, task.memoryBytes), 0);
    let space = Math.min(memoryBytes / 4, memoryBytes - leasesMax * largest);
    const waiting = tasks.values();
    const work = async (): Promise<void> => {
      for (const task of waiting) {
        space -= task.memoryBytes - task.group.sourceBytes;
        if (space < 0 || stop.aborted) return;
        // A task that has started is finished, so that no byte is read twice.
        const { signal } = new AbortController();
        await this.run(task, [...task.extents.keys()], source, signal, async (made) => {
          const copies = made.map((one) => ({ ...one, bytes: one.bytes.slice() }));
          this.#ahead.set(keyOf(task), copies);
        });
      }
    };
    // If an error matters, `run` will hit it again.
    await Promise.allSettled(Array.from({ length: leasesMax }, work));
  }

  /**
   * Makes the extents `wanted` (indexes into `task.extents`) and hands them to `keep`, which can use
   * their bytes until it resolves.
   */
  async run(
    task: Task,
    wanted: readonly TaskExtentIndex[],
    source: Pick<Source, 'read'>,
    signal: AbortSignal,
    keep: (extents: readonly MadeExtent[]) => Promise<void>,
  ): Promise<void> {
    const { extents, release } = await this.compute(task, wanted, source, signal);
    try {
      await keep(extents);
    } finally {
      release();
    }
  }

  /** Like `run`, for a caller that holds the extents of several tasks at once. */
  async compute(
    task: Task,
    wanted: readonly TaskExtentIndex[],
    source: Pick<Source, 'read'>,
    signal: AbortSignal,
  ): Promise<TaskResult> {
    const made = this.#ahead.get(keyOf(task))?.filter(({ extent }) => wanted.includes(extent));
    this.#ahead.delete(keyOf(task));
    if (made !== undefined) return { extents: made, release: () => undefined };
    const arena = this.#takeArena(task);
    const release = (): void => void this.#idle.push(new WeakRef(arena));
    try {
      return { extents: await this.#make(task, wanted, source, arena, signal), release };
    } catch (error) {
      release();
      throw error;
    }
  }

  /** The rows of a matrix as binary32, in the order of the source. */
  async numbers(
    tensor: Task['tensor'],
    group: Task['group'],
    from: Pick<Source, 'read'>,
    signal: AbortSignal,
  ): Promise<Float32Array> {
    const { columns } = tensorRows(tensor.shape);
    const task = { tensor: { ...tensor, headRows: undefined }, group, columns };
    const source = new Uint8Array(group.sourceBytes);
    await this.#read(task, from, source, signal);
    const numbers = new Float32Array(group.rows * columns);
    const targets = [{ type: blockTypes.F32.id, into: new Uint8Array(numbers.buffer) }];
    const job = {
      source,
      ...elementOf(task),
      form: formAt(tensor, group.rowStart),
      rows: group.rows,
      columns,
      targets,
    };
    const result = await this.#kernels.quantize(job);
    if (!result.ok) throw numberFault(task, result, undefined);
    return numbers;
  }

  #placeOf({ placements: [first] }: Extent): number {
    return (first && this.#outputs[first.output]?.extents[first.extent]?.offset) ?? 0;
  }

  #takeArena(task: Task): ArrayBuffer {
    const needed = task.memoryBytes + 2 * PAGE_BYTES * (task.extents.length + 1);
    const found = this.#idle.findLastIndex((idle) => (idle.deref()?.byteLength ?? 0) >= needed);
    // If all are too small for the tasks of this plan, the oldest is freed.
    const idle = this.#idle.splice(Math.max(0, found), 1)[0]?.deref();
    if (found >= 0 && idle !== undefined) return idle;
    return this.#kernels.memory?.(needed) ?? new ArrayBuffer(needed);
  }

  async #make(
    task: Task,
    wanted: readonly TaskExtentIndex[],
    from: Pick<Source, 'read'>,
    arena: ArrayBuffer,
    signal: AbortSignal,
  ): Promise<MadeExtent[]> {
    let at = 0;
    const take = (bytes: number, place: number): Uint8Array => {
      const view = new Uint8Array(arena, at + (place % PAGE_BYTES), bytes);
      at += Math.ceil(((place % PAGE_BYTES) + bytes) / PAGE_BYTES) * PAGE_BYTES;
      return view;
    };
    const source = take(task.group.sourceBytes, 0);
    await this.#read(task, from, source, signal);
    if (sourceType(task.tensor) === 'I64' && wanted.some((index) => !isCopy(task, index))) {
      const bytes = narrowed(task, source);
      const digest = await this.#kernels.sha256(bytes);
      return wanted.map((extent) => ({ extent, bytes, digest }));
    }
    const copies = wanted.filter((index) => isCopy(task, index));
    const copied = copies.length > 0 ? await this.#digestCopy(task, source) : undefined;
    const targets = wanted.flatMap((index) => {
      const extent = task.extents[index];
      if (extent === undefined || copies.includes(index)) return [];
      return [{ extent, index, into: take(extent.bytes, this.#placeOf(extent)) }];
    });
    const made = targets.length > 0 ? await this.#quantize(task, source, targets) : [];
    return copied === undefined
      ? made
      : [...made, ...copies.map((extent) => ({ extent, bytes: source, digest: copied }))];
  }

  /** The digest of copied blocks, after a check of their scales. */
  async #digestCopy(task: Task, source: Uint8Array): Promise<Uint8Array> {
    const type = sourceType(task.tensor);
    const block = firstBadBlock(type, source);
    if (block !== undefined) {
      const element = block * blockTypes[type].blockElements;
      const row = Math.floor(element / task.columns);
      const place = { row, column: element % task.columns };
      throw numberFault(task, { ok: false, reason: 'source-not-finite', ...place }, type);
    }
    return this.#kernels.sha256(source);
  }

  async #quantize(
    task: Task,
    source: Uint8Array,
    targets: readonly Target[],
  ): Promise<MadeExtent[]> {
    const estimated = await this.#estimateGram(task, targets);
    const result = await this.#kernels.quantize({
      source,
      ...elementOf(task),
      form: formAt(task.tensor, task.group.rowStart),
      rows: task.group.rows,
      columns: task.columns,
      headRows: task.tensor.headRows,
      importance: task.importance?.values,
      ...(task.factors && scaledJob(task.factors, task, task.importance?.values)),
      moments: estimated ?? task.moments?.values,
      gramSpan: gramSpanOf(task),
      headGram: headGramOf(task),
      mayUseGpu: true,
      targets: targets.map(({ extent: { type, isRefined, keepsGrid }, into }) => {
        return { type: blockTypes[type].id, isRefined, keepsGrid, into };
      }),
    });
    if (estimated !== undefined) returnBuffer(estimated);
    if (!result.ok) throw numberFault(task, result, targets[result.target ?? -1]?.extent.type);
    return targets.map(({ index, into }, position) => ({
      extent: index,
      bytes: into,
      digest: result.digests[position] ?? new Uint8Array(0),
      sum: result.sums?.[position],
    }));
  }

  async #estimateGram(
    { means, importance }: Task,
    targets: readonly Target[],
  ): Promise<Uint8Array | undefined> {
    if (means === undefined || importance === undefined) return undefined;
    if (!targets.some(({ extent }) => extent.isRefined)) return undefined;
    return await finishSpans(estimateGram(means.values, importance.values), this.#kernels);
  }

  async #read(
    task: Rows,
    source: Pick<Source, 'read'>,
    into: Uint8Array,
    signal: AbortSignal,
  ): Promise<void> {
    if (task.tensor.source.kind === 'generated') {
      const start = task.group.rowStart * task.columns;
      const values = task.tensor.source.values.subarray(
        start,
        start + task.group.rows * task.columns,
      );
      into.set(numberBytes(values));
      return;
    }
    let at = 0;
    for (const { file, offset, bytes } of task.group.ranges) {
      await source.read(file, offset, into.subarray(at, at + bytes), signal);
      at += bytes;
    }
    this.sourceBytesRead += at;
  }
}

function headGramOf({ headGram, group }: Task): QuantizeJob['headGram'] {
  if (headGram?.values === undefined) return undefined;
  return { values: headGram.values, width: headGram.width, firstRow: group.rowStart };
}

/** How the kernels read the source. */
function elementOf({ tensor, group }: Rows): Pick<QuantizeJob, 'element' | 'scaling'> {
  const scaling = scalingOf(tensor);
  if (scaling === undefined) return { element: sourceType(tensor) };
  const { type, rows, columns } = scaling;
  const firstRow = factorRow(tensor, group.rowStart);
  return { element: 'F8_E4M3', scaling: { type, rows, columns, firstRow } };
}

/**
 * Whether an extent is a copy of the source. Plain numbers go through the kernel even then, which checks
 * that each is finite.
 */
function isCopy({ tensor, extents, factors }: Task, index: TaskExtentIndex): boolean {
  const type = sourceType(tensor);
  const isUnchanged = formOf(tensor) === undefined && factors === undefined;
  return extents[index]?.type === type && !isPlainNumber(type) && isUnchanged;
}

/** A checkpoint's I64 as I32, which is how llama.cpp reads a table of experts. */
function narrowed(task: Task, source: Uint8Array): Uint8Array {
  const types = [...task.extents].map(({ type }) => type);
  if (types.some((type) => type !== 'I32')) throw new Error(`I64 cannot become ${types}`);
  const from = new DataView(source.buffer, source.byteOffset, source.length);
  const into = new DataView(new ArrayBuffer(source.length / 2));
  for (let at = 0; at < into.byteLength / 4; at++) {
    const number = from.getBigInt64(8 * at, true);
    if (number !== BigInt.asIntN(32, number)) {
      const place = { row: Math.floor(at / task.columns), column: at % task.columns };
      throw numberFault(task, { ok: false, reason: 'scale-overflow', ...place }, 'I32');
    }
    into.setInt32(4 * at, Number(number), true);
  }
  return new Uint8Array(into.buffer);
}

function isPlainNumber(type: BlockTypeName): boolean {
  return type === 'F32' || type === 'F16' || type === 'BF16';
}

function numberFault(
  task: Rows,
  result: Extract<QuantizeResult, { ok: false }>,
  type: string | undefined,
): FaultError {
  const { rowsPerSlice, slices } = tensorRows(task.tensor.shape, task.tensor.headRows);
  const row = task.group.rowStart + result.row;
  const expert = slices > 1 ? `, expert ${Math.floor(row / rowsPerSlice)}` : '';
  const range = task.group.ranges[0];
  const where = { tensor: task.tensor.name, row, file: range?.file };
  return result.reason === 'source-not-finite'
    ? new FaultError(numberFaults.notFinite, { ...where, why: `column ${result.column}${expert}` })
    : new FaultError(numberFaults.scaleOverflow, {
        ...where,
        why: `column ${result.column}${expert} as ${type ?? 'another type'}`,
      });
}
