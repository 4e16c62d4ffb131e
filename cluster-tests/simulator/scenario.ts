/**
 * Scenario: what goes wrong in one simulated run, and how large the run is.
 *
 *   rng ──▶ inventScenario ──▶ trouble shares, failures with their times ──▶ simulate.ts
 *
 * Each kind of trouble is off in many runs, so that the others show what they do alone.
 */

import type { LinkSpeed } from '../../daemon/ports/index.ts';
import type { OlderBuild } from './builds.ts';
import { calmNetwork, type NetworkTrouble } from './fakes/network.ts';
import type { Rng } from './rng.ts';
import type { Speeds } from './speeds.ts';

type Failure =
  | { readonly kind: 'kill' | 'power cut'; readonly awayMs: number }
  | { readonly kind: 'stall'; readonly forMs: number }
  | { readonly kind: 'broken links'; readonly forMs: number }
  | { readonly kind: 'disconnect' }
  /** Another program deletes all that a worker has stored. */
  | { readonly kind: 'deleted files' }
  /** It gets another address: who was told the former one calls in vain. */
  | { readonly kind: 'move' }
  /** Ctrl-C at the coordinator. */
  | { readonly kind: 'interrupt' }
  /** Another program overwrites the coordinator's source, and then restores it. */
  | { readonly kind: 'changed source'; readonly forMs: number }
  | { readonly kind: 'full disk'; readonly forMs: number };

export interface PlannedFailure {
  readonly atMs: number;
  /** 0 is the coordinator, then the workers. */
  readonly machine: number;
  readonly what: Failure;
}

/** A machine dies at a step of its disk, counted over all its lives. */
interface DeathAtDisk {
  /** The coordinator where it is not said. */
  readonly machine?: number;
  readonly step: number;
  readonly when: 'before' | 'after';
  readonly how: 'kill' | 'power cut';
}

export interface StreamScenario {
  /** The most in a window, if the run has passes. */
  readonly layers: number;
  readonly prefetches: boolean;
  /** No task is repeated until a window with blocks of the damaged machine has ended. */
  readonly isCaughtLate: boolean;
  /** The layers that workers keep between sweeps: their own, or all because the coordinator has no space. Default: none. */
  readonly workersKeep?: 'own' | 'all';
}

export interface Scenario {
  /** `calm`: nothing goes wrong. `one death`: one worker dies and stays away. */
  readonly kind: 'calm' | 'one death' | 'troubled';
  readonly workers: number;
  /** The coordinator makes blocks itself. */
  readonly coordinatorWorks: boolean;
  readonly network: NetworkTrouble;
  /** How often each hint is told: word gets round as it does, or never, or twice. */
  readonly hintCopies: number;
  /** A worker whose links break whenever data is to pass, to the end and beyond; nobody needs it. */
  readonly frail: number | undefined;
  /** This machine is in another home: so fast is its link. */
  readonly far: { readonly machine: number; readonly link: LinkSpeed } | undefined;
  /** For a run whose duration counts: the speeds of its machines and links. */
  readonly speeds?: Speeds;
  /** The share of the tasks that a second machine makes too. */
  readonly repeats: number;
  /** A worker with damaged memory: it makes other blocks, and signs for them. */
  readonly damaged: number | undefined;
  /** The share of the writes into outputs that store other bytes. */
  readonly badWrites: number;
  readonly misfortunes: readonly PlannedFailure[];
  readonly deathAtDisk: DeathAtDisk | undefined;
  /** Whether outputs grow on workers' disks, and whether they stay there; undefined: on none. */
  readonly outputs: 'left' | 'collected' | undefined;
  /** One of the machines that are to have outputs has no space for any. */
  readonly tightDisk: boolean;
  /** The coordinator's disk is full for this write, counted over all its lives. */
  readonly fullAtWrite: number | undefined;
  /** All machines begin with this program, and continue with the newest once they have been down. */
  readonly older: OlderBuild | undefined;
  /** Set for a run in several windows. */
  readonly stream?: StreamScenario;
  /** Set if a cluster runs `--best` in windows of this many layers, as one machine always does. */
  readonly storedWindowLayers?: number | undefined;
  /** Whether the passes share the sweeps through those windows, which gives the layers lasting homes. */
  readonly sharesSweeps?: boolean;
  /** The user runs the command again when it has finished. */
  readonly isRepeated?: boolean;
  /** When each worker starts. */
  readonly startsMs: readonly number[];
  /** From then on nothing goes wrong any more, and everybody is back. */
  readonly calmFromMs: number;
}

