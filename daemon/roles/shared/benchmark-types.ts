/**
 * Benchmarks quantizing and hashing on this machine, for the block types of a plan.
 *
 *   Kernels, types of a plan ──▶ small jobs, each timed ──▶ QuantizeCosts
 *
 * Only a plan's estimate needs it. As in benchmark-speed.ts the minimum time counts, or CPU time on a busy
 * machine, so the estimate is for a machine without other work.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import { type Making, makingsOf, type QuantizeCosts } from '../../core/estimate/request.ts';
import { sum } from '../../core/estimate/times.ts';
import { type BlockTypeName, blockTypes, rowBytes } from '../../core/gguf/block-types.ts';
import { squareBytes } from '../../core/importance/gram.ts';
import { isReadable } from '../../core/models/from-gguf/gguf-source.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { Clock, KernelInfo, Kernels, QuantizeJob } from '../../ports/index.ts';
import { syntheticSource } from './benchmark-speed.ts';
import { runFaults } from './faults.ts';
import type { Probe, Speeds } from './speed-cache.ts';

const ROWS = 64;
const COLUMNS = 1024;
const ELEMENTS: number = ROWS * COLUMNS;
const USUAL = { rows: ROWS, columns: COLUMNS };
type Shape = typeof USUAL;
// One warm-up iteration for the kernels' first call, then more until one runs undisturbed.
const ITERATIONS_MIN = 3;
const ITERATIONS_MAX = 32;
// Slow types and busy machines take longer, and get fewer iterations: there may be many types.
const ITERATIONS_MS = 80;
// The probe computes for this long. It waits longer on a busy machine, which shows the load more exactly.
const PROBE_MS = { computing: 40, waiting: 400 };
// The type of the speed that machines offer: see Hello.bytesPerSecond.
const OFFER_BYTES = 2;
const OFFER_TYPE: BlockTypeName = 'Q4_K';

export interface BusyClock extends Pick<Clock, 'now'> {
  /** Seconds that all processors have spent on this work. */
  readonly cpuSeconds: () => number;
}

/**
 * Milliseconds that some work takes on `threads` threads: wall time, or CPU time per thread if that is less.
 */
export async function timed(
  { now, cpuSeconds }: BusyClock,
  threads: number,
  work: () => Promise<unknown>,
): Promise<number> {
  const startMs = now();
  const startSeconds = cpuSeconds();
  await work();
  const cpuMs = ((cpuSeconds() - startSeconds) * 1000) / threads;
  return Math.max(Math.min(now() - startMs, cpuMs), 1e-3);
}

const keyOf = ({ element, type, isWeighted, moments }: Making): string =>
  `${element} ${type} ${isWeighted} ${moments !== undefined}`;

// Refining costs time per weight, and more per Gram matrix entry of its column: two widths determine both.
const NARROW = { rows: 256, columns: 256 };
const WIDE = { rows: 256, columns: 2048 };

/** @param processSeconds the CPU time of the whole process */
export async function probeMachine(
  kernels: Kernels,
  clock: BusyClock,
  processSeconds: () => number,
): Promise<Probe> {
  const timeRound = await new Timer(kernels, clock).prepare('BF16', [OFFER_TYPE], false);
  const [startMs, startSeconds] = [clock.now(), processSeconds()];
  const rounds: number[] = [];
  const isShort = (): boolean =>
    sum(rounds) < PROBE_MS.computing && clock.now() - startMs < PROBE_MS.waiting;
  while (rounds.length < ITERATIONS_MIN || isShort()) rounds.push(await timeRound());
  return {
    seconds: Math.min(...rounds) / 1000 / (ELEMENTS * kernels.info.threads),
    crowding: (clock.now() - startMs) / 1000 / (processSeconds() - startSeconds),
  };
}

/** Takes a few milliseconds for each pair of types in the plan that `speeds` does not remember. */
export async function benchmarkTypes(
  plan: Plan,
  kernels: Kernels,
  clock: BusyClock,
  { speeds, drain }: { readonly speeds: Speeds; readonly drain?: AbortSignal },
): Promise<QuantizeCosts> {
  const timer = new Timer(kernels, clock);
  const secondsOf: Timer['secondsOf'] = (...job) =>
    speeds.cpuSeconds(`quantize ${JSON.stringify(job)}`, () => timer.secondsOf(...job));
  const speed = OFFER_BYTES / speeds.probe.seconds;
  const reading = new Map<BlockTypeName, number>();
  const making = new Map<string, number>();
  let momentSeconds: number | undefined;
  for (const [key, way] of waysOf(plan)) {
    // Validating a queued run cancels its dry run after the plan; free the threads for the others.
    if (drain?.aborted) throw new FaultError(runFaults.interrupted);
    const { element, type, isWeighted } = way;
    const read = reading.get(element) ?? (await readingSeconds(secondsOf, element));
    reading.set(element, read);
    const refined = way.moments === undefined ? undefined : NARROW;
    const seconds = await secondsOf(element, [type], isWeighted, refined);
    if (refined !== undefined && momentSeconds === undefined) {
      const wide = await secondsOf(element, [type], isWeighted, WIDE);
      momentSeconds = Math.max(0, wide - seconds) / (WIDE.columns - NARROW.columns);
    }
    making.set(key, Math.max(0, seconds - read));
  }
  return {
    speed,
    reading: (element) => reading.get(element) ?? 0,
    making: (way) => {
      const more = (way.moments ?? NARROW.columns) - NARROW.columns;
      return (making.get(keyOf(way)) ?? 0) + more * (momentSeconds ?? 0);
    },
  };
}

