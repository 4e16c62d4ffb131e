/**
 * Simulate: one seed, one run of a cluster, from its first message until all that it is for is there.
 *
 *   seed ──▶ scenario, model ──▶ Cluster.run ──▶ Outcome
 *
 * What must hold is checked while it happens and at the end (account.ts, lease-account.ts,
 * cluster.ts, measuring.ts). `npm run simulate -- --seed N` tells a run event by event.
 */

import type { BlockTypeName } from '../../daemon/core/gguf/block-types.ts';
import { Assembler } from '../../daemon/roles/outputs/assembler.ts';
import type { Account } from './account.ts';
import { Cluster } from './cluster.ts';
import { nothingPlanted, type Plant } from './daemons.ts';
import { SimulatedGuests, type Visits } from './guests.ts';
import { worldModel } from './measured-model.ts';
import { type BestResult, Measuring } from './measuring.ts';
import { evenModel, inventModel } from './model.ts';
import { rngOf } from './rng.ts';
import {
  bestScenario,
  calmScenario,
  inventMeasureScenario,
  inventScenario,
  type MeasureScenario,
  type QuantizeScenario,
  type Scenario,
} from './scenario.ts';
import type { Speeds } from './speeds.ts';
import { Streaming } from './streaming.ts';
import { Violation } from './violation.ts';
import { World } from './world.ts';

// Without passes, each file is a window.
const STREAMED_FILES_MAX = 8;
// Every bad chunk starts a stream again, which must still end before the deadline.
const STREAMED_CHUNKS_MAX = 40;

export interface Outcome {
  readonly seed: number;
  /** Why the seed has failed; undefined where all is well. */
  readonly violation: string | undefined;
  readonly scenario: Scenario;
  readonly tasks: number;
  readonly events: number;
  readonly virtualMs: number;
  /** How long a run with `speeds` took. */
  readonly doneMs: number;
  readonly deaths: number;
  readonly account: Account;
  /** The codes of what ended runs before the good one. */
  readonly faults: readonly string[];
  readonly trace: readonly string[];
}

export interface SimulateOptions<Generated> {
  readonly plant?: Plant;
  readonly traced?: boolean;
  /** In place of parts of the one that the seed invents. */
  readonly scenario?: Partial<Generated>;
}

/** Quantizes what the seed invents. Never rejects: what goes wrong is the outcome's violation. */
export function simulate(
  seed: number,
  options: SimulateOptions<QuantizeScenario> = {},
): Promise<Outcome> {
  const rng = rngOf(seed);
  const scenario = { ...inventScenario(rng), ...options.scenario };
  const { isLarge, stream } = scenario;
  const model = inventModel(rng, isLarge, stream && STREAMED_FILES_MAX);
  const world = new World(rng, options.traced);
  const streaming = stream && new Streaming(world, model, stream);
  return play(seed, { ...options, scenario, model, world, streaming });
}

/** Quantizes one type without any trouble, on machines and links of these speeds. */
export function simulateTimed(type: BlockTypeName, speeds: Speeds): Promise<Outcome> {
  const rng = rngOf(1);
  const scenario = { ...calmScenario(speeds.machines.length - 1), speeds };
  return play(1, { scenario, model: evenModel(rng, type), world: new World(rng) });
}

/** Quantizes with outputs on workers' disks. */
export function simulatePooled(seed: number, { traced = false } = {}): Promise<Outcome> {
  return simulate(seed, { traced, scenario: pooled(seed) });
}

/** What a seed invents, with at least one worker; of those one may die for good. */
function pooled(seed: number): Partial<QuantizeScenario> {
  const { workers, startsMs, deathAtDisk, coordinatorWorks } = inventScenario(rngOf(seed));
  return {
    isLarge: false,
    // Some other machine that stays alive has space for the source.
    tightDisk: seed % 5 === 0 && (coordinatorWorks || workers > 2),
    outputs: seed % 2 === 0 ? 'left' : 'collected',
    workers: Math.max(1, workers),
    startsMs: startsMs.length > 0 ? startsMs : [0],
    deathAtDisk: deathAtDisk && { ...deathAtDisk, machine: seed % 4 < 2 ? 1 : 0 },
  };
}

