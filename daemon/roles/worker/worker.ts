/**
 * Implements the methods that coordinators call on this machine, and serves the resulting blobs.
 *
 *   lease ──▶ run-lease.ts      stage ──▶ measure/stage.ts      assemble, write, seal ──▶ outputs.ts
 *
 * What the calls of a run share stays in memory until the last of them has ended.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type { HelpView } from '../../../proto/events/events.ts';
import type {
  BlobName,
  ExtentBlob,
  Lease,
  PeerId,
  PiecesVoid,
  Run,
  RunId,
  StageLease,
} from '../../../proto/peer/peer-messages.ts';
import { passOf } from '../../core/score/passes.ts';
import type { Kernels, Methods, Work } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { BlobStore } from '../measure/blob-store.ts';
import { Stage, type StagePorts } from '../measure/stage.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { partOf } from '../shared/machines.ts';
import { pullChecked } from '../shared/retry.ts';
import { FetchedWeights } from './fetched-weights.ts';
import { Outputs, type OutputsParts } from './outputs.ts';
import { PulledWeights } from './pulled-weights.ts';
import { type LeasePorts, type LeasesOfRun, runLease } from './run-lease.ts';

export type WorkerParts = Omit<
  LeasePorts & StagePorts & OutputsParts,
  'runner' | 'memory' | 'kept' | 'own'
> & { readonly kernels: Kernels };

interface SharedRun extends LeasesOfRun {
  readonly run: RunId;
  readonly caller: PeerId;
  calls: number;
  /** Whether it has had a lease. */
  isBegun?: boolean;
  isSealed?: boolean;
  steps: number;
  stage?: Promise<Stage>;
  fetched?: FetchedWeights;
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
    this.#ports = { ...parts, runner, memory, kept: new BlobStore(parts) };
    this.#outputs = new Outputs({ ...parts, own: (blob) => this.#made(blob) });
    this.methods = {
      ...this.#outputs.methods,
      run: {
        most: 64,
        name: ({ run }) => run,
        run: (work) => this.#within(work, () => new Deferred<void>(work.signal).promise),
      },
      lease: {
        most: 1024,
        name: ({ run, extents }) => `${run} ${extents.map(({ unit }) => unit)}`,
        run: (work) => this.#within(work, (shared) => runLease(work, shared, this.#ports)),
      },
      stage: {
        most: 512,
        name: ({ run, from, to, chunks, collect }) => `${run} ${from} ${to} ${chunks} ${collect}`,
        run: (work) =>
          this.#within(work, async (shared) => (await this.#stage(shared, work.request)).run(work)),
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

  #find(caller: PeerId, run: RunId): SharedRun | undefined {
    return this.#runs.find((each) => each.caller === caller && each.run === run);
  }

  async #within(
    work: { caller: PeerId; request: Run | Lease | StageLease },
    use: (shared: SharedRun) => Promise<void>,
  ): Promise<void> {
    const { caller } = work;
    const { run, kind } = work.request;
    const shared: SharedRun = this.#find(caller, run) ?? {
      run,
      caller,
      calls: 0,
      steps: 0,
      sourceBytes: 0,
      over: new AbortController(),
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

  async #close(shared: SharedRun): Promise<void> {
    const { run, isSealed, over, stage } = shared;
    this.#runs = this.#runs.filter((each) => each !== shared);
    over.abort();
    (await stage)?.close();
    if (isSealed && this.#runs.every((each) => each.run !== run)) await this.#ports.store.drop(run);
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
    const { run, origin, description: digest, descriptionBytes: bytes } = lease;
    const { caller: coordinator, over } = shared;
    const ports = this.#ports;
    if (this.#runs.filter(({ stage }) => stage).length >= MEASUREMENTS_MAX) {
      throw new Error('it is already measuring as many models as it can');
    }
    const blob = { kind: 'description', run, digest, bytes } as const;
    const described = await pullChecked(ports, [coordinator], blob, digest, over.signal);
    const pass = passOf(described);
    shared.fetched = origin && new FetchedWeights({ ...ports, run, origin, coordinator });
    return new Stage(ports, {
      run,
      ...pass,
      weights: shared.fetched ?? new PulledWeights({ ...ports, run, sources: [coordinator] }),
      onPassed: (steps) => {
        shared.steps += steps;
      },
    });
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
    const { kept, origins } = this.#ports;
    if (blob.kind === 'extent') return partOf(this.#made(blob, to), blob.bytes, ...part);
    const shared =
      blob.kind === 'state'
        ? this.#runs.find(({ run }) => run === blob.run)
        : this.#find(to, blob.run);
    if (shared === undefined) return undefined;
    if (blob.kind === 'state' || blob.kind === 'sums') return await kept.read(blob, ...part);
    if (blob.kind === 'layer-fragments')
      return partOf(shared.fetched?.fragments(blob.layer), blob.bytes, ...part);
    if (blob.kind !== 'chain') return undefined;
    const link = await origins.chain(blob.run, { ...blob, bytes: blob.pieceBytes }, blob.state);
    return partOf(link && joinBytes([link.state, ...link.fragments]), blob.bytes, ...part);
  }

  /** @param to undefined for this machine */
  #made({ run, unit }: ExtentBlob, to?: PeerId): Uint8Array | undefined {
    const leases = this.#runs.flatMap((shared) => (shared.run === run ? [...shared.made] : []));
    const mayPull = ({ caller, request }: Work<Lease>): boolean =>
      to === undefined || caller === to || request.assemblers.includes(to);
    return leases.find(([work, made]) => made.has(unit) && mayPull(work))?.[1].get(unit);
  }
}
