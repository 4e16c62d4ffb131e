/**
 * Offloads to guests the tasks that trusted members would compute last, if that saves time.
 *
 *   task ──▶ guests/cross-check.ts ──▶ confirmed blocks ──▶ the outputs, as if this machine had made them
 *
 * The schedule knows nothing of guests: it only learns that a task is done.
 */

import type { Ask, Lease, MadeUnit, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Comparison } from '../../../proto/reports/guests.ts';
import { numberBytes } from '../../core/importance/weights.ts';
import type { Attestation } from '../../core/plan/attestation.ts';
import type { OutputExtentIndex, TaskExtentIndex } from '../../core/plan/extent-list.ts';
import { taskPieces } from '../../core/plan/file-segments.ts';
import { describeTask, leaseOf } from '../../core/plan/leased-task.ts';
import type { Task } from '../../core/plan/plan.ts';
import { guestSeconds, savingTime, workOf } from '../../core/schedule/guest-work.ts';
import type { Schedule } from '../../core/schedule/schedule.ts';
import { peerSeconds, totalLoad } from '../../core/schedule/task-costs.ts';
import { Mutex } from '../../util/mutex.ts';
import { CrossCheck, type Job } from '../guests/cross-check.ts';
import { type Guests, Withdrawn } from '../guests/offloading.ts';
import { partOf } from '../shared/machines.ts';
import { isWorking, LOCAL_PEER, localOffer, offerOf } from '../shared/offers.ts';
import { pullChecked } from '../shared/retry.ts';
import type { CoordinatorParts } from './coordinator-parts.ts';
import type { Made, Results } from './results.ts';

interface OffloadedTasksParts extends CoordinatorParts, Guests {
  readonly schedule: Pick<Schedule, 'shares' | 'wanted'>;
  /** Makes extents on this machine, and writes them. */
  readonly makeHere: (task: number, extents: readonly TaskExtentIndex[]) => Promise<void>;
  readonly results: Results;
  readonly onMade: (peer: PeerId, task: number, extents: readonly TaskExtentIndex[]) => void;
  readonly onLost: (output: number, extents: readonly OutputExtentIndex[]) => void;
  readonly stop: AbortController;
}

// A lease with any other field is another kind of work, which stays with trusted members until it is added
// here.
const PLAIN_FIELDS: ReadonlySet<string> = new Set([
  ...['kind', 'run', 'task', 'tensor', 'element', 'shape', 'rowStart', 'rows', 'headRows'],
  ...['scaling', 'form', 'pieces', 'sources', 'extents', 'assemblers', 'origin', 'importance'],
  ...['tasks', 'unit', 'type', 'bytes'],
]);

export class OffloadedTasks {
  readonly #parts: OffloadedTasksParts;
  readonly #crossCheck: CrossCheck<Lease> | undefined;
  /** By output: the withdrawn results that it has forgotten. */
  readonly #forgotten: readonly Set<Comparison>[];
  /** In reverse order. A task that guests have failed at stays with the trusted members. */
  #waiting: number[] | undefined;
  /** Beside the leases of the schedule, this machine has memory for one task. */
  readonly #here = new Mutex();
  #ask: Ask | undefined;

