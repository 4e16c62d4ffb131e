/**
 * Measuring: what a simulated cluster has for measuring, and what must come out of it.
 *
 *   WorldModel + scenario ──▶ Measuring.measure, .toolsOf each worker ──▶ a matrix, compared in check
 */

import type { MatrixEntry } from '../../daemon/core/importance/importance-matrix.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import { LAYER_SHARE } from '../../daemon/core/schedule/homes.ts';
import type { GuestPorts } from '../../daemon/roles/guests/offloading.ts';
import { openCalibration } from '../../daemon/roles/inputs/open-calibration.ts';
import type { Homes } from '../../daemon/roles/measure/homes.ts';
import { openMeasurement } from '../../daemon/roles/measure/measure.ts';
import type { MeasurePorts } from '../../daemon/roles/measure/prepare-measure.ts';
import { calibrate } from '../../daemon/roles/runs/run.ts';
import { Progress } from '../../daemon/roles/shared/progress.ts';
import { openCalibrator } from '../../daemon/roles/windows/windowed-calibrator.ts';
import { isSingle, type Windows } from '../../daemon/roles/windows/windows.ts';
import { assert } from '../../daemon/util/assert.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import type { CalibrationRequest } from '../../proto/requests/requests.ts';
import { type CoordinatorPorts, type Life, offerOf, type StageTools } from './daemons.ts';
import { KeptMeasurements } from './fakes/durable-files.ts';
import { fakeForward } from './fakes/forward.ts';
import { FakeHub } from './fakes/hub.ts';
import { fakeSource } from './fakes/source.ts';
import type { LeaseAccount } from './lease-account.ts';
import {
  CHUNK_TOKENS,
  calibrationIds,
  expectedEntries,
  expectedGram,
  layerNumber,
  spell,
  type WorldModel,
} from './measured-model.ts';
import { modelWith, modelWithout } from './measured-outputs.ts';
import type { GeneratedModel } from './model.ts';
import type { MeasureScenario } from './scenario.ts';
import { SCRATCH, search } from './searching.ts';
import { sha256 } from './sha256.ts';
import type { Streaming } from './streaming.ts';
import { Violation } from './violation.ts';
import type { World } from './world.ts';

// So long a user waits for other machines.
const SHARED_MS_MAX = 60_000;
const LOOK_MS = 200;
const MEMORY_BYTES = 1 << 26;
const SOURCE = 'source/';
const KERNEL_SPEED = { leastMs: 1, bytesPerMs: 10_000 };
const NO_HEAD = { perplexity: false, output: false };

/** As for the imatrix of the largest models. An empty file stands for a deleted one. */
const fullCache: MeasurePorts['finished'] = {
  find: async () => undefined,
  keep: async (_, { length }) => {
    if (length > 0) throw new RangeError('the cache is too small');
  },
};

/** What the stages of one attempt at the command share. */
interface Attempt {
  readonly homes: Homes;
  readonly windows: Windows;
  readonly drain: AbortSignal;
  readonly leases: LeaseAccount;
}

export class Measuring {
  readonly #world: World;
  readonly #model: WorldModel;
  readonly #scenario: MeasureScenario;
  readonly #streaming: Streaming | undefined;
  readonly #hub: FakeHub;
  readonly #kept: KeptMeasurements;
  readonly #notices: string[] = [];
  /** With the salt of whoever made it. */
  #matrix: { readonly spelled: string; readonly gram: string; readonly salt: number } | undefined;
  #scratch = new Uint8Array(0);
  /** What the search has found. */
  figures: string | undefined;
  /** Chunks times layers that were run, on all machines. */
  passed = 0;
  /** When all was measured. */
  measuredMs = 0;

  constructor(world: World, model: WorldModel, scenario: MeasureScenario, streaming?: Streaming) {
    this.#streaming = streaming;
    this.#world = world;
    this.#model = model;
    this.#scenario = scenario;
    const { hub, calmFromMs } = scenario;
    this.#kept = new KeptMeasurements(hub !== undefined);
    this.#hub = new FakeHub(world, model.files, { flips: hub?.flips ?? 0, calmFromMs });
  }

