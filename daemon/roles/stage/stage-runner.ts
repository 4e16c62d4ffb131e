/**
 * Runs the chunks of one lease through the layers of a stage, one micro-batch at a time.
 *
 *   activations before `from` ──▶ layer after layer ──▶ activations before `to`, sums of each layer
 *
 * While one micro-batch is computed, the next is fetched and the last one stored. While weights are arriving,
 * more of them go as far as they can, and each layer still sees them in order. Micro-batches and slices
 * change only the time, not the result. Read next: ubatch-plan.ts; kernels/contract/DET-1.md defines what a layer
 * computes.
 */

import { sumsBytes } from '../../core/importance/statistics.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { ActivationRegister } from '../../core/models/forward.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import { accumulatedIn, hasLayerResults } from '../../core/score/passes.ts';
import { ProbePrefix } from '../../core/score/probe-prefix.ts';
import type { Clock, ForwardKernels, PreparedLayer } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { borrowBuffer, returnBuffer } from '../../util/buffer-pool.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { Deferred } from '../../util/deferred.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { Turn } from '../../util/turn.ts';
import { Waiters } from '../../util/waiters.ts';
import { LayerSums } from './layer-sums.ts';
import { inputsOf, type StageIo, stageRegisters } from './stage-io.ts';
import { Ubatch } from './ubatch.ts';
import {
  LEASES_AT_A_TIME,
  passMemory,
  planGpuUbatches,
  planUbatches,
  UBATCHES_IN_MEMORY,
  type UbatchPlan,
} from './ubatch-plan.ts';

export interface StageTask {
  /** Layers [from, to). */
  readonly from: number;
  readonly to: number;
  /** The numbers of the chunks, ascending. */
  readonly chunks: readonly number[];
  /** Layers whose sums are needed. */
  readonly collect: ReadonlySet<number>;
  /** The most chunks of a micro-batch; 0 for no limit. */
  readonly ubatchChunks: number;
  /** As in StageLease. Without it a micro-batch has all chunks if it can: only then `reached` is called. */
  readonly ubatchHint?: number | undefined;
  /** As in StageLease. */
  readonly rank?: number | undefined;
  /** Resolves when the weights of a layer are on this machine. */
  readonly layer: (index: number) => Promise<PreparedLayer>;
}

export interface StageResult {
  /**
   * Chunks, ascending, with a number that is not finite. If there are any, no sums that contain them are
   * stored.
   */
  readonly bad: readonly number[];
  /** Compute time, without waiting for activations or weights; 0 if it says nothing about this machine. */
  readonly computeMs: number;
}

// The most time that an interruption costs, plus one layer.
const REACHED_MS = 30_000;
// Several finished groups may wait for the next machine, and an interruption costs this much of each.
const FINISHED_MS = 5000;
// One request at a time would leave the link idle for a round trip after each chunk.
const CHUNKS_AT_A_TIME = 3;
// Of the offered memory.
const PREFIX_SHARE = 1 / 8;
// The same for a lease's micro-batches that wait for weights, unless the user has set a limit.
const EARLY_SHARE = 1 / 8;

export interface StageRunnerParts {
  readonly model: MeasuredModel;
  /** Memory for micro-batches, scratch and sums. */
  readonly memoryBytes: number;
  /** The limit for a layer that needs more; undefined if the user has set the limit. */
  readonly memoryBytesMax?: number | undefined;
  /** Bytes of weights that memory holds besides. */
  readonly cacheBytes: number;
  readonly sourceBytes: (layer: number) => number;
  readonly clock: Pick<Clock, 'now'>;
  readonly threads: number;
  readonly sizeScratch: ForwardKernels['sizeScratch'];
  readonly runsOnGpu?: ForwardKernels['runsOnGpu'];
  /** Passes that overlap take turns at it. */
  readonly processor: Semaphore;
}

interface RunningTask extends StageTask {
  /** Those whose weights have arrived. */
  readonly prepared: readonly PreparedLayer[];
  readonly registers: readonly ActivationRegister[];
  readonly plan: UbatchPlan;
  readonly io: StageIo;
  readonly signal: AbortSignal;
  readonly sums: Map<number, LayerSums>;
  readonly bad: Set<number>;
  /** Micro-batches of this lease in memory. */
  ubatches: number;
  computeMs: number;
}

type Progress = Pick<Ubatch, 'nextLayer'>;