export interface QuantizeScenario extends Scenario {
  readonly isLarge: boolean;
}

export interface MeasureScenario extends Scenario {
  readonly chunks: number;
  readonly replicas: number;
  /** The number of chunks that `--best` scores. Default: 2. */
  readonly scoreChunks?: number;
  /** 0 leaves it to each machine. */
  readonly ubatchChunks: number;
  /** Chunks that are bad, with the layer in which it shows. */
  readonly badAt: ReadonlyMap<number, number>;
  /** Of one chunk in one layer. */
  readonly chunkMs: number;
  /** A machine that takes so many times as long as it has offered. */
  readonly slow: { readonly machine: number; readonly times: number } | undefined;
  /** The damaged machine miscomputes its layers too, which only wrong blocks give away. */
  readonly damagesLayers?: boolean;
  /** The user waits for all workers before running the command. */
  readonly awaitsWorkers?: boolean;
  /** The memory that each worker offers, if it is scarce. */
  readonly workerRamBytes?: number;
  /** Weights do not fit into memory. */
  readonly isStreamed: boolean;
  /** Gram matrices are measured too. */
  readonly refines: boolean;
  /** Set for a run with a search: the mix that it makes. `--best` makes `MIXR`. */
  readonly best: 'MIX' | 'MIXR' | undefined;
  /** Outputs are made with what is measured. */
  readonly quantizes: boolean;
  /** The source is a repository: each machine fetches its part, with this share of wrong ranges. */
  readonly hub: { readonly flips: number; readonly hasNoWay: readonly number[] } | undefined;
}

const WORKERS_MAX = 4;
const TROUBLE_MS_MAX = 90_000;
const LAYERS = 7;
// Of all chunks in one layer, of a machine that is not slow.
const SLOW_MS_MAX = 6_000;
// Two groups. All runs of `--best` have the same text, so that they can share a reference run.
const BEST_CHUNKS = 20;

/** A coordinator that computes, and workers, to which nothing happens. */
export function calmScenario(workers: number): Scenario {
  return {
    ...{ kind: 'calm', workers, coordinatorWorks: true, network: calmNetwork, hintCopies: 1 },
    ...{ frail: undefined, far: undefined, repeats: 0, damaged: undefined, badWrites: 0 },
    ...{ misfortunes: [], deathAtDisk: undefined, outputs: undefined, tightDisk: false },
    ...{ fullAtWrite: undefined, older: undefined, startsMs: [], calmFromMs: 0 },
  };
}

/** The same for a short calibration of a local source, with Gram matrices and outputs. */
export function calmCalibration(workers: number): Partial<MeasureScenario> {
  return {
    ...calmScenario(workers),
    awaitsWorkers: true,
    storedWindowLayers: undefined,
    sharesSweeps: false,
    chunks: BEST_CHUNKS,
    chunkMs: 5,
    replicas: 1,
    ubatchChunks: 0,
    badAt: new Map(),
    slow: undefined,
    hub: undefined,
    refines: true,
    quantizes: true,
  };
}

export function inventScenario(rng: Rng): QuantizeScenario {
  const kind = rng.pick(['calm', 'one death', ...Array<'troubled'>(6).fill('troubled')] as const);
  const workers = kind === 'one death' ? rng.between(2, WORKERS_MAX) : rng.between(0, WORKERS_MAX);
  const isTroubled = kind === 'troubled';
  const calmFromMs = kind === 'calm' ? 0 : rng.skewed(1_000, TROUBLE_MS_MAX);
  const isLarge = rng.chance(0.01);
  const coordinatorWorks = workers === 0 || (kind !== 'one death' && rng.chance(0.6));
  return {
    ...{ kind, workers, isLarge, coordinatorWorks },
    ...inventSpare(kind, coordinatorWorks, calmFromMs),
    network: isTroubled && rng.chance(0.7) ? inventNetwork(rng) : calmNetwork,
    hintCopies: 1,
    badWrites: isTroubled && rng.chance(0.25) ? rng.pick([0.01, 0.03, 0.1]) : 0,
    misfortunes: [
      ...inventMisfortunes(rng, kind, workers, calmFromMs),
      ...inventSourceChange(kind, calmFromMs),
    ],
    deathAtDisk: isTroubled && rng.chance(0.4) ? inventDeath(rng) : undefined,
    fullAtWrite: undefined,
    outputs: undefined,
    tightDisk: false,
    // Of a number that is drawn already: what a seed has found without it, it finds again.
    older: isTroubled && calmFromMs % 4 < 1 ? 'other' : undefined,
    startsMs: Array.from({ length: workers }, () =>
      isTroubled && rng.chance(0.3) ? rng.between(0, calmFromMs) : rng.between(0, 50),
    ),
    calmFromMs,
  };
}