  /** What is to be quantized with the matrix that is expected; without outputs where nothing is. */
  async expectedModel(): Promise<GeneratedModel> {
    const { quantizes, chunks, badAt } = this.#scenario;
    if (!quantizes) return modelWithout(this.#model);
    return modelWith(this.#model, this.#expected(0), chunks - badAt.size);
  }

  #expected(salt: number): MatrixEntry[] {
    const { chunks, badAt } = this.#scenario;
    return expectedEntries({ ...this.#model, salt }, chunks, new Set(badAt.keys()));
  }

  /** All have space for all: what is short is time. */
  inventMachine(isCoordinator: boolean): Pick<Life, 'speed' | 'offer'> {
    const sourceBytes = [...this.#model.files.values()].reduce(
      (sum, { length }) => sum + length,
      0,
    );
    const isIdle = isCoordinator && !this.#scenario.coordinatorWorks;
    // A machine's own benchmark is off by up to a fifth.
    const offered = isIdle ? 0 : this.#world.rng.between(800, 1_200) / 1000;
    const offer = {
      threads: 1,
      ramBytes: MEMORY_BYTES,
      diskBytes: (this.#scenario.refines ? 16 : 4) * sourceBytes,
      bytesPerSecond: Math.ceil(offered * 1000 * KERNEL_SPEED.bytesPerMs),
      multiplicationsPerSecond: Math.ceil(offered * this.#matmulSpeed()),
    };
    return { speed: KERNEL_SPEED, offer };
  }

  /** The multiplications per second at which a chunk passes the average layer in `chunkMs`. */
  #matmulSpeed(): number {
    const { layers } = measuredModel(this.#model.forward, CHUNK_TOKENS, NO_HEAD);
    const perToken = layers.reduce((sum, layer) => sum + layer.multiplications, 0) / layers.length;
    return (1000 * CHUNK_TOKENS * perToken) / (LAYER_SHARE * this.#scenario.chunkMs);
  }

  /** What the machine measures with; the coordinator as well. */
  toolsOf({ process, fragments, machine, build, speed }: Life): StageTools {
    const { badAt, chunkMs, slow, isStreamed, hub, damagesLayers } = this.#scenario;
    return {
      cacheBytes: isStreamed ? 0 : MEMORY_BYTES,
      openOrigin: async () => {
        if (hub?.hasNoWay.includes(machine) !== false) throw new Error('no way to the hub');
        return this.#hub.reader(process);
      },
      openForward: () =>
        fakeForward({
          process,
          salt: damagesLayers ? (speed.salt ?? 0) : build.salt,
          chunkMs: slow?.machine === machine ? slow.times * chunkMs : chunkMs,
          fileOf: (path) => {
            if (path.startsWith(SOURCE)) return this.#mapSource(path.slice(SOURCE.length));
            if (path === SCRATCH) return this.#scratch;
            const [run = '', key = ''] = path.split('/');
            return fragments.runs.get(run)?.get(key) ?? this.#kept.fileAt(path);
          },
          isBad: (layer, chunk) => {
            const number = layerNumber(layer);
            if (number >= 0) this.passed++;
            return number >= 0 && badAt.get(chunk) === number;
          },
        }),
    };
  }

  #mapSource(file: string): Uint8Array | undefined {
    const bytes = this.#model.files.get(file);
    this.#streaming?.seeRead(file, bytes?.length ?? 0);
    return bytes;
  }

  /** The first half of a run; the other, if there is one, quantizes with what it returns. */
  async measure(
    life: Life,
    own: CoordinatorPorts & GuestPorts,
    { homes, windows, drain, leases }: Attempt,
  ) {
    const { process, build } = life;
    const { checkpoint, model, fileDigests, files } = this.#model;
    const { hub, quantizes, searches, repeats } = this.#scenario;
    const report = (event: RunEvent): void => {
      if (event.type !== 'notice') return;
      this.#notices.push(event.text);
      this.#world.tell(() => `${process.name} says: ${event.text}`);
    };
    const progress = new Progress(process.clock, report);
    const ports = { ...this.#ports(life, own), offloading: own.offloading };
    await this.#untilShared(life);
    const whole = fakeSource(process, this.#world.rng, files);
    const source = {
      ...(this.#streaming?.watch(whole) ?? whole),
      ...(hub && { remote: this.#hub.remote(process) }),
      path: (file: string) => `${SOURCE}${file}`,
    };
    const described = { model, files: checkpoint.files };
    const request = { source, checkpoint, described, fileDigests, keepSource: false };
    const wanted = {
      calibration: this.#calibration(),
      purpose: 'simulated',
      text: await openCalibration(this.#calibration(), model, ports),
      isNamed: !!own.offloading,
    };
    const allocate = (bytes: number): Uint8Array => {
      this.#scratch = new Uint8Array(bytes);
      return this.#scratch;
    };
    const context = { report, progress, drain, homes, windows };
    const isBest = this.#scenario.isBest === true && hub === undefined && isSingle(windows);
    const keepsGramAtHomes = isBest && !homes.provenance.hasLostGram;
    const opened = await openMeasurement({ ...request, ...wanted, keepsGramAtHomes }, ports, {
      ...context,
      resumes: quantizes,
    });
    const calibration = await openCalibrator(opened, windows);
    const { calibrator } = calibration;
    const parts = { world: this.#model, source, ports, context, repeats, allocate };
    const runSearch = () => leases.duringSearch(() => search(parts));
    homes.overlapsPasses = isBest && searches;
    const measuring = calibrate(calibration, []);
    const searching = homes.overlapsPasses ? runSearch() : undefined;
    await Promise.allSettled([measuring, searching]);
    const measured = await measuring;
    this.#world.tell(() => `${process.name} has measured all`);
    this.measuredMs = this.#world.nowMs;
    assert(measured.measuredAt === undefined, 'nothing was finished before');
    if (searches) {
      await measured.cache();
      this.figures = await (searching ?? runSearch());
    }
    const digests = measured.moments?.entries.flatMap((entry) => entry.digests) ?? [];
    // Each must be found, or be measured again.
    for (const digest of isBest ? digests : [])
      await measured.moments?.fetch(digest ?? '', new AbortController().signal);
    const { entries, chunkCount } = measured.matrix;
    const gram = String(digests);
    this.#matrix = { spelled: spell([...entries], chunkCount), gram, salt: build.salt };
    if (!quantizes) return { calibrator };
    return { calibrator, measured, model: await modelWith(this.#model, entries, chunkCount) };
  }

  /** @throws Violation unless the matrix is that of the chunks, and each bad one was named */
  check(): void {
    const { chunks, badAt, refines } = this.#scenario;
    const expected = spell(this.#expected(this.#matrix?.salt ?? 0), chunks - badAt.size);
    if (this.#matrix?.spelled !== expected) {
      throw new Violation('the matrix is not that of the chunks');
    }
    const salted = { ...this.#model, salt: this.#matrix.salt };
    if (refines && this.#matrix.gram !== expectedGram(salted, chunks, new Set(badAt.keys()))) {
      throw new Violation('the Gram matrices are not those of the chunks');
    }
    const isNamed = (chunk: number): boolean =>
      this.#notices.some((text) => new RegExp(`chunk [\\d, ]*\\b${chunk}\\b`).test(text));
    const unnamed = [...badAt.keys()].filter((chunk) => !isNamed(chunk));
    if (unnamed.length > 0) throw new Violation(`nobody was told of the bad chunks ${unnamed}`);
  }

  /** A user asks for it when the others are there, as a rule: alone it is fetched as a whole. */
  async #untilShared({ process, network }: Life): Promise<void> {
    const { hub, searches, damagesLayers, workers } = this.#scenario;
    const needsAll = searches || damagesLayers;
    if (hub === undefined && !needsAll) return;
    const waitMs = needsAll
      ? SHARED_MS_MAX
      : this.#world.rng.pick([0, SHARED_MS_MAX, SHARED_MS_MAX]);
    const endMs = process.clock.now() + waitMs;
    while (process.clock.now() < endMs && network.peers().length < (needsAll ? workers : 1)) {
      await process.later(LOOK_MS, 'look for others', () => undefined);
    }
  }

  #calibration(): CalibrationRequest {
    const { chunks, replicas, waveChunks, refines } = this.#scenario;
    return {
      files: [{ path: 'text', given: 'text' }],
      ...{ default: false, chat: false, parseSpecial: false, processOutput: false, ppl: false },
      ...{ ctx: CHUNK_TOKENS, fromChunk: 0, chunks, replicas },
      ...(refines && { moments: true }),
      ...(waveChunks === 0 ? {} : { waveChunks }),
    };
  }

  #ports(life: Life, { network, kernels }: CoordinatorPorts): MeasurePorts {
    const { process, build, fragments, offer } = life;
    const { chunks, workers } = this.#scenario;
    return {
      openFile: async () => ({
        bytes: 1,
        read: async (_, into) => {
          into.fill(0x61);
        },
        close: async () => undefined,
      }),
      splitPath: (path) => ({ file: path }),
      openTokenizer: () => ({ encode: async () => calibrationIds(chunks + 1).slice(1) }),
      openTemplate: () => ({ render: () => '' }),
      readTable: () => {
        throw new Error('the simulated text is not a table');
      },
      textDirectory: 'text',
      // Only the text is digested as a file.
      kernels: { ...kernels, sha256File: async () => sha256(Uint8Array.of(0x61)) },
      ...{ clock: process.clock, sha256, selfTests: build },
      offer: offerOf(offer),
      network: workers === 0 ? undefined : network,
      ...this.toolsOf(life),
      multiplicationsPerSecond: async () => offerOf(offer).multiplicationsPerSecond,
      measurements: this.#kept.openFor(process, build),
      finished: fullCache,
      store: fragments.openFor(process),
      drawNumber: () => this.#world.rng.between(0, 2 ** 31 - 1),
    };
  }
}