export class StageRunner {
  readonly #parts: StageRunnerParts;
  readonly #prefix: ProbePrefix;
  readonly #computing = new Semaphore(1);
  /** It is held for as long as a micro-batch is ready to compute. */
  readonly #turn: Turn;
  #readyUbatches = 0;
  /** A shorter lease is planned like the longest, or its larger slices would need another scratch buffer. */
  #chunksMax = 0;
  /** Micro-batches in memory beyond the first of each lease. */
  #secondUbatches = 0;
  /** Leases wait for space, and micro-batches for a layer. */
  readonly #waiting = new Waiters();

  constructor(parts: StageRunnerParts) {
    this.#parts = parts;
    this.#turn = new Turn(parts.processor);
    this.#prefix = new ProbePrefix(parts.model, PREFIX_SHARE * parts.memoryBytes);
  }

  async run(task: StageTask, io: StageIo, signal: AbortSignal): Promise<StageResult> {
    const failed = new AbortController();
    const both = AbortSignal.any([signal, failed.signal]);
    let ahead: Progress = { nextLayer: task.to };
    let kept: Promise<void> = Promise.resolve();
    const stage = await this.#prepare(task, io, both, (error) => failed.abort(error));
    try {
      for (let at = 0; at < task.chunks.length; at += stage.plan.ubatchChunks) {
        const chunks = task.chunks.slice(at, at + stage.plan.ubatchChunks);
        await this.#enter(stage);
        if (stage.bad.size > 0) {
          this.#leave(stage);
          break;
        }
        const fetched = this.#fetch(stage, chunks);
        const previous = ahead;
        const computed = fetched.then((ubatch) => this.#compute(stage, ubatch, previous));
        kept = Promise.all([fetched, computed, kept])
          .then(([ubatch]) => this.#keep(stage, ubatch))
          .finally(() => this.#leave(stage));
        kept.catch((error: unknown) => failed.abort(error));
        ahead = await fetched;
      }
    } catch (error) {
      failed.abort(error);
      throw error;
    } finally {
      await kept.catch(() => undefined);
    }
    await kept;
    if (stage.bad.size === 0) await keepAll(stage);
    // A probe skips some layers and rounds others, so its time would make machines look slow or fast.
    const computeMs = this.#parts.model.probes ? 0 : Math.round(stage.computeMs);
    return { bad: [...stage.bad].sort((a, b) => a - b), computeMs };
  }

  /** Every lease may always have one micro-batch in memory; only one lease a second micro-batch. */
  async #enter(stage: RunningTask): Promise<void> {
    const isFull = (): boolean => this.#secondUbatches >= UBATCHES_IN_MEMORY - LEASES_AT_A_TIME;
    while (stage.ubatches > this.#earlyUbatches(stage) && isFull())
      await this.#waiting.wait('space');
    if (stage.ubatches > 0) this.#secondUbatches++;
    stage.ubatches++;
  }

  /** How many more a lease may have while its weights arrive. */
  #earlyUbatches({ from, to, prepared, registers, plan }: RunningTask): number {
    const { model, memoryBytes, memoryBytesMax = memoryBytes } = this.#parts;
    if (from + prepared.length === to) return 0;
    const bytes = EARLY_SHARE * Math.min(memoryBytes, memoryBytesMax - memoryBytes);
    return Math.floor(bytes / (plan.ubatchChunks * stateBytes(registers, model.positions)));
  }

  #leave(stage: RunningTask): void {
    stage.ubatches--;
    if (stage.ubatches > 0) this.#secondUbatches--;
    this.#waiting.wake('space');
  }

  async #prepare(
    task: StageTask,
    io: StageIo,
    signal: AbortSignal,
    fail: (error: unknown) => void,
  ): Promise<RunningTask> {
    const indexes = Array.from({ length: task.to - task.from }, (_, at) => task.from + at);
    const prepared = [await awaitLayer(task, task.from, signal)];
    const arriving = (async () => {
      for (const index of indexes) {
        if (index === task.to - 1) io.onLastWeights?.();
        prepared[index - task.from] ??= await awaitLayer(task, index, signal);
        this.#waiting.wake('layer');
      }
    })();
    if (task.rank === undefined) await arriving;
    else arriving.catch(fail);
    const registers = stageRegisters(this.#parts.model, indexes);
    const layers = this.#parts.model.layers.slice(task.from, task.to);
    const isOnGpu = (await this.#parts.runsOnGpu?.(layers)) === true;
    const plan = this.#plan(task, io, prepared, registers, isOnGpu);
    const empty = { sums: new Map(), bad: new Set<number>(), ubatches: 0, computeMs: 0 };
    return { ...task, prepared, registers, plan, io, signal, ...empty };
  }

  #plan(
    task: StageTask,
    io: StageIo,
    prepared: readonly PreparedLayer[],
    registers: readonly ActivationRegister[],
    isOnGpu: boolean,
  ): UbatchPlan {
    const { model, cacheBytes, sourceBytes, threads, sizeScratch } = this.#parts;
    const { memoryBytes, memoryBytesMax } = passMemory(this.#parts, task.rank !== undefined);
    const { positions } = model;
    const inMemory = io.pagedSums ? [] : [...task.collect];
    const sums = inMemory.map((index) => sumsBytes(accumulatedIn(model, index)));
    let weights = 0;
    for (let index = task.from; index < task.to; index++) weights += sourceBytes(index);
    const missing = model.layers.slice(task.from + prepared.length, task.to);
    this.#chunksMax = Math.max(this.#chunksMax, task.chunks.length);
    return (isOnGpu ? planGpuUbatches : planUbatches)({
      chunks: this.#chunksMax,
      positions,
      stateBytes: stateBytes(registers, positions),
      scratchBytes: (chunks) =>
        Math.max(
          ...prepared.map((each) => each.scratchBytes(chunks, positions)),
          ...missing.map((layer) => sizeScratch(layer, { chunks, positions, threads })),
        ),
      sumsBytesLargest: Math.max(0, ...sums),
      sumsBytes: sums.reduce((sum, bytes) => sum + bytes, 0),
      memoryBytes,
      memoryBytesMax,
      spareBytes: Math.min(memoryBytesMax - memoryBytes, cacheBytes - weights),
      // Each micro-batch reads the weights that memory does not hold.
      hint: weights > cacheBytes ? undefined : task.ubatchHint,
      ubatchChunksMax: task.ubatchChunks === 0 ? this.#chunksMax : task.ubatchChunks,
    });
  }

  async #fetch(stage: RunningTask, chunks: readonly number[]): Promise<Ubatch> {
    const { model } = this.#parts;
    const { io, from, to, signal } = stage;
    const ubatch = new Ubatch(model, stage.registers, chunks, from);
    const cut = model.boundaries[from] ?? [];
    const lane = async (waiting: Iterable<[number, number]>): Promise<void> => {
      for (const [at, chunk] of waiting) {
        await io.readState(from, chunk, ubatch.views(cut, at), signal);
        for (let index = from; index < to; index++) {
          const inputs = inputsOf(model, index);
          if (inputs.length === 0) continue;
          await io.readInputs(index, chunk, ubatch.views(inputs, at), signal);
        }
      }
    };
    // A request waits while its chunk is computed, and takes one of the few streams to that machine.
    const all = [...chunks.entries()];
    await lane(all.slice(0, 1));
    const rest = all.slice(1).values();
    await Promise.all(Array.from({ length: CHUNKS_AT_A_TIME }, () => lane(rest)));
    return ubatch;
  }

  async #compute(stage: RunningTask, ubatch: Ubatch, previous: Progress): Promise<void> {
    const { from, to, prepared, bad, signal } = stage;
    const mayAdvance = (): boolean =>
      ubatch.nextLayer < Math.min(from + prepared.length, previous.nextLayer);
    await stage.io.turn;
    await this.#advance(stage, ubatch, mayAdvance);
    while (ubatch.nextLayer < to && bad.size === 0) {
      signal.throwIfAborted();
      if (mayAdvance()) await this.#advance(stage, ubatch, mayAdvance);
      else await this.#waiting.wait('layer', signal);
    }
  }