/** Measures, and perhaps quantizes with that. */
export async function simulateMeasure(
  seed: number,
  options: SimulateOptions<MeasureScenario> = {},
  reference?: BestResult,
): Promise<Outcome & Pick<Measuring, 'passed' | 'measuredMs' | 'best'>> {
  const rng = rngOf(seed);
  const scenario = { ...inventMeasureScenario(rng), ...options.scenario };
  const world = new World(rng, options.traced);
  const streaming = scenario.stream && new Streaming(world, await worldModel(), scenario.stream);
  const measuring = new Measuring(world, await worldModel(), scenario, streaming);
  const model = await measuring.expectedModel(reference);
  const outcome = await play(seed, { ...options, scenario, model, world, measuring, streaming });
  const { passed, measuredMs, best } = measuring;
  return { ...outcome, passed, measuredMs, best };
}

/** Runs `--best`, whose files, imatrix and scores must equal the results of one undisturbed machine. */
export async function simulateBest(
  seed: number,
  options: SimulateOptions<MeasureScenario> = {},
): ReturnType<typeof simulateMeasure> {
  const invented = inventMeasureScenario(rngOf(seed));
  const scenario = { ...invented, ...bestScenario(seed, invented), ...options.scenario };
  const reference = await runReference(scenario);
  const outcome = await simulateMeasure(seed, { ...options, scenario }, reference);
  const mayLackPlainScores = scenario.outputs === 'left' || scenario.stream !== undefined;
  const expected = {
    imatrix: reference.imatrix,
    scores: scenario.outputs === 'left' ? undefined : reference.scores,
    plainScores:
      mayLackPlainScores && !outcome.best?.plainScores ? undefined : reference.plainScores,
  };
  const wrong = (['imatrix', 'scores', 'plainScores'] as const).find(
    (key) => expected[key] !== undefined && expected[key] !== outcome.best?.[key],
  );
  return {
    ...outcome,
    violation: outcome.violation ?? (wrong && `one machine gets other ${wrong}`),
  };
}

export function simulateStreamedBest(
  seed: number,
  options: SimulateOptions<MeasureScenario> = {},
): ReturnType<typeof simulateMeasure> {
  const scenario = { ...streamed(seed), hub: undefined, ...options.scenario };
  return simulateBest(seed, { ...options, scenario });
}

/** A stream whose workers keep their layers. Some cannot reach the hub, which for some seeds also sends wrong bits. */
export function simulatePooledBest(
  seed: number,
  options: SimulateOptions<MeasureScenario> = {},
): ReturnType<typeof simulateMeasure> {
  const { stream, ...machines } = streamed(seed);
  const scenario: Partial<MeasureScenario> = {
    ...machines,
    stream: stream && { ...stream, workersKeep: seed % 3 === 0 ? 'all' : 'own' },
    hub: { flips: seed % 7 === 0 ? 0.02 : 0, hasNoWay: seed % 4 < 2 ? [2] : [] },
    replicas: 1,
    outputs: undefined,
    ...options.scenario,
  };
  return simulateBest(seed, { ...options, scenario });
}

/** A pooled stream, or for odd seeds a stored source, whose cluster runs two windows at once. */
export function simulatePipelinedBest(
  seed: number,
  options: SimulateOptions<MeasureScenario> = {},
): ReturnType<typeof simulateMeasure> {
  const layers = 2 + (seed % 3);
  const workersKeep = seed % 8 === 0 ? 'all' : 'own';
  const source: Partial<MeasureScenario> =
    seed % 2 === 0
      ? { stream: { layers, prefetches: true, isCaughtLate: false, workersKeep } }
      : { stream: undefined, hub: undefined, storedWindowLayers: layers, sharesSweeps: true };
  const scenario = { best: 'MIXR', ...source, ...options.scenario } as const;
  return simulatePooledBest(seed, { ...options, scenario });
}

/** Quantizes in several windows; a third of the seeds have outputs on workers' disks. */
export function simulateStream(
  seed: number,
  options: SimulateOptions<QuantizeScenario> = {},
): Promise<Outcome> {
  const own = { ...(seed % 3 === 0 && pooled(seed)), ...streamed(seed), isLarge: false };
  return simulate(seed, { ...options, scenario: { ...own, ...options.scenario } });
}

/** As `simulateMeasure`, in several windows. */
export function simulateStreamedMeasure(
  seed: number,
  options: SimulateOptions<MeasureScenario> = {},
): ReturnType<typeof simulateMeasure> {
  const invented = inventMeasureScenario(rngOf(seed));
  const chunks = 2 + (invented.chunks % STREAMED_CHUNKS_MAX);
  const badAt = new Map([...invented.badAt].filter(([chunk]) => chunk < chunks - 1));
  const own = { ...streamed(seed), chunks, badAt, hub: undefined };
  return simulateMeasure(seed, { ...options, scenario: { ...own, ...options.scenario } });
}