export function inventMeasureScenario(rng: Rng): MeasureScenario {
  const scenario = inventScenario(rng);
  const chunks = rng.skewed(2, 200);
  const bad = rng.chance(0.3) ? rng.between(1, Math.min(3, chunks - 1)) : 0;
  const badAt = Array.from({ length: bad }, () => {
    return [rng.between(0, chunks - 1), rng.between(0, LAYERS - 1)] as const;
  });
  const drawn = {
    ...scenario,
    misfortunes: [...scenario.misfortunes, ...inventRestarts(rng, scenario)],
    chunks,
    replicas: rng.pick([1, 1, 1, 2, 3]),
    ubatchChunks: rng.pick([0, 0, 1, 3]),
    hintCopies: rng.pick([1, 0, 2]),
    badAt: new Map(badAt),
    chunkMs: rng.skewed(1, 300),
    isStreamed: rng.chance(0.3),
  };
  // Of numbers that are drawn already: what a seed of a measurement alone has found it finds again.
  const quantizes = (chunks + drawn.chunkMs) % 3 === 0;
  const hub = (chunks + 2 * drawn.chunkMs) % 5 < 2 ? hubOf(chunks, scenario) : undefined;
  const older = olderOf(drawn, { quantizes, hub });
  const far = chunks % 3 === 0 ? farOf(drawn.chunkMs) : undefined;
  const outputs = quantizes ? ([undefined, 'left', 'collected'] as const)[chunks % 3] : undefined;
  const badWrites = chunks % 2 === 0 ? 0.02 : 0;
  const refines = chunks % 2 === 1;
  const work = { refines, quantizes, best: undefined, isRepeated: quantizes && chunks % 5 === 0 };
  return { ...drawn, ...work, hub, slow: slowOf(drawn), far, older, outputs, badWrites };
}

/** Turns a measurement into a run of `--best`. The seed chooses its steps and its windows. */
export function bestScenario(
  seed: number,
  { badAt, chunkMs, misfortunes, calmFromMs }: MeasureScenario,
): Partial<MeasureScenario> {
  // Most failures are planned for the first seconds, and should also hit the later stages.
  const delayMs = 1000 * ((7 * seed) % 31);
  return {
    misfortunes: misfortunes.map((failure) => ({ ...failure, atMs: failure.atMs + delayMs })),
    calmFromMs: calmFromMs + delayMs,
    best: seed % 5 === 0 ? 'MIX' : 'MIXR',
    storedWindowLayers: seed % 3 === 0 ? 1 + (seed % 4) : undefined,
    sharesSweeps: seed % 12 !== 3,
    chunks: BEST_CHUNKS,
    badAt: new Map(badAt.size > 0 ? [[17, 5]] : []),
    // The probes are hundreds of chunks.
    chunkMs: 1 + (chunkMs % 10),
    refines: true,
    quantizes: true,
    older: undefined,
  };
}

/** As `older`. Where the coordinator makes blocks itself, nobody needs the first worker. */
function inventSpare(
  kind: Scenario['kind'],
  coordinatorWorks: boolean,
  calmFromMs: number,
): Pick<Scenario, 'frail' | 'far' | 'repeats' | 'damaged'> {
  const spareIf = (isSo: boolean): 1 | undefined => (coordinatorWorks && isSo ? 1 : undefined);
  const repeats = kind === 'troubled' ? ([1, 0.2][calmFromMs % 8] ?? 0) : 0;
  return {
    frail: spareIf(kind === 'troubled' && calmFromMs % 5 < 1),
    far: spareIf(calmFromMs % 7 > 4) && farOf(calmFromMs),
    repeats,
    // It is found for sure where all tasks are repeated.
    damaged: spareIf(repeats === 1),
  };
}

/** From so fast that it has whole groups to so slow that it has nothing. */
function farOf(drawn: number): Scenario['far'] {
  const speed = 10 ** (drawn % 8);
  return { machine: 1, link: { toBytesPerSecond: speed, fromBytesPerSecond: speed } };
}