  constructor(parts: OffloadedTasksParts) {
    const { plan, offloading, cluster, offer, stop } = parts;
    const { guestNetwork } = offloading.ports.guestAccess;
    this.#parts = parts;
    this.#forgotten = plan.outputs.map(() => new Set());
    if (guestNetwork === undefined || cluster === undefined) return;
    const work = workOf(plan.tasks);
    const largest = plan.tasks.reduce((most, task) => Math.max(most, task.memoryBytes), 1);
    const load = totalLoad(plan.tasks);
    const trustedSpeed = (): number =>
      cluster.network
        .peers()
        .filter(isWorking)
        .map((each) => offerOf(each, plan))
        .concat(localOffer(offer, plan))
        .reduce(
          (sum, each) => sum + load.work / peerSeconds({ ...each, link: undefined }, load),
          0,
        );
    this.#crossCheck = new CrossCheck<Lease>(
      {
        ...{ run: cluster.run, stop, atOnce: 2 },
        ask: async () => {
          this.#ask = await parts.ask();
          return this.#ask;
        },
        fitting: (sessions) => savingTime(sessions, work, trustedSpeed()),
        freeSpaceOf: ({ hello }) => Math.floor(hello.ramBytes / largest),
        next: () => this.#next(),
        onWithdrawn: () => this.#invalidate(),
      },
      offloading,
      guestNetwork,
    );
  }

  start(): void {
    this.#crossCheck?.start();
  }

  async stop(isSealed: boolean): Promise<void> {
    await this.#crossCheck?.stop(isSealed);
  }

  /** @param made may include the units of other tasks */
  onMemberResult(task: number, made: readonly MadeUnit[]): void {
    const units = new Set<string>(this.#parts.plan.tasks[task]?.extents.map(({ unit }) => unit));
    const own = made.filter(({ unit }) => units.has(unit));
    this.#crossCheck?.onMemberResult(task, own);
  }

  /**
   * Called before an output is sealed. @returns whether parts of it depend on a banned guest and must be
   * recomputed. @throws Withdrawn if the importance matrix does
   */
  async taints(output: number): Promise<boolean> {
    const { offloading, assemblers, onLost } = this.#parts;
    await this.#crossCheck?.settled();
    const { withdrawn } = offloading;
    if (withdrawn.some(({ sums }) => sums !== undefined)) throw new Withdrawn();
    const lost = this.#tainted(output);
    for (const each of withdrawn) this.#forgotten[output]?.add(each);
    if (lost.length === 0) return false;
    assemblers[output]?.forget(lost);
    onLost(output, lost);
    return true;
  }

  /** Attestations may be deleted before an interrupted run resumes, so the journals must record this themselves. */
  async #invalidate(): Promise<void> {
    for (const [output, assembler] of this.#parts.assemblers.entries()) {
      const lost = this.#tainted(output);
      if (lost.length > 0) await assembler.invalidate?.(lost);
    }
  }

  /** The extents that depend on newly withdrawn attestations. A sealed output cannot change: the user is notified. */
  #tainted(output: number): OutputExtentIndex[] {
    const { plan, offloading, assemblers, onNotice } = this.#parts;
    const news = offloading.withdrawn.filter(
      (each) => this.#forgotten[output]?.has(each) === false,
    );
    if (news.length === 0) return [];
    const units = new Set(news.flatMap(({ first }) => first.units.map(([unit]) => unit)));
    const lost = plan.tasks
      .flatMap(({ extents }) => extents.filter(({ unit }) => units.has(unit)))
      .flatMap(({ placements }) => placements.filter((place) => place.output === output))
      .map(({ extent }) => extent);
    const assembler = assemblers[output];
    if (lost.length === 0 || assembler?.isSealed !== true) return lost;
    for (const each of news) this.#forgotten[output]?.add(each);
    onNotice(
      `${assembler.output.file} was finished earlier and may contain blocks from a banned guest: rebuild it with --overwrite`,
    );
    return [];
  }

  #next(): Job<Lease> | undefined {
    const { plan, schedule } = this.#parts;
    if (this.#waiting === undefined) {
      // How near to the end of its machine's share each task is; those of no machine come first.
      const places = new Map<number, number>();
      for (const tasks of schedule.shares().values()) {
        for (const [at, task] of tasks.entries()) places.set(task, at / tasks.length);
      }
      this.#waiting = [...plan.tasks.keys()].sort(
        (a, b) => (places.get(a) ?? 1) - (places.get(b) ?? 1),
      );
    }
    for (let index = this.#waiting.pop(); index !== undefined; index = this.#waiting.pop()) {
      const task = plan.tasks[index];
      const job = task?.group.ranges.length ? this.#job(index, task) : undefined;
      if (job !== undefined) return job;
    }
    return undefined;
  }

  #job(index: number, task: Task): Job<Lease> | undefined {
    const { plan, cluster, schedule, clock, kernels, makeHere, onMade } = this.#parts;
    const extents = schedule.wanted(index);
    if (cluster === undefined || extents.length === 0) return undefined;
    const { run, network } = cluster;
    const terms = { run, sources: [network.self], assemblers: [], origin: this.#ask?.origin };
    const leased = describeTask(plan, { task: index, extents });
    const request = leaseOf([leased], terms);
    if (![request, leased, ...leased.extents].every(isPlain)) return undefined;
    const units = leased.extents.map(({ unit }) => unit);
    return {
      ...{ index, request, units },
      what: `rows ${leased.rowStart} to ${leased.rowStart + leased.rows - 1} of ${leased.tensor}`,
      claimOf: ({ made, signature }) => ({ made, signature }),
      seconds: (session) => guestSeconds(session, workOf([task])),
      read: async (_, blob, ...part) => {
        const { importance } = task;
        const isIt =
          blob.kind === 'importance' &&
          importance &&
          blob.digest.toHex() === importance.digest.toHex();
        return isIt ? partOf(numberBytes(importance.values), blob.bytes, ...part) : undefined;
      },
      take: async (pull, attestation) => {
        const made: Made[] = [];
        for (const { unit, digest } of attestation.made) {
          const { bytes = 0 } = leased.extents.find((extent) => extent.unit === unit) ?? {};
          const blob = {
            kind: 'extent',
            run,
            unit,
            bytes,
          } as const;
          const content = await pull((guests, from, signal) =>
            pullChecked({ network: guests, clock, kernels }, [from], blob, digest, signal),
          );
          made.push({ unit, digest, content });
        }
        await this.#write(index, made, attestation);
        onMade(attestation.peer, index, extents);
      },
      toMembers: () =>
        this.#here.run(async () => {
          if (this.#crossCheck?.isOpen(index) !== true) return;
          await makeHere(index, extents);
          onMade(LOCAL_PEER, index, extents);
        }),
    };
  }

  async #write(task: number, blocks: readonly Made[], { peer, made, signature }: Attestation) {
    const { plan, proof, results, stop, onAttested } = this.#parts;
    // Only trusted members prove the source, so this machine reads these pieces too.
    for (const { file, offset, bytes } of proof ? taskPieces(plan, task) : []) {
      await this.#here.run(async () =>
        proof?.read(file, offset, new Uint8Array(bytes), stop.signal),
      );
    }
    proof?.used(LOCAL_PEER, task);
    await results.write(LOCAL_PEER, task, blocks, stop.signal);
    onAttested?.({ peer, made, signature });
  }
}

function isPlain(fields: object): boolean {
  return Object.entries(fields).every(
    ([key, value]) => value === undefined || PLAIN_FIELDS.has(key),
  );
}