// Two types that are quick to make.
const LIGHT_TYPES = ['Q8_0', 'Q4_0'] as const;

/** The seconds that two types share if they are made of the same numbers. */
async function readingSeconds(
  secondsOf: Timer['secondsOf'],
  element: BlockTypeName,
): Promise<number> {
  const [one, other] = LIGHT_TYPES;
  const first = await secondsOf(element, [one], false);
  const second = await secondsOf(element, [other], false);
  const saved = first + second - (await secondsOf(element, LIGHT_TYPES, false));
  return Math.max(0, Math.min(first, second, saved));
}

function waysOf({ tasks }: Plan): Map<string, Making> {
  const ways = new Map<string, Making>();
  for (const task of tasks) for (const way of makingsOf(task)) ways.set(keyOf(way), way);
  return ways;
}

class Timer {
  readonly #kernels: Kernels;
  readonly #clock: BusyClock;
  readonly #sources = new Map<BlockTypeName, Uint8Array>();

  constructor(kernels: Kernels, clock: BusyClock) {
    this.#kernels = kernels;
    this.#clock = clock;
  }

  /** Seconds for one element, with all threads computing. */
  async secondsOf(
    element: BlockTypeName,
    types: readonly BlockTypeName[],
    isWeighted: boolean,
    refined?: Shape,
  ): Promise<number> {
    const able = types.map((type) => this.#quantizer(type));
    // A copy, or a type without a kernel, takes next to no time.
    if (types.includes(element) || able.includes(undefined) || !isReadable(element)) return 0;
    const timeRound = await this.prepare(element, types, isWeighted, refined);
    const startMs = this.#clock.now();
    let leastMs = Number.POSITIVE_INFINITY;
    for (let iteration = 0; iteration < ITERATIONS_MAX; iteration++) {
      if (iteration >= ITERATIONS_MIN && this.#clock.now() - startMs > ITERATIONS_MS) break;
      leastMs = Math.min(leastMs, await timeRound());
    }
    const { rows, columns } = refined ?? USUAL;
    return leastMs / 1000 / (rows * columns * this.#kernels.info.threads);
  }

  /** @returns a function that runs one job on each thread, and returns its milliseconds */
  async prepare(
    element: BlockTypeName,
    types: readonly BlockTypeName[],
    isWeighted: boolean,
    refined?: Shape,
  ): Promise<() => Promise<number>> {
    const needsWeights = types.some((type) => this.#quantizer(type)?.plain !== true);
    const { columns } = refined ?? USUAL;
    const weights = isWeighted || needsWeights ? new Float32Array(columns).fill(1) : undefined;
    const source = await this.#sourceOf(element);
    const { threads } = this.#kernels.info;
    const shared = jobOf(source, element, types, weights, refined);
    const jobs = Array.from({ length: threads }, () => ({
      ...shared,
      targets: shared.targets.map((target) => ({
        ...target,
        into: new Uint8Array(target.into.length),
      })),
    }));
    const runAll = () => Promise.all(jobs.map((job) => this.#kernels.quantize(job)));
    return () => timed(this.#clock, threads, runAll);
  }

  #quantizer(type: BlockTypeName): KernelInfo['quantizers'][number] | undefined {
    return this.#kernels.info.quantizers.find((each) => each.type === blockTypes[type].id);
  }

  /** Numbers like those of weights, in the given type if a kernel can make it. */
  async #sourceOf(element: BlockTypeName): Promise<Uint8Array> {
    const known = this.#sources.get(element);
    if (known !== undefined) return known;
    const job = jobOf(
      syntheticSource(ELEMENTS),
      'BF16',
      [element],
      new Float32Array(COLUMNS).fill(1),
    );
    if (element === 'BF16') this.#sources.set(element, job.source);
    else {
      if (this.#quantizer(element) !== undefined) await this.#kernels.quantize(job);
      this.#sources.set(element, job.targets[0]?.into ?? job.source);
    }
    return this.#sourceOf(element);
  }
}

function jobOf(
  source: Uint8Array,
  element: BlockTypeName,
  types: readonly BlockTypeName[],
  importance: Float32Array | undefined,
  refined?: Shape,
): QuantizeJob {
  const { rows, columns } = refined ?? USUAL;
  const times = (rows * columns) / ELEMENTS;
  return {
    source: times === 1 ? source : joinBytes(Array.from({ length: times }, () => source)),
    element,
    rows,
    columns,
    targets: types.map((type) => {
      const into = new Uint8Array(rows * rowBytes(type, columns));
      return { type: blockTypes[type].id, isRefined: refined !== undefined, into };
    }),
    importance,
    // Their values do not change the time.
    moments: refined && new Uint8Array(squareBytes(columns)).fill(0x3c),
  };
}

const HASHED_BYTES: number = 2 * 1024 * 1024;
const HASHES = 3;

/** Bytes that one thread hashes in a second. */
export async function benchmarkHashing(kernels: Kernels, clock: BusyClock): Promise<number> {
  const bytes = new Uint8Array(HASHED_BYTES);
  let leastMs = Number.POSITIVE_INFINITY;
  for (let iteration = 0; iteration < HASHES; iteration++) {
    leastMs = Math.min(leastMs, await timed(clock, 1, () => kernels.sha256(bytes)));
  }
  return (HASHED_BYTES * 1000) / leastMs;
}
