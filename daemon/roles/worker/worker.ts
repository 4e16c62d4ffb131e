/**
 * Implements the methods that coordinators call on this machine, and serves the resulting blobs.
 *
 *   lease ──▶ run-lease.ts      stage ──▶ stage/stage.ts      list-sums ──▶ home-sums.ts      assemble, write, seal ──▶ outputs.ts
 *
 * What the calls of a run share stays in memory until the last of them has ended.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type {
  BlobName,
  Download,
  ExtentBlob,
  Lease,
  ListSums,
  PeerId,
  PiecesVoid,
  Run,
  RunId,
  StageLease,
} from '../../../proto/peer/peer-messages.ts';
import type { HelpView } from '../../../proto/reports/status.ts';
import { visitsOf } from '../../core/models/forward/visits.ts';
import { OF_SOURCE, type Pass, passOf, sourcePassOf } from '../../core/score/passes.ts';
import type { Kernels, Methods, Work } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { readSlice } from '../proof/fragment-slices.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { quantizingOnCpu } from '../shared/cpu-only.ts';
import { partOf } from '../shared/machines.ts';
import { pullChecked } from '../shared/retry.ts';
import { BlobStore } from '../stage/blob-store.ts';
import { Stage, type StagePorts, type Variant } from '../stage/stage.ts';
import { downloadPieces } from './download-pieces.ts';
import { FetchedWeights } from './fetched-weights.ts';
import { Home } from './home.ts';
import { HomeSums, sumsFolder } from './home-sums.ts';
import { Outputs, type OutputsParts } from './outputs.ts';
import { PulledWeights } from './pulled-weights.ts';
import { type LeasePorts, type LeasesOfRun, runLease } from './run-lease.ts';

export type WorkerParts = Omit<
  LeasePorts & StagePorts & OutputsParts,
  'runner' | 'memory' | 'kept' | 'own' | 'processor'
> & { readonly kernels: Kernels };

interface SharedRun extends LeasesOfRun {
  readonly run: RunId;
  readonly caller: PeerId;
  calls: number;
  /** Whether it has had a lease. */
  isBegun?: boolean;
  isSealed?: boolean;
  /** Whether this machine's graphics card has miscomputed meanwhile. */
  isSuspect?: boolean;
  steps: number;
  stage?: Promise<Stage>;
  fetched?: FetchedWeights;
  sums?: Promise<HomeSums>;
  reference?: Pass;
  readonly unpin: readonly (() => void)[];
}

// Each has a model's description in memory, and threads of its own.
const MEASUREMENTS_MAX = 8;

export class Worker {
  readonly methods: Methods;
  readonly #ports: WorkerParts & LeasePorts & StagePorts;
  readonly #outputs: Outputs;
  #runs: SharedRun[] = [];

  constructor(parts: WorkerParts) {
    const [runner, memory] = [new TaskRunner(parts.kernels), new Semaphore(parts.memoryBytes)];
    const [kept, processor] = [new BlobStore(parts), new Semaphore(1)];
    this.#ports = { ...parts, runner, memory, kept, processor };
    const cpuPorts = { ...this.#ports, runner: new TaskRunner(quantizingOnCpu(parts.kernels)) };
    this.#outputs = new Outputs({ ...parts, own: (blob) => this.#made(blob) });
    this.methods = {
      ...this.#outputs.methods,
      run: {
        most: 64,
        name: ({ run }) => run,
        run: (work) => this.#within(work, (shared) => this.#holdOpen(shared, work)),
      },
      download: {
        most: 64,
        run: (work) => this.#within(work, ({ home }) => downloadPieces(work, home, this.#ports)),
      },
      lease: {
        most: 1024,
        name: ({ run, tasks }) =>
          `${run} ${tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit))}`,
        run: (work) =>
          this.#within(work, (shared) =>
            runLease(work, shared, work.request.isCpuOnly ? cpuPorts : this.#ports),
          ),
      },
      stage: {
        most: 512,
        name: ({ run, from, to, chunks, collect, keepsSums = false }) =>
          `${run} ${from} ${to} ${chunks} ${collect} ${keepsSums}`,
        run: (work) => this.#within(work, (shared) => this.#runStage(shared, work)),
      },
      'list-sums': {
        most: 1024,
        run: (work) =>
          this.#within({ ...work, request: work.request.of }, (shared) => this.#list(shared, work)),
      },
    };
  }

  /** Resolves with the function that stops it. */
  async start(): Promise<() => Promise<void>> {
    const { network } = this.#ports;
    const stopServing = network.serve({
      read: ({ peer }, ...wanted) => this.#read(peer, ...wanted),
    });
    const stopListening = network.listen({
      message: ({ role }, message) => {
        if (role !== 'coordinator') return;
        if (message.kind === 'meet') network.meet(message.peer, message.addresses);
        if (message.kind === 'pieces-void') this.#void(message).catch(() => undefined);
      },
    });
    const stopOutputs = await this.#outputs.start();
    return () => {
      stopServing();
      stopListening();
      return stopOutputs();
    };
  }

  /** What it has done for the current runs of each connected coordinator. */
  get helps(): HelpView[] {
    return this.#ports.network.peers().flatMap(({ peer, hello: { name: machine } }) => {
      const runs = this.#runs.filter(({ caller, isBegun }) => caller === peer && isBegun);
      const open = [...this.#outputs.open.values()].filter(({ work }) => work.caller === peer);
      if (runs.length + open.length === 0) return [];
      const sum = (key: 'steps' | 'sourceBytes') => runs.reduce((all, each) => all + each[key], 0);
      return {
        machine,
        steps: sum('steps'),
        sourceBytes: sum('sourceBytes'),
        outputs: open.length,
      };
    });
  }

