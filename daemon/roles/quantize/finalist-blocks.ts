/**
 * Makes the blocks of a search's finalists where they are scored. No file is assembled, and no block is sent.
 *
 *   tasks of a layer ──▶ its home, which keeps them      this machine's tasks ──▶ one scratch file
 *
 * Whatever a home lacks when it is needed, this machine makes on demand, and sends.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { Lease, LeaseAnswer, PeerId } from '../../../proto/peer/peer-messages.ts';
import { hex } from '../../core/ids/unit-id.ts';
import type { Forward } from '../../core/models/forward.ts';
import { partsOf, shortId } from '../../core/plan/kept-blocks.ts';
import type { LayerPiece } from '../../core/plan/layer-source.ts';
import type { Plan, PlannedOutput, Task } from '../../core/plan/plan.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { Kernels, Network, OutputFile, Source, WeightPiece } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { Homes } from '../measure/homes.ts';
import { runFaults } from '../shared/faults.ts';
import { type Machine, Machines } from '../shared/machines.ts';
import { LOCAL_PEER, localOffer, type Offer, offerOf } from '../shared/offers.ts';
import type { RecheckOptions } from './rechecks.ts';
import { TaskLeases } from './task-leases.ts';
import { TaskRunner } from './task-runner.ts';

interface FinalistParts {
  readonly plan: Plan;
  readonly source: Source;
  readonly kernels: Kernels;
  readonly offer: Offer;
  readonly drain: AbortSignal;
  /** Has space for `scratchBytes`. */
  readonly scratch: Pick<OutputFile, 'read' | 'write'> & { readonly path: string };
}

interface Building {
  readonly forward: Forward;
  /** The layers whose blocks are made. */
  readonly window: LayerWindow;
  readonly homes: Homes;
  readonly network: Network | undefined;
  /** Names the workers' folder, if no earlier stage has. */
  readonly run: string;
  /** Which tasks of other machines this one repeats; undefined for none. */
  readonly repeats?: Pick<RecheckOptions, 'share' | 'draw'> | undefined;
  /** Called with the share of the source that is done. */
  readonly onDone: (share: number) => void;
  readonly onNotice: (text: string) => void;
}

const ALIGNMENT = 64;

const aligned = (bytes: number): number => ALIGNMENT * Math.ceil(bytes / ALIGNMENT);

/** The size of all blocks; those that finalists share count once. */
export function scratchBytes({ tasks }: Plan): number {
  const extents = tasks.flatMap((task) => [...task.extents]);
  return extents.reduce((sum, { bytes }) => sum + aligned(bytes), 0);
}

export class FinalistBlocks {
  readonly #parts: FinalistParts;
  readonly #runner: TaskRunner;
  /** Of each unit in the scratch file. */
  readonly #offsets = new Map<string, number>();
  #end = 0;
  readonly #made = new Map<number, Promise<string>>();
  readonly #tasksOf = new Map<Task['tensor'], number[]>();