/** Only a coordinator that computes can stream. Every fourth seed has a damaged machine, if it is troubled. */
function streamed(seed: number): Partial<Scenario> {
  return {
    stream: { layers: 1 + (seed % 5), prefetches: seed % 2 === 0, isCaughtLate: false },
    coordinatorWorks: true,
    older: undefined,
    ...(seed % 4 === 1 && { repeats: 1, damaged: 1 }),
  };
}

const references = new Map<string, BestResult>();

async function runReference({
  best,
  chunks,
  scoreChunks,
  badAt,
}: MeasureScenario): Promise<BestResult> {
  const key = JSON.stringify([best, chunks, scoreChunks, [...badAt]]);
  const known = references.get(key);
  if (known !== undefined) return known;
  const machine = {
    ...calmScenario(0),
    chunkMs: 1,
    ubatchChunks: 0,
    slow: undefined,
    hub: undefined,
  };
  const scenario = { ...machine, best, chunks, scoreChunks, badAt, refines: true, quantizes: true };
  const outcome = await simulateMeasure(1, { scenario });
  if (outcome.best === undefined)
    throw new Violation(`the reference run failed: ${outcome.violation}`);
  references.set(key, outcome.best);
  return outcome.best;
}

export interface GuestOptions extends Visits, SimulateOptions<Scenario> {
  readonly measures?: boolean;
}

/** A home of one or two slow machines, with guests; what goes wrong besides follows from the seed. */
export async function simulateGuests(
  seed: number,
  options: GuestOptions,
): Promise<Outcome & { readonly simulatedGuests: SimulatedGuests }> {
  const rng = rngOf(seed);
  const workers = (seed % 2) + options.guests.length;
  const generated = inventMeasureScenario(rng);
  const chunks = 16 * rng.between(6, 8);
  const scenario = {
    ...generated,
    badAt: new Map([...generated.badAt].filter(([chunk]) => chunk < chunks)),
    ...({
      kind: 'troubled',
      coordinatorWorks: true,
      workers,
      startsMs: [],
      tightDisk: false,
    } as const),
    ...{
      older: undefined,
      damaged: undefined,
      frail: undefined,
      far: undefined,
      outputs: undefined,
    },
    ...{ chunks, chunkMs: 20, slow: { machine: 0, times: 10 } },
    ...{
      hub: { flips: 0, hasNoWay: [] },
      quantizes: seed % 4 > 1,
      refines: false,
    },
    ...options.scenario,
  };
  const world = new World(rng, options.traced);
  const measuring = options.measures
    ? new Measuring(world, await worldModel(), scenario)
    : undefined;
  const model = (await measuring?.expectedModel()) ?? inventModel(rng, false);
  const simulatedGuests = new SimulatedGuests(world, model, options, workers + 1);
  return {
    ...(await play(seed, { ...options, scenario, model, world, measuring, simulatedGuests })),
    simulatedGuests,
  };
}

async function play(
  seed: number,
  {
    plant = nothingPlanted,
    ...parts
  }: Omit<ConstructorParameters<typeof Cluster>[0], 'plant'> & { readonly plant?: Plant },
): Promise<Outcome> {
  const { world, scenario, model } = parts;
  const cluster = new Cluster({ ...parts, plant });
  let violation: string | undefined;
  const onUnheard = (reason: unknown): void => {
    world.fail(
      new Violation(`nobody heard this: ${reason instanceof Error ? reason.stack : reason}`),
    );
  };
  process.on('unhandledRejection', onUnheard);
  const realMethods = Object.getOwnPropertyDescriptors(Assembler.prototype);
  Object.assign(Assembler.prototype, plant.assembler);
  try {
    await cluster.run();
  } catch (error) {
    violation = error instanceof Error ? (error.stack ?? error.message) : String(error);
    world.tell(() => `FAILED ${violation}`);
  } finally {
    Object.defineProperties(Assembler.prototype, realMethods);
    process.off('unhandledRejection', onUnheard);
  }
  const { deaths, faults, doneMs, account } = cluster;
  const { events, nowMs: virtualMs, trace = [] } = world;
  const tasks = model.plan.tasks.length;
  return {
    seed,
    violation,
    scenario,
    tasks,
    events,
    virtualMs,
    doneMs,
    deaths,
    faults,
    trace,
    account,
  };
}