  async #advance(stage: RunningTask, ubatch: Ubatch, mayAdvance: () => boolean): Promise<void> {
    const { to, signal } = stage;
    const { clock, model } = this.#parts;
    const { statesAt } = ubatch;
    this.#readyUbatches++;
    // Earlier chunks go first. Leases that took turns would end together, and leave the machine idle.
    const stopComputing = await this.#computing.take(1, ubatch.chunks[0]);
    let reachedMs = clock.now();
    try {
      const from = ubatch.nextLayer;
      const first = this.#prefix.restore(ubatch.chunks, from, to, statesAt);
      if (first > from) stage.io.passed((first - from) * ubatch.chunks.length);
      for (ubatch.nextLayer = first; mayAdvance() && stage.bad.size === 0; ubatch.nextLayer++) {
        const index = ubatch.nextLayer;
        signal.throwIfAborted();
        await this.#runLayer(stage, ubatch, index);
        if (stage.bad.size > 0) break;
        this.#prefix.offer(ubatch.chunks, index + 1, to, statesAt);
        if (ubatch.chunks.length < stage.chunks.length) continue;
        // All chunks have passed the layer, so its sums need no memory any more.
        await keepLayer(stage, index);
        const cut = model.boundaries[index + 1] ?? [];
        const lossMs = index + 1 === to ? FINISHED_MS : REACHED_MS;
        if (cut.length === 0 || clock.now() - reachedMs < lossMs) continue;
        await stage.io.reached(index + 1, statesAt(index + 1));
        reachedMs = clock.now();
      }
    } finally {
      if (--this.#readyUbatches === 0) this.#turn.leave();
      stopComputing();
      this.#waiting.wake('layer');
    }
  }