/** Not where outputs follow: those are expected of one program. */
function olderOf(
  { kind, chunks, chunkMs }: Pick<MeasureScenario, 'kind' | 'chunks' | 'chunkMs'>,
  { quantizes, hub }: Pick<MeasureScenario, 'quantizes' | 'hub'>,
): OlderBuild | undefined {
  if (kind !== 'troubled' || quantizes || (chunks + chunkMs) % 2 === 0) return undefined;
  return hub === undefined && chunks % 3 === 0 ? 'same' : 'other';
}

/** Not where one machine that has to run all would take longer than a world is given. */
function slowOf({
  chunks,
  chunkMs,
}: Pick<MeasureScenario, 'chunks' | 'chunkMs'>): MeasureScenario['slow'] {
  if (chunks % 4 !== 0 || chunks * chunkMs > SLOW_MS_MAX) return undefined;
  return { machine: chunkMs % 3, times: 10 };
}

function hubOf(chunks: number, { kind }: Scenario): MeasureScenario['hub'] {
  const flips = kind === 'troubled' && chunks % 3 === 0 ? 0.005 : 0;
  return { flips, hasNoWay: chunks % 4 === 0 ? [1] : [] };
}

/** The coordinator dies in the middle and is soon back: its workers still have what it gave them. */
function inventRestarts(rng: Rng, { kind, calmFromMs }: Scenario): PlannedFailure[] {
  if (kind !== 'troubled' || rng.chance(0.6)) return [];
  return Array.from({ length: rng.between(1, 4) }, () => ({
    atMs: rng.skewed(100, calmFromMs),
    machine: 0,
    what: { kind: 'kill', awayMs: rng.skewed(10, 2_000) },
  }));
}

/** It draws no numbers, so that the other seeds keep their runs. */
function inventSourceChange(kind: Scenario['kind'], calmFromMs: number): PlannedFailure[] {
  if (kind !== 'troubled' || ![3, 4].includes(calmFromMs % 11)) return [];
  const atMs = Math.ceil(calmFromMs / (2 + (calmFromMs % 29)));
  return [{ atMs, machine: 0, what: { kind: 'changed source', forMs: atMs } }];
}

function inventDeath(rng: Rng): DeathAtDisk {
  const when = rng.pick(['before', 'after'] as const);
  const how = rng.pick(['kill', 'power cut'] as const);
  return { step: rng.skewed(0, 400), when, how };
}

function inventNetwork(rng: Rng): NetworkTrouble {
  const share = (most: number): number =>
    rng.chance(0.5) ? 0 : (most * rng.between(1, 100)) / 100;
  return {
    lostMessages: rng.chance(0.05) ? 1 : share(0.4),
    repeatedHints: share(0.5),
    lateMessages: share(0.3),
    lostBlocks: share(0.3),
    wrongBlocks: share(0.2),
    bytesPerMsMin: rng.pick([200, 10_000]),
  };
}

const failureKinds = [
  'kill',
  'power cut',
  'stall',
  'broken links',
  'disconnect',
  'full disk',
  'interrupt',
] as const;

function inventMisfortunes(
  rng: Rng,
  kind: Scenario['kind'],
  workers: number,
  calmFromMs: number,
): PlannedFailure[] {
  if (kind === 'calm') return [];
  if (kind === 'one death') {
    const what = { kind: rng.pick(['kill', 'power cut'] as const), awayMs: 3_600_000 };
    return [{ atMs: rng.skewed(10, 30_000), machine: rng.between(1, workers), what }];
  }
  const kinds = failureKinds.filter(() => rng.chance(0.5));
  if (kinds.length === 0) return [];
  return Array.from({ length: rng.skewed(0, 12) }, () => ({
    atMs: rng.skewed(1, calmFromMs),
    machine: rng.chance(0.3) ? 0 : rng.between(0, workers),
    what: generateFailure(rng, rng.pick(kinds)),
  })).map((planned) =>
    // As `older`.
    planned.what.kind === 'disconnect' && planned.atMs % 2 < 1
      ? { ...planned, what: { kind: 'move' } }
      : planned,
  );
}

function generateFailure(rng: Rng, kind: Failure['kind']): Failure {
  switch (kind) {
    case 'kill':
    case 'power cut':
      return { kind, awayMs: rng.skewed(10, 60_000) };
    case 'stall':
    case 'broken links':
    case 'changed source':
    case 'full disk':
      return { kind, forMs: rng.skewed(10, 60_000) };
    case 'disconnect':
    case 'deleted files':
    case 'move':
    case 'interrupt':
      return { kind };
  }
}
