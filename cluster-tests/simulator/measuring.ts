/**
 * Measuring: what a simulated cluster has for measuring, and what must come out of it.
 *
 *   WorldModel + scenario ──▶ Measuring.run, .toolsOf each worker ──▶ a matrix, compared in check
 */

import { gramBytes } from '../../daemon/core/importance/gram.ts';
import type { Importance } from '../../daemon/core/importance/importance.ts';
import type { MatrixEntry } from '../../daemon/core/importance/importance-matrix.ts';
import { mergeMatrices } from '../../daemon/core/importance/merge-files.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import type { Plan } from '../../daemon/core/plan/plan.ts';
import { LAYER_SHARE } from '../../daemon/core/schedule/homes.ts';
import type { RemoteFiles } from '../../daemon/ports/index.ts';
import type { DescribedSource } from '../../daemon/roles/inputs/describe-source.ts';
import { readMatrix } from '../../daemon/roles/inputs/read-imatrix.ts';
import { openRun } from '../../daemon/roles/runs/open-run.ts';
import { runCommand } from '../../daemon/roles/runs/run.ts';
import { selectCommand } from '../../daemon/roles/runs/select-outputs.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import type {
  CalibrationRequest,
  MakeImatrixRequest,
  QuantizeRequest,
} from '../../proto/requests/requests.ts';
import {
  baseRequest,
  type CommandContext,
  destination,
  type Job,
  openWithLayouts,
  runJob,
} from './command.ts';
import type { Life, StageTools } from './daemons.ts';
import { CoordinatorFiles, findOutput, OUT, SOURCE, TEXTS } from './fakes/coordinator-files.ts';
import { fakeForward } from './fakes/forward.ts';
import { FakeHub } from './fakes/hub.ts';
import { SourceWriter } from './fakes/source.ts';
import type { StageOrder } from './lease-account.ts';
import {
  CHUNK_TOKENS,
  calibrationIds,
  expectedEntries,
  expectedGram,
  layerNumber,
  spell,
  type WorldModel,
} from './measured-model.ts';
import { modelWith, modelWithout, outputsOf } from './measured-outputs.ts';
import type { GeneratedModel } from './model.ts';
import type { MeasureScenario } from './scenario.ts';
import type { Streaming } from './streaming.ts';
import { Violation } from './violation.ts';
import type { Process, World } from './world.ts';

// So long a user waits for other machines.
const SHARED_MS_MAX = 60_000;
const LOOK_MS = 200;
const MEMORY_BYTES = 1 << 28;
// Enough for the calibration of any scenario, and for two chunks of a score.
const TEXT_CHUNKS = 256;
const IMATRIX = 'world-imatrix.gguf';
const KERNEL_SPEED = { leastMs: 1, bytesPerMs: 10_000 };
const NO_HEAD = { perplexity: false, output: false };

/** The results of a run of `--best`. */
export interface BestResult {
  readonly plan: Plan;
  readonly outputs: ReadonlyMap<string, Uint8Array>;
  readonly imatrix: string;
  /** Outputs that stay on workers have no score, and a stream scores no plain type. */
  readonly scores: string;
  readonly plainScores: string | undefined;
}

export class Measuring {
  readonly #world: World;
  readonly #model: WorldModel;
  readonly #scenario: MeasureScenario;
  readonly #streaming: Streaming | undefined;
  readonly #hub: FakeHub;
  readonly files: CoordinatorFiles = new CoordinatorFiles();
  readonly sourceWriter: SourceWriter;
  readonly #notices: string[] = [];
  /** With the salt of whoever made it. */
  #matrix: { readonly spelled: string; readonly gram: string; readonly salt: number } | undefined;
  #imatrixPath = '';
  best: BestResult | undefined;
  /** Chunks times layers that were run, on all machines. */
  passed = 0;
  /** When all was measured. */
  measuredMs = 0;

  constructor(world: World, model: WorldModel, scenario: MeasureScenario, streaming?: Streaming) {
    this.#streaming = streaming;
    this.#world = world;
    this.sourceWriter = new SourceWriter(world);
    this.#model = model;
    this.#scenario = scenario;
    const { hub, calmFromMs } = scenario;
    this.#hub = new FakeHub(world, model.files, { flips: hub?.flips ?? 0, calmFromMs });
  }

  get stageOrder(): StageOrder {
    return this.#scenario.best || this.#streaming ? 'interleaved' : 'sequential';
  }