  constructor(parts: FinalistParts) {
    this.#parts = parts;
    this.#runner = new TaskRunner(parts.kernels);
    for (const [index, { tensor }] of parts.plan.tasks.entries()) {
      this.#tasksOf
        .set(tensor, this.#tasksOf.get(tensor) ?? [])
        .get(tensor)
        ?.push(index);
    }
  }

  /** @throws FaultError if the source has a number that cannot be quantized, or the run is interrupted */
  async build({
    forward,
    window,
    homes,
    network,
    run,
    repeats,
    onDone,
    onNotice,
  }: Building): Promise<void> {
    const { plan, source, offer, drain } = this.#parts;
    homes.settle('search', false);
    const keepers = homes.reserve(scratchBytes(plan) / plan.sourceBytes);
    const cluster = network && { network, run: homes.open(run) };
    const fragments = homes.fragmentsOf(source);
    const leases = new TaskLeases({ ...this.#parts, cluster, fragments, keepers, assemblers: [] });
    const machines = new Machines<Lease, object>({
      ...{ cluster, blobs: leases, counts: {}, onNotice },
      expelled: homes.provenance.expelled,
      own: async ({ request }) => void (await this.#make(request.task)),
      onJoined: () => undefined,
      onLeft: () => undefined,
    });
    const queues = tasksByHome(plan, forward, window, (layer) => {
      return homes.peersOf(layer).find((peer) => keepers.has(peer)) ?? LOCAL_PEER;
    });
    const failed = new AbortController();
    const expel = (peer: PeerId): void => {
      if (homes.provenance.expelled.has(peer)) return;
      homes.provenance.expel(peer);
      machines.drop(peer);
      onNotice(
        `${machines.share(peer).name} computed wrong blocks and gets no more work in this run: check its memory`,
      );
    };
    const expelledBefore = homes.provenance.expelled.size;
    let done = 0;
    const lane = async (machine: Machine<Lease>, queue: number[]): Promise<void> => {
      const signal = AbortSignal.any([drain, failed.signal, machine.gone]);
      for (let at = queue.shift(); at !== undefined && !signal.aborted; at = queue.shift()) {
        const task = plan.tasks[at];
        const lease = await leases.leaseFor(machine.peer, at, [...(task?.extents.keys() ?? [])]);
        const use = async ({ made }: LeaseAnswer): Promise<void> => {
          if (repeats === undefined || repeats.draw() >= repeats.share) return;
          if (digestsOf(made) !== (await this.#make(lease.task))) expel(machine.peer);
        };
        await machine.call(lease, { signal, use }).catch((error: unknown) => {
          if (!signal.aborted) machines.refused(machine.peer, 'makes no finalists', error);
          queue.length = 0;
        });
        done += task?.group.sourceBytes ?? 0;
        onDone(done / plan.sourceBytes);
      }
    };
    machines.start();
    const lanes = [...machines.here.values()].flatMap((machine) => {
      const { leasesMax, memoryBytes } = machine.connected
        ? offerOf(machine.connected)
        : localOffer(offer);
      const largest = plan.tasks.reduce((most, task) => Math.max(most, task.memoryBytes), 1);
      const length = Math.max(1, Math.min(leasesMax, Math.floor(memoryBytes / largest)));
      const queue = queues.get(machine.peer) ?? [];
      return Array.from({ length }, () =>
        lane(machine, queue).catch((error) => failed.abort(error)),
      );
    });
    await Promise.all(lanes);
    machines.stop(undefined);
    if (drain.aborted)
      throw new FaultError(runFaults.interrupted, { why: 'no mix has been found yet' });
    failed.signal.throwIfAborted();
    homes.provenance.checkPasses();
    // No pass may use the blocks that it has kept.
    if (homes.provenance.expelled.size > expelledBefore) homes.close(true);
  }

  /** A finalist as if it were a file. Its id stands for its digest. */
  open(output: PlannedOutput) {
    const { file, layout } = output;
    const source: Source = {
      named: file,
      list: async () => [{ file, bytes: layout.fileBytes }],
      digest: async () => hex(output.id),
      read: async (_, offset, into) => {
        // A reader of the header reads beyond its end.
        if (offset < layout.dataStart)
          return into.fill(0).set(layout.header.subarray(offset, offset + into.length));
        let at = 0;
        for (const part of await this.#partsOf(output, { offset, bytes: into.length, rows: 0 })) {
          await this.#parts.scratch.read(part.offset, into.subarray(at, at + part.bytes));
          at += part.bytes;
        }
      },
      checkUnchanged: () => this.#parts.source.checkUnchanged(),
      close: async () => undefined,
    };
    const place = async (piece: LayerPiece): Promise<WeightPiece[]> => {
      await this.#makeTensor(partsOf(output.extents, piece)?.[0]?.extent.task ?? 0);
      return await this.#partsOf(output, piece);
    };
    const release = async (): Promise<void> => {
      await this.settled();
      this.#made.clear();
      this.#end = 0;
    };
    return { source, place, release, outputIds: new Map([[file, shortId(output)]]) };
  }

  /** Resolves when no task writes to the scratch file any more. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#made.values());
  }

  async #partsOf({ extents }: PlannedOutput, piece: Omit<LayerPiece, 'file' | 'fileDigest'>) {
    const parts = partsOf(extents, piece);
    assert(parts !== undefined, 'a piece of a finalist is whole rows of its extents');
    for (const { extent } of parts) await this.#make(extent.task);
    const { path } = this.#parts.scratch;
    return parts.map(({ extent, offset, bytes, rows }) => {
      return { path, offset: (this.#offsets.get(extent.unit) ?? 0) + offset, bytes, rows };
    });
  }

  /** A pass asks for one piece after the other, which would leave all threads but one idle. */
  async #makeTensor(task: number): Promise<void> {
    const { plan, offer } = this.#parts;
    const { tensor, memoryBytes = 1 } = plan.tasks[task] ?? {};
    if (tensor === undefined || this.#made.has(task)) return;
    const waiting = (this.#tasksOf.get(tensor) ?? []).values();
    const length = Math.max(
      1,
      Math.min(offer.leasesMax, Math.floor(offer.memoryBytes / memoryBytes)),
    );
    const lane = async (): Promise<void> => {
      for (const index of waiting) await this.#make(index);
    };
    await Promise.all(Array.from({ length }, lane));
  }

  /** @returns the digests of its extents */
  #make(index: number): Promise<string> {
    const made = this.#made.get(index) ?? this.#write(index);
    this.#made.set(index, made);
    return made;
  }

  async #write(index: number): Promise<string> {
    const { plan, source, scratch, drain } = this.#parts;
    const task = plan.tasks[index];
    assert(task !== undefined, `the plan has a task ${index}`);
    let digests = '';
    for (const { unit, bytes } of task.extents) {
      this.#offsets.set(unit, this.#end);
      this.#end += aligned(bytes);
    }
    await this.#runner.run(task, [...task.extents.keys()], source, drain, async (extents) => {
      digests = digestsOf(extents);
      for (const { extent, bytes } of extents) {
        await scratch.write(this.#offsets.get(task.extents[extent]?.unit ?? '') ?? 0, bytes);
      }
    });
    return digests;
  }
}

function digestsOf(made: readonly { readonly digest: Uint8Array }[]): string {
  return String(made.map(({ digest }) => hex(digest)).sort());
}

/** The tasks of each machine. Tied embeddings are made twice, and tensors that no pass runs not at all. */
function tasksByHome(
  { tasks }: Plan,
  { front, layers, head }: Forward,
  { from, to }: LayerWindow,
  homeOf: (layer: number) => PeerId,
): Map<PeerId, number[]> {
  const needed = new Map<PeerId, Set<string>>();
  const add = (peer: PeerId, weights: Forward['head']['weights']): void => {
    const names = weights.flatMap(({ tensor, joined }) => (joined ? [tensor, joined] : tensor));
    needed.set(peer, new Set([...(needed.get(peer) ?? []), ...names]));
  };
  if (from === 0)
    add(LOCAL_PEER, [...front.lookups.map(({ table }) => table), ...front.layer.weights]);
  for (const [at, { weights }] of [...layers, head].slice(from, to).entries())
    add(homeOf(from + at), weights);
  return new Map(
    [...needed].map(([peer, names]) => [
      peer,
      tasks.flatMap(({ tensor, group }, at) =>
        names.has(tensor.name) && group.ranges.length > 0 ? at : [],
      ),
    ]),
  );
}