  /** Deletes what the current runs have stored when their calls end. Their coordinators start them again under other ids. */
  distrustRuns(): void {
    for (const shared of this.#runs) shared.isSuspect = true;
  }

  #find(caller: PeerId, run: RunId): SharedRun | undefined {
    return this.#runs.find((each) => each.caller === caller && each.run === run);
  }

  async #within(
    work: { caller: PeerId; request: Run | Lease | StageLease | Download },
    use: (shared: SharedRun) => Promise<void>,
  ): Promise<void> {
    const { caller } = work;
    const { run, kind } = work.request;
    const { store, sha256 } = this.#ports;
    const shared: SharedRun = this.#find(caller, run) ?? {
      run,
      caller,
      calls: 0,
      steps: 0,
      sourceBytes: 0,
      over: new AbortController(),
      home: new Home(run, this.#ports),
      unpin: [store.pin(run), store.pin(sumsFolder(sha256, run))],
      weights: new Map(),
      made: new Map(),
    };
    if (shared.calls++ === 0) this.#runs.push(shared);
    shared.isBegun ||= kind !== 'run';
    try {
      await use(shared);
    } finally {
      if (work.request.kind === 'run') shared.isSealed = work.request.isSealed;
      if (--shared.calls === 0) await this.#close(shared);
    }
  }

  #holdOpen(shared: SharedRun, work: Work<Run>): Promise<void> {
    // Only one of the calls that share this work names the kept layers.
    work.onCall = () => {
      const { kept } = work.request;
      const home = kept && this.#find(work.caller, kept.run)?.home;
      if (kept && home) shared.keptWeights = { home, layers: kept.layers };
    };
    work.onCall();
    return new Deferred<void>(work.signal).promise;
  }

  async #close(shared: SharedRun): Promise<void> {
    const { run, isSealed, isSuspect, over, stage, unpin } = shared;
    const { store, sha256 } = this.#ports;
    this.#runs = this.#runs.filter((each) => each !== shared);
    over.abort();
    for (const each of unpin) each();
    (await stage)?.close();
    if (!(isSealed || isSuspect) || this.#runs.some((each) => each.run === run)) return;
    await Promise.all([store.drop(run), store.drop(sumsFolder(sha256, run))]);
  }

  async #runStage(shared: SharedRun, work: Work<StageLease>): Promise<void> {
    const stage = await this.#stage(shared, work.request);
    const sums = work.request.keepsSums ? await this.#sums(shared, stage) : undefined;
    await stage.run(work, { keepSums: sums?.keep.bind(sums) });
  }

  async #list(shared: SharedRun, work: Work<ListSums>): Promise<void> {
    const { of, layer, keepsGram } = work.request;
    const stage = await this.#stage(shared, of);
    const sums = await this.#sums(shared, stage);
    const listed = { kind: 'list-sums', parts: sums.list(layer) } as const;
    // Only the coordinator has all visits of a looped layer.
    if (layer === undefined || visitsOf(stage.model.layers, layer).length > 1)
      return await work.answer(listed);
    // If this fails, leases pull the coordinator's Gram matrices.
    const finishing = sums
      .finish(layer, of.home ?? of.run, shared.over.signal)
      .catch(() => undefined);
    await work.answer({ ...listed, finished: keepsGram ? await finishing : undefined });
    await finishing;
  }

  #sums(shared: SharedRun, { model }: Stage): Promise<HomeSums> {
    const folder = sumsFolder(this.#ports.sha256, shared.run);
    shared.sums ??= HomeSums.open(folder, model.statistics, this.#ports);
    return shared.sums;
  }

  /** Opens the model once for all leases; after a failure the next lease tries again. */
  #stage(shared: SharedRun, lease: StageLease): Promise<Stage> {
    shared.stage ??= this.#openStage(shared, lease).catch((error: unknown) => {
      shared.stage = undefined;
      throw error;
    });
    return shared.stage;
  }

  async #openStage(shared: SharedRun, lease: StageLease): Promise<Stage> {
    if (this.#runs.filter(({ stage }) => stage).length >= MEASUREMENTS_MAX) {
      throw new Error('it is already measuring as many models as it can');
    }
    const open = (next: StageLease): Promise<Variant> => this.#openVariant(shared, next);
    const onPassed = (steps: number): void => {
      shared.steps += steps;
    };
    return new Stage(this.#ports, { run: shared.run, first: await open(lease), open, onPassed });
  }

  async #openVariant(shared: SharedRun, lease: StageLease): Promise<Variant> {
    const { run, origin, variant, outputs, description: digest, descriptionBytes: bytes } = lease;
    const { caller: coordinator, over } = shared;
    const ports = this.#ports;
    const blob = { kind: 'description', run, digest, bytes } as const;
    const described = await pullChecked(ports, [coordinator], blob, digest, over.signal);
    const pass = passOf(described, (against) => {
      // All files of a pass are compared with the same source.
      shared.reference ??= sourcePassOf(against);
      return shared.reference;
    });
    if (origin !== undefined) {
      const folder = lease.home ?? run;
      shared.fetched = new FetchedWeights({ ...ports, run, folder, origin, coordinator });
      return { ...pass, index: variant ?? 0, weights: shared.fetched };
    }
    const files = [...pass.fileDigests.keys()];
    const own = files.filter((file) => !file.startsWith(OF_SOURCE));
    const isComparison = own.length < files.length;
    const scored = new Map(isComparison ? own.map((file, at) => [file, outputs?.ids[at]]) : []);
    const { home, keptWeights } = this.#find(coordinator, lease.home ?? run) ?? shared;
    const from = { run, sources: [coordinator] };
    const weights = new PulledWeights({ ...ports, ...from, home, keptWeights, variant, scored });
    return { ...pass, index: variant ?? 0, weights };
  }

  /** Deletes the stored pieces; whoever needs them downloads them again. */
  async #void({ run, fileDigest, pieces }: PiecesVoid): Promise<void> {
    for (const piece of pieces) await this.#ports.origins.forget(run, { fileDigest, ...piece });
  }

  /** Activations are for any member that knows the run, extents also for the machines that their lease names. */
  async #read(
    to: PeerId,
    blob: BlobName,
    ...part: [number, number]
  ): Promise<Uint8Array | undefined> {
    const { kept, origins, sha256 } = this.#ports;
    if (blob.kind === 'extent') return partOf(this.#made(blob, to), blob.bytes, ...part);
    const shared =
      blob.kind === 'state'
        ? this.#runs.find(({ run }) => run === blob.run)
        : this.#find(to, blob.run);
    if (shared === undefined) return undefined;
    if (blob.kind === 'state') return await kept.read(blob, ...part);
    if (blob.kind === 'sums') {
      const folder = sumsFolder(sha256, blob.run);
      return (
        (await kept.read(blob, ...part)) ?? (await this.#readFile(folder, blob.digest, ...part))
      );
    }
    if (blob.kind === 'importance') return await this.#readFile(blob.run, blob.digest, ...part);
    if (blob.kind === 'stored')
      return await this.#readFile(blob.run, blob.key, blob.offset + part[0], part[1]);
    if (blob.kind === 'slice')
      return partOf(await readSlice(this.#ports, blob), blob.bytes, ...part);
    if (blob.kind === 'layer-fragments')
      return partOf(shared.fetched?.fragments(blob.layer), blob.bytes, ...part);
    if (blob.kind !== 'chain') return undefined;
    const link = await origins.chain(blob.run, { ...blob, bytes: blob.pieceBytes }, blob.state);
    return partOf(link && joinBytes([link.state, ...link.fragments]), blob.bytes, ...part);
  }

  async #readFile(
    folder: RunId,
    digest: Uint8Array,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined> {
    const into = new Uint8Array(bytes);
    const isHere = await this.#ports.store.readPart(folder, digest.toHex(), offset, into);
    return isHere ? into : undefined;
  }

  /** @param to undefined for this machine */
  #made({ run, unit }: ExtentBlob, to?: PeerId): Uint8Array | undefined {
    const leases = this.#runs.flatMap((shared) => (shared.run === run ? [...shared.made] : []));
    const mayPull = ({ caller, request }: Work<Lease>): boolean =>
      to === undefined || caller === to || request.assemblers.includes(to);
    return leases.find(([work, made]) => made.has(unit) && mayPull(work))?.[1].get(unit);
  }
}