  /** What is to be quantized with the matrix that is expected; without outputs where nothing is. */
  async expectedModel(reference?: BestResult): Promise<GeneratedModel> {
    const { quantizes, chunks, badAt, best } = this.#scenario;
    if (reference)
      return { ...modelWithout(this.#model), plan: reference.plan, expected: reference.outputs };
    if (!quantizes || best) return modelWithout(this.#model);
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
      ramBytes: (isCoordinator ? undefined : this.#scenario.workerRamBytes) ?? MEMORY_BYTES,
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
  toolsOf({ process, disk, fragments, machine, build, speed }: Life): StageTools {
    const { badAt, chunkMs, slow, isStreamed, hub, damagesLayers, best } = this.#scenario;
    return {
      cacheBytes: isStreamed ? 0 : MEMORY_BYTES,
      openOrigin: async () => {
        if (hub?.hasNoWay.includes(machine) !== false) throw new Error('no way to the hub');
        return this.#hub.reader(process);
      },
      openForward: (options) =>
        fakeForward({
          process,
          mayUseGpu: options?.mayUseGpu,
          salt: damagesLayers ? (speed.salt ?? 0) : build.salt,
          chunkMs: slow?.machine === machine ? slow.times * chunkMs : chunkMs,
          fileOf: (path) => {
            const [folder = '', name = ''] = path.split('/');
            if (folder === SOURCE) return this.#model.files.get(name);
            if (folder === OUT) return findOutput(disk, path);
            return fragments.runs.get(folder)?.get(name) ?? this.files.measurements.fileAt(path);
          },
          isOverwritten: (path) => this.sourceWriter.isChanged && path.startsWith(`${SOURCE}/`),
          isBad: (layer, chunk) => {
            const number = layerNumber(layer);
            if (number >= 0) this.passed++;
            // Only the calibration can leave out a chunk.
            if (best && gramBytes(layer.statistics) === 0) return false;
            return number >= 0 && badAt.get(chunk) === number;
          },
        }),
    };
  }

  openRemote(process: Process): RemoteFiles | undefined {
    return this.#scenario.hub && this.#hub.remote(process);
  }

  async run(life: Life, plain: CommandContext): Promise<void> {
    const { best, quantizes, refines, stream } = this.#scenario;
    const context = this.#extend(life, plain);
    await this.#untilShared(life);
    const needsStages = quantizes || refines || stream;
    const result = needsStages ? await runJob(this.#job(), context) : undefined;
    if (!needsStages) await this.#makeImatrix(context);
    const path = this.#imatrixPath;
    const file = await readMatrix(context.ports.openFile, { path, file: IMATRIX });
    const { entries, chunkCount } = mergeMatrices([file]);
    const spelled = spell([...entries], chunkCount);
    const gram = String(result?.imatrix.moments?.entries.flatMap(({ digests }) => digests));
    this.#matrix = { spelled, gram, salt: life.build.salt };
    if (!best || result === undefined) return;
    const { blocks, scores } = result;
    const read = (name: string) => findOutput(life.disk, name) ?? new Uint8Array(0);
    this.best = {
      plan: blocks.plan,
      outputs: new Map(blocks.outputs.map((output) => [output.file, read(output.file)])),
      imatrix: `${spelled}\n${gram}`,
      scores: JSON.stringify([...scores.outputs]),
      plainScores: scores.plainTypes && JSON.stringify(scores.plainTypes),
    };
  }

  #makeImatrix({ ports, report, drain }: CommandContext): Promise<void> {
    const request: MakeImatrixRequest = {
      kind: 'imatrix',
      source: SOURCE,
      out: `${OUT}/${IMATRIX}`,
      format: 'gguf',
      calibration: this.#calibration(),
      inFiles: [],
      overwrite: true,
      shareCalibration: true,
      showStatistics: false,
    };
    return runCommand(request, ports, report, drain);
  }

  #job(): Job {
    const { best, quantizes } = this.#scenario;
    const { model, checkpoint } = this.#model;
    const described: DescribedSource = {
      model,
      whole: model,
      checkpoint,
      measured: () => checkpoint,
      name: 'world',
      files: checkpoint.files,
      notices: [],
    };
    const plain = { ...baseRequest(this.#scenario), calibration: this.#calibration() };
    if (best === undefined) {
      const layOut = (importance?: Importance) =>
        quantizes ? outputsOf(model, importance?.chunks ?? 0) : [];
      return { request: plain, open: (session) => openWithLayouts(session, described, layOut) };
    }
    const request: QuantizeRequest = {
      ...plain,
      // `_MIX` is not scored, and has no Gram matrices.
      ...(best === 'MIX' ? { types: ['Q5_0_MIX'] } : { types: ['Q5_0'], best: true }),
      scoreChunks: this.#scenario.scoreChunks ?? 2,
    };
    return {
      request,
      open: async (session) =>
        openRun(session, await selectCommand(session, request, described, destination)),
    };
  }

  /** Adds the ports of a calibration, and listens to its events. */
  #extend(life: Life, context: CommandContext): CommandContext {
    const textChunks = (TEXT_CHUNKS * (this.#scenario.scoreChunks ?? 2)) / 2;
    const ports = {
      ...context.ports,
      ...this.toolsOf(life),
      openTokenizer: () => ({ encode: async () => calibrationIds(textChunks).slice(1) }),
      finished: this.files.openCache(this.#scenario.best === undefined),
    };
    const report = (event: RunEvent): void => {
      context.report(event);
      if (event.type === 'notice') this.#notices.push(event.text);
      if (event.type !== 'imatrix') return;
      this.#world.tell(() => `${life.process.name} has measured all`);
      this.measuredMs = this.#world.nowMs;
      this.#imatrixPath = event.path;
    };
    return { ...context, ports, report };
  }

  /** @throws Violation unless the matrix is that of the chunks, and each bad one was named */
  check(): void {
    const { chunks, badAt, refines, best } = this.#scenario;
    // simulate.ts compares such a run with its reference.
    if (best) return;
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
    const { hub, best, damagesLayers, awaitsWorkers, workers } = this.#scenario;
    const needsAll = best || damagesLayers || awaitsWorkers;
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
    const { chunks, replicas, ubatchChunks, refines } = this.#scenario;
    return {
      files: [{ path: `${TEXTS}/text`, given: 'text' }],
      ...{ default: false, chat: false, parseSpecial: false, processOutput: false, ppl: false },
      ...{ ctx: CHUNK_TOKENS, fromChunk: 0, chunks, replicas },
      ...(refines && { moments: true }),
      ...(ubatchChunks === 0 ? {} : { waveChunks: ubatchChunks }),
    };
  }
}
