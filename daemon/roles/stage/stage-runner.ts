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
import { countedOf, type MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { ActivationRegister, Layer, Register, Statistic } from '../../core/models/forward.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import { LossSums } from '../../core/score/loss-sums.ts';
import {
  accumulatedIn,
  hasLayerResults,
  isListing,
  isReduced,
  listOf,
  roundedOf,
} from '../../core/score/passes.ts';
import { encodePeaks } from '../../core/score/peaks.ts';
import { ProbePrefix } from '../../core/score/probe-prefix.ts';
import type { Clock, ForwardKernels, LayerJob, PreparedLayer } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { Deferred } from '../../util/deferred.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { Turn } from '../../util/turn.ts';
import { Waiters } from '../../util/waiters.ts';
import { inputName, inputsOf, type StageIo, stageRegisters } from './stage-io.ts';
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

interface Stage extends StageTask {
  /** Those whose weights have arrived. */
  readonly prepared: readonly PreparedLayer[];
  readonly registers: readonly ActivationRegister[];
  readonly plan: UbatchPlan;
  readonly io: StageIo;
  readonly signal: AbortSignal;
  readonly sums: Map<number, LayerAccount>;
  readonly bad: Set<number>;
  /** Micro-batches of this lease in memory. */
  ubatches: number;
  computeMs: number;
}

/** The sums of one layer so far. */
interface LayerAccount {
  /** Sums of the layer's own statistics. */
  readonly own: Uint8Array;
  readonly statistics: readonly Statistic[];
  readonly losses: LossSums | undefined;
  /** Whether only the peaks are kept. */
  readonly isReduced: boolean;
}

interface Ubatch {
  readonly chunks: readonly number[];
  /** The numbers of each register: (chunks × positions × width). */
  readonly state: ReadonlyMap<Register, Float32Array>;
  readonly progress: { nextLayer: number };
}

export class StageRunner {
  readonly #parts: StageRunnerParts;
  readonly #prefix: ProbePrefix;
  readonly #computing = new Semaphore(1);
  /** It is held for as long as a micro-batch is ready to compute. */
  readonly #turn: Turn;
  #readyUbatches = 0;
  /** Micro-batches in memory beyond the first of each lease. */
  #secondUbatches = 0;
  /** Leases wait for space, and micro-batches for a layer. */
  readonly #waiting = new Waiters();
  #running = 0;
  #scratch = new Uint8Array(0);
  /** Buffers of micro-batches that have ended, by length, for the next micro-batch. */
  readonly #spare = new Map<number, Float32Array[]>();

  constructor(parts: StageRunnerParts) {
    this.#parts = parts;
    this.#turn = new Turn(parts.processor);
    this.#prefix = new ProbePrefix(parts.model, PREFIX_SHARE * parts.memoryBytes);
  }

  async run(task: StageTask, io: StageIo, signal: AbortSignal): Promise<StageResult> {
    this.#running++;
    try {
      return await this.#run(task, io, signal);
    } finally {
      this.#running--;
      // Between leases, quantizing or other work can use the memory.
      if (this.#running === 0) {
        this.#scratch = new Uint8Array(0);
        this.#spare.clear();
      }
    }
  }

  async #run(task: StageTask, io: StageIo, signal: AbortSignal): Promise<StageResult> {
    const failed = new AbortController();
    const both = AbortSignal.any([signal, failed.signal]);
    let ahead = { nextLayer: task.to };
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
        ahead = (await fetched).progress;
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
  async #enter(stage: Stage): Promise<void> {
    const isFull = (): boolean => this.#secondUbatches >= UBATCHES_IN_MEMORY - LEASES_AT_A_TIME;
    while (stage.ubatches > this.#earlyUbatches(stage) && isFull())
      await this.#waiting.wait('space');
    if (stage.ubatches > 0) this.#secondUbatches++;
    stage.ubatches++;
  }

  /** How many more a lease may have while its weights arrive. */
  #earlyUbatches({ from, to, prepared, registers, plan }: Stage): number {
    const { model, memoryBytes, memoryBytesMax = memoryBytes } = this.#parts;
    if (from + prepared.length === to) return 0;
    const bytes = EARLY_SHARE * Math.min(memoryBytes, memoryBytesMax - memoryBytes);
    return Math.floor(bytes / (plan.ubatchChunks * stateBytes(registers, model.positions)));
  }

  #leave(stage: Stage): void {
    stage.ubatches--;
    if (stage.ubatches > 0) this.#secondUbatches--;
    this.#waiting.wake('space');
  }

  async #prepare(
    task: StageTask,
    io: StageIo,
    signal: AbortSignal,
    fail: (error: unknown) => void,
  ): Promise<Stage> {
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
    if (this.#scratch.length < plan.scratchBytes) this.#scratch = new Uint8Array(plan.scratchBytes);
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
    return (isOnGpu ? planGpuUbatches : planUbatches)({
      chunks: task.chunks.length,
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
      ubatchChunksMax: task.ubatchChunks === 0 ? task.chunks.length : task.ubatchChunks,
    });
  }

  async #fetch(stage: Stage, chunks: readonly number[]): Promise<Ubatch> {
    const { model } = this.#parts;
    const { io, from, to, signal } = stage;
    const state = new Map(
      stage.registers.map(({ register, width }) => [
        register,
        this.#numbers(chunks.length * model.positions * width),
      ]),
    );
    const ubatch = { chunks, state, progress: { nextLayer: from } };
    const cut = model.boundaries[from] ?? [];
    const lane = async (waiting: Iterable<[number, number]>): Promise<void> => {
      for (const [at, chunk] of waiting) {
        await io.readState(from, chunk, this.#views(ubatch, cut, at), signal);
        for (let index = from; index < to; index++) {
          const inputs = inputsOf(model, index);
          if (inputs.length === 0) continue;
          await io.readInputs(index, chunk, this.#views(ubatch, inputs, at), signal);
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

  /** The buffer is not cleared: each register is written before it is read. */
  #numbers(count: number): Float32Array {
    const spare = this.#spare.get(count)?.pop();
    if (spare !== undefined) return spare;
    // Micro-batches of another size are unlikely to come back soon.
    this.#spare.clear();
    return new Float32Array(count);
  }

  #reuse({ state }: Ubatch): void {
    for (const numbers of state.values()) {
      const spare = this.#spare.get(numbers.length) ?? [];
      spare.push(numbers);
      this.#spare.set(numbers.length, spare);
    }
  }

  /** The numbers of one chunk of a micro-batch (by its index in it), register by register. */
  #views(
    ubatch: Ubatch,
    registers: readonly ActivationRegister[],
    at: number,
    count = 1,
  ): Float32Array[] {
    const { positions } = this.#parts.model;
    return registers.map(({ register, width }) => {
      const whole = ubatch.state.get(register);
      assert(whole !== undefined, `the micro-batch has a register ${register}`);
      const numbers = positions * width;
      return whole.subarray(at * numbers, (at + count) * numbers);
    });
  }

  async #compute(stage: Stage, ubatch: Ubatch, previous: Ubatch['progress']): Promise<void> {
    const { from, to, prepared, bad, signal } = stage;
    const { progress } = ubatch;
    const mayAdvance = (): boolean =>
      progress.nextLayer < Math.min(from + prepared.length, previous.nextLayer);
    await stage.io.turn;
    await this.#advance(stage, ubatch, mayAdvance);
    while (progress.nextLayer < to && bad.size === 0) {
      signal.throwIfAborted();
      if (mayAdvance()) await this.#advance(stage, ubatch, mayAdvance);
      else await this.#waiting.wait('layer', signal);
    }
  }

  async #advance(stage: Stage, ubatch: Ubatch, mayAdvance: () => boolean): Promise<void> {
    const { to, signal } = stage;
    const { progress } = ubatch;
    const { clock, model } = this.#parts;
    const statesAt = (boundary: number): Float32Array[][] =>
      ubatch.chunks.map((_, at) => this.#views(ubatch, model.boundaries[boundary] ?? [], at));
    this.#readyUbatches++;
    // Earlier chunks go first. Leases that took turns would end together, and leave the machine idle.
    const stopComputing = await this.#computing.take(1, ubatch.chunks[0]);
    let reachedMs = clock.now();
    try {
      const from = progress.nextLayer;
      const first = this.#prefix.restore(ubatch.chunks, from, to, statesAt);
      if (first > from) stage.io.passed((first - from) * ubatch.chunks.length);
      for (progress.nextLayer = first; mayAdvance() && stage.bad.size === 0; progress.nextLayer++) {
        const index = progress.nextLayer;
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
  async #keep({ bad, to, io }: Stage, ubatch: Ubatch): Promise<void> {
    const cut = this.#parts.model.boundaries[to] ?? [];
    if (bad.size === 0 && cut.length > 0) {
      await mapConcurrently(ubatch.chunks, CHUNKS_AT_A_TIME, (chunk, at) =>
        io.keepState(to, chunk, this.#views(ubatch, cut, at)),
      );
    }
    this.#reuse(ubatch);
  }

  async #runLayer(stage: Stage, ubatch: Ubatch, index: number): Promise<void> {
    const { model, clock } = this.#parts;
    const layer = model.layers[index];
    const prepared = stage.prepared[index - stage.from];
    assert(layer !== undefined && prepared !== undefined, `layer ${index} has arrived`);
    let areSumsEmpty = !stage.sums.has(index);
    const account = stage.collect.has(index) ? await this.#account(stage, layer, index) : undefined;
    const { sliceChunks } = stage.plan;
    const isCounted = account !== undefined || !hasLayerResults(model);
    const sums = account === undefined || isListing(model, index) ? {} : { sums: account.own };
    for (let at = 0; at < ubatch.chunks.length; at += sliceChunks) {
      const chunks = Math.min(sliceChunks, ubatch.chunks.length - at);
      await this.#takeTurn(stage);
      const job = this.#job(layer, index, ubatch, at, chunks);
      const startMs = clock.now();
      const { bad } = await prepared.run({ ...job, ...sums, areSumsEmpty }, stage.signal);
      areSumsEmpty = false;
      stage.computeMs += clock.now() - startMs;
      for (const slot of bad) stage.bad.add(ubatch.chunks[at + slot] ?? 0);
      if (bad.length > 0) return;
      account?.losses?.add(job.state.get(model.loss?.register ?? ''));
      if (isCounted) stage.io.passed(chunks);
    }
    if (account) this.#list(ubatch, index, account.own);
  }

  async #takeTurn({ rank, signal }: Stage): Promise<void> {
    if (rank !== undefined) await this.#turn.take(rank, signal);
  }

  #list(ubatch: Ubatch, index: number, sums: Uint8Array): void {
    const { model } = this.#parts;
    if (model.listed === undefined || !isListing(model, index)) return;
    const first = countedOf(model).first * model.listed.width;
    for (const [at, chunk] of ubatch.chunks.entries()) {
      const list = listOf(model, sums, chunk);
      const [all] = this.#views(ubatch, [model.listed], at);
      list.set(all?.subarray(first, first + list.length) ?? []);
    }
  }

  async #account(stage: Stage, layer: Layer, index: number): Promise<LayerAccount> {
    const known = stage.sums.get(index);
    if (known !== undefined) return known;
    const { model } = this.#parts;
    const bytes = sumsBytes(model.listed ? accumulatedIn(model, index) : layer.statistics);
    const own = (await stage.io.pagedSums?.(index, bytes)) ?? new Uint8Array(bytes);
    const losses = model.loss?.layer === index ? new LossSums(model.positions) : undefined;
    const account = {
      own,
      statistics: layer.statistics,
      losses,
      isReduced: isReduced(model, index),
    };
    stage.sums.set(index, account);
    return account;
  }

  #job(layer: Layer, index: number, ubatch: Ubatch, at: number, chunks: number): LayerJob {
    const state = new Map<Register, Float32Array>();
    for (const register of [...layer.reads, ...layer.leaves]) {
      const [view] = this.#views(ubatch, [register], at, chunks);
      if (view !== undefined) state.set(register.register, view);
    }
    for (const { register, width } of layer.inputs) {
      const named = { register: inputName(index, register), width };
      const [view] = this.#views(ubatch, [named], at, chunks);
      if (view !== undefined) state.set(register, view);
    }
    const { model } = this.#parts;
    const rounded = roundedOf(model, ubatch.chunks[at] ?? 0, layer.weights);
    return { chunks, positions: model.positions, state, scratch: this.#scratch, rounded };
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

async function keepLayer(stage: Stage, index: number): Promise<void> {
  const account = stage.sums.get(index);
  if (account === undefined) return;
  stage.sums.delete(index);
  const { own, statistics, losses } = account;
  const sums = account.isReduced ? encodePeaks(statistics, own, stage.chunks.length) : own;
  await stage.io.keepSums(index, losses?.join(statistics, sums) ?? sums);
}

async function keepAll(stage: Stage): Promise<void> {
  for (const index of [...stage.sums.keys()].sort((a, b) => a - b)) await keepLayer(stage, index);
}