  /** Stores the micro-batch's output activations, and frees its buffers for another. */
  async #keep({ bad, to, io }: RunningTask, ubatch: Ubatch): Promise<void> {
    const cut = this.#parts.model.boundaries[to] ?? [];
    if (bad.size === 0 && cut.length > 0) {
      await mapConcurrently(ubatch.chunks, CHUNKS_AT_A_TIME, (chunk, at) =>
        io.keepState(to, chunk, ubatch.views(cut, at)),
      );
    }
    ubatch.release();
  }

  async #runLayer(stage: RunningTask, ubatch: Ubatch, index: number): Promise<void> {
    const { model, clock } = this.#parts;
    const layer = model.layers[index];
    const prepared = stage.prepared[index - stage.from];
    assert(layer !== undefined && prepared !== undefined, `layer ${index} has arrived`);
    let areSumsEmpty = !stage.sums.has(index);
    if (areSumsEmpty && stage.collect.has(index))
      stage.sums.set(index, await LayerSums.open(model, index, stage.io));
    const sums = stage.sums.get(index);
    const { sliceChunks, scratchBytes } = stage.plan;
    const isCounted = sums !== undefined || !hasLayerResults(model);
    for (let at = 0; at < ubatch.chunks.length; at += sliceChunks) {
      const chunks = Math.min(sliceChunks, ubatch.chunks.length - at);
      await this.#takeTurn(stage);
      const scratch = borrowBuffer(scratchBytes);
      const job = {
        ...ubatch.job(layer, index, at, chunks),
        ...sums?.target,
        scratch,
        areSumsEmpty,
      };
      const startMs = clock.now();
      const { bad } = await prepared.run(job, stage.signal);
      returnBuffer(scratch);
      areSumsEmpty = false;
      stage.computeMs += clock.now() - startMs;
      for (const slot of bad) stage.bad.add(ubatch.chunks[at + slot] ?? 0);
      if (bad.length > 0) return;
      sums?.addLosses(job);
      if (isCounted) stage.io.passed(chunks);
    }
    sums?.addList(ubatch);
  }

  async #takeTurn({ rank, signal }: RunningTask): Promise<void> {
    if (rank !== undefined) await this.#turn.take(rank, signal);
  }
}

/** The weights keep arriving for the next lease, but this one must be able to stop. */
function awaitLayer(task: StageTask, index: number, signal: AbortSignal): Promise<PreparedLayer> {
  signal.throwIfAborted();
  const ready = new Deferred<PreparedLayer>(signal);
  task.layer(index).then(ready.resolve, ready.reject);
  // The next layer is asked for early, so that the link stays busy.
  if (index + 1 < task.to) task.layer(index + 1).catch(() => undefined);
  return ready.promise;
}

async function keepLayer(stage: RunningTask, index: number): Promise<void> {
  const sums = stage.sums.get(index);
  stage.sums.delete(index);
  await sums?.keep(stage.io, stage.chunks.length);
}

async function keepAll(stage: RunningTask): Promise<void> {
  for (const index of [...stage.sums.keys()].sort((a, b) => a - b)) await keepLayer(stage, index);
}
