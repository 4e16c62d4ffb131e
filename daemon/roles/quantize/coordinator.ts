/**
 * Executes one plan, by feeding events to the schedule and performing its effects.
 *
 *   Plan ──▶ Schedule.step ──▶ calls to machines ──▶ Results ──▶ OutputAssembler ──▶ events …
 *
 * It decides nothing itself: schedule.ts decides which machine computes what, and when an output is sealed.
 */

import { FaultError } from '../../../proto/fault.ts';
import { RefusedError } from '../../../proto/peer/peer-faults.ts';
import type { Lease, LeaseAnswer, PeerId } from '../../../proto/peer/peer-messages.ts';
import { attestedBytes } from '../../core/plan/attestation.ts';
import type { OutputExtentIndex, TaskExtentIndex } from '../../core/plan/extent-list.ts';
import { batchTasks } from '../../core/plan/lease-batches.ts';
import type { WantedTask } from '../../core/plan/leased-task.ts';
import type { Task } from '../../core/plan/plan.ts';
import { limitTexts } from '../../core/schedule/balance.ts';
import { Schedule, type ScheduleEvent } from '../../core/schedule/schedule.ts';
import { assert } from '../../util/assert.ts';
import { Deferred } from '../../util/deferred.ts';
import { allEnded, TaskGroup } from '../../util/task-group.ts';
import { COMMIT_BYTES } from '../outputs/assembler.ts';
import { isWhole, type OutputAssembler } from '../outputs/output-assembler.ts';
import { outputFaults, runFaults } from '../shared/faults.ts';
import { every } from '../shared/interval.ts';
import { Machines } from '../shared/machines.ts';
import {
  isRefining,
  LOCAL_PEER,
  localOffer,
  offerOf,
  plannedShares,
  soloOffer,
} from '../shared/offers.ts';
import type { BlocksShare, BlocksWork } from '../shared/provenance.ts';
import type { CoordinatorParts } from './coordinator-parts.ts';
import { OffloadedTasks } from './offloaded-tasks.ts';
import { OpenLeases } from './open-leases.ts';
import { runOwnLease } from './own-lease.ts';
import { QuantizeSnapshot } from './quantize-snapshot.ts';
import { Rechecks } from './rechecks.ts';
import { Results } from './results.ts';
import { TaskLeases } from './task-leases.ts';

export type { CoordinatorParts, OwnWork, RunCoordination } from './coordinator-parts.ts';

// After this many losses of an extent, the disk or memory is failing.
const VERIFY_ATTEMPTS_MAX = 3;
const TICK_MS = 1000;
// Peers reconnect sooner than this after a brief disconnect.
const WAITING_NOTICE_MS = 5000;

const COUNTS = { tasks: 0, units: 0, resultBytes: 0 };

export class Coordinator {
  readonly #parts: CoordinatorParts;
  readonly #schedule: Schedule;
  readonly #machines: Machines<Lease, typeof COUNTS>;
  readonly #snapshot: QuantizeSnapshot;
  readonly #leases: TaskLeases;
  readonly #results: Results;
  readonly #repeats: Rechecks | undefined;
  readonly #offloaded: OffloadedTasks | undefined;
  /** A failure stops new leases; running work is left to finish, so that no write is torn. */
  readonly #busy = new TaskGroup((error) => this.#stop.abort(error));
  readonly #stop = new AbortController();
  readonly #openLeases = new OpenLeases();
  readonly #verifyAttempts = new Map<number, number>();
  readonly #reading = new Set<OutputAssembler>();
  readonly #ended = new Deferred<void>(this.#stop.signal);
  /** Ends the verification of stored extents. */
  #stopReading = this.#stop.signal;
  #isCommitting = false;
  #isVerifying = false;
  #verifiedBytes = 0;
  #isLimitNoticed = false;
  #waitingSinceMs: number | undefined;
  #unitsMade = 0;

  constructor(parts: CoordinatorParts) {
    const { cluster, repeats, outputBytes, onNotice } = parts;
    this.#parts = parts;
    parts.runner.alignFor(parts.plan);
    this.#schedule = new Schedule(parts.plan, parts.proof !== undefined, parts.pinning);
    this.#leases = new TaskLeases(parts);
    this.#results = new Results(parts);
    this.#machines = new Machines<Lease, typeof COUNTS>({
      cluster,
      expelled: parts.provenance.expelled,
      own: (work) => runOwnLease(work, parts),
      blobs: this.#leases,
      counts: COUNTS,
      stop: this.#stop,
      onJoined: (machines) => {
        const peers = machines.map(({ peer, connected }) =>
          connected
            ? offerOf(connected, parts.plan, outputBytes?.get(peer))
            : (cluster ? localOffer : soloOffer)(parts.offer, parts.plan),
        );
        this.#feed({ kind: 'peers-joined', peers });
        this.#noticeLimit();
      },
      onLeft: (peer) => this.#feed({ kind: 'peer-left', peer }),
      onNotice,
    });
    this.#snapshot = new QuantizeSnapshot(parts, this.#schedule, this.#machines);
    this.#offloaded =
      parts.guests &&
      new OffloadedTasks({
        ...{ ...parts, ...parts.guests, schedule: this.#schedule, stop: this.#stop },
        results: this.#results,
        makeHere: (task, extents, signal = this.#stop.signal) =>
          this.#make(LOCAL_PEER, [{ task, extents }], signal, (made) =>
            this.#write(LOCAL_PEER, [task], made, signal),
          ),
        onMade: (...made) => {
          this.#answered(...made);
          this.#busy.add(this.#commitWhereDue());
        },
        onLost: (output, extents) => this.#feed({ kind: 'extents-lost', output, extents }),
      });
    if (cluster === undefined || repeats === undefined) return;
    this.#repeats = new Rechecks({
      ...parts,
      ...repeats,
      machines: this.#machines,
      hasRemoteGram: (task) => this.#leases.hasRemoteGram(task),
      make: (...recheck) => this.#makeAgain(...recheck),
      onLost: (output, extents) => this.#feed({ kind: 'extents-lost', output, extents }),
      stop: this.#stop,
    });
  }

  /**
   * Resolves when every output is sealed. `drain` ends the run early: running tasks are finished
   * and kept, and the run throws the fault `interrupted`.
   */
  async run(drain: AbortSignal): Promise<BlocksWork> {
    const { plan, assemblers, progress, proof, clock, watch } = this.#parts;
    const { cards } = this.#parts.offer;
    if (cards !== undefined && isRefining(plan)) await cards.time('weights');
    const isSealed = (): boolean => assemblers.every((assembler) => assembler.isSealed);
    const onDrain = (): void => this.#feed({ kind: 'drain' });
    drain.addEventListener('abort', onDrain, { once: true });
    this.#stopReading = AbortSignal.any([drain, this.#stop.signal]);
    const stopTicking = every(clock, TICK_MS, () => {
      this.#feed({ kind: 'tick' });
      this.#noticeWaiting();
      if (drain.aborted) for (const assembler of assemblers) assembler.drain?.();
    });
    try {
      for (const output of assemblers.keys()) this.#follow(output);
      progress.begin('quantize', this.#bytesToMake());
      proof?.chains.start((error) => this.#stop.abort(error));
      this.#join();
      this.#offloaded?.start();
      watch?.show(this.#snapshot);
      if (drain.aborted) onDrain();
      await this.#ended.promise.catch(() => undefined);
      await this.#offloaded?.stop(isSealed());
      if (!isSealed()) proof?.chains.stop(new FaultError(runFaults.interrupted));
      await this.#busy.ended();
      // The next run would not know that these blocks were still to be compared.
      if (!this.#stop.signal.aborted) await this.#repeats?.ended();
      // After a failure, too, what is written is kept.
      await this.#commitWhereDue().catch((error: unknown) => this.#stop.abort(error));
      this.#stop.signal.throwIfAborted();
    } finally {
      watch?.hide(this.#snapshot);
      stopTicking();
      this.#parts.moments?.cache.clear();
      drain.removeEventListener('abort', onDrain);
      this.#machines.stop(isSealed() || proof?.chains.isWorthless === true);
      // Scores may still need the downloads.
      if (!isSealed()) await proof?.chains.end(false);
    }
    const hasExpelled = this.#repeats?.hasExpelled === true;
    if (isSealed()) return { shares: this.#shares(), units: this.#unitsMade, hasExpelled };
    throw new FaultError(runFaults.interrupted, { why: `${plan.outputs.length} outputs wanted` });
  }

  /** The share of each machine; this one first, if it did anything. */
  #shares(): BlocksShare[] {
    const others = this.#machines.shares();
    const local = {
      ...this.#machines.share(LOCAL_PEER),
      sourceBytes: this.#parts.runner.sourceBytesRead,
    };
    return local.tasks > 0 || others.length === 0 ? [local, ...others] : others;
  }

  #follow(output: number): void {
    const { assemblers, proof } = this.#parts;
    const assembler = assemblers[output];
    assert(assembler !== undefined, 'each output is open');
    const stored = (all: readonly OutputExtentIndex[]): void => {
      const extents = proof?.vouched(assembler, output, all) ?? all;
      this.#feed({ kind: 'extents-stored', output, extents });
    };
    stored(assembler.storedExtents());
    assembler.follow?.({
      stored,
      lost: (extents) => this.#feed({ kind: 'extents-lost', output, extents }),
      moved: () => this.#follow(output),
      failed: (error) => this.#stop.abort(error),
    });
  }

  #join(): void {
    const { holds, plan, onPlaced } = this.#parts;
    for (const [peer, layers] of holds ?? []) {
      this.#feed({ kind: 'layers-held', peer, layers: [...layers] });
    }
    this.#machines.start();
    onPlaced?.(plannedShares(plan, this.#schedule, (peer) => this.#machines.share(peer).name));
  }

  #noticeLimit(): void {
    const { limit } = this.#schedule;
    if (limit === undefined || this.#isLimitNoticed) return;
    this.#isLimitNoticed = true;
    this.#parts.onNotice(`the other machines cannot help with quantizing: ${limitTexts[limit]}`);
  }

  #noticeWaiting(): void {
    const now = this.#parts.clock.now();
    // More workers would not help while the hub is down.
    if (this.#schedule.waiting === 0 || this.#parts.proof?.chains.isRelaying) {
      this.#waitingSinceMs = undefined;
      return;
    }
    const sinceMs = this.#waitingSinceMs ?? now;
    this.#waitingSinceMs = sinceMs;
    // Reported once per wait.
    if (now - sinceMs < WAITING_NOTICE_MS) return;
    this.#waitingSinceMs = Number.POSITIVE_INFINITY;
    const text = `${this.#schedule.waiting} tasks are waiting for a worker: quantd invite, quantd peers`;
    this.#parts.onNotice(text, 'waiting');
  }

  /** Source bytes of the tasks that lack an extent in some output. */
  #bytesToMake(): number {
    return this.#parts.plan.tasks.reduce(
      (sum, { group }, task) =>
        sum + (this.#schedule.wanted(task).length > 0 ? group.sourceBytes : 0),
      0,
    );
  }

  #feed(event: ScheduleEvent): void {
    if (this.#stop.signal.aborted) return;
    const effects = this.#schedule.step(event, this.#parts.clock.now());
    this.#snapshot.note(event);
    const leased = new Map<PeerId, WantedTask[]>();
    for (const effect of effects) {
      if (effect.kind === 'lease')
        leased.set(effect.peer, [...(leased.get(effect.peer) ?? []), effect]);
      else if (effect.kind === 'release') this.#openLeases.release(effect.peer, effect.task);
      else if (effect.kind === 'seal') this.#busy.add(this.#seal(effect.output));
      else this.#ended.resolve();
    }
    for (const [peer, tasks] of leased) {
      for (const batch of batchTasks(this.#parts.plan, tasks))
        this.#busy.add(this.#lease(peer, batch));
    }
  }

  async #lease(peer: PeerId, batch: readonly WantedTask[]): Promise<void> {
    const machine = this.#machines.here.get(peer);
    assert(machine !== undefined, 'the schedule knows who is here');
    const lease = this.#openLeases.open(peer, batch);
    const signal = AbortSignal.any([lease.overtaken.signal, machine.gone, this.#stop.signal]);
    const tasks = batch.map(({ task }) => task);
    let isRefused = false;
    try {
      if (peer !== LOCAL_PEER) await this.#openLeases.waitForMemory(peer);
      await this.#make(peer, batch, signal, (made) => this.#write(peer, tasks, made, signal));
    } catch (error) {
      isRefused = !signal.aborted;
      if (isRefused) this.#machines.refused(peer, 'is not accepting work at the moment', error);
    } finally {
      this.#openLeases.close(lease);
    }
    for (const { task, extents } of signal.aborted ? [] : lease.needed) {
      if (isRefused) this.#feed({ kind: 'task-declined', peer, task });
      else this.#answered(peer, task, extents);
    }
    await this.#commitWhereDue();
  }

  /** Has a machine compute extents, which it keeps until `use` has finished. */
  async #make(
    peer: PeerId,
    batch: readonly WantedTask[],
    signal: AbortSignal,
    use: (answer: LeaseAnswer) => Promise<void>,
  ): Promise<void> {
    const machine = this.#machines.here.get(peer);
    this.#machines.share(peer).leases += batch.length;
    const lease = await this.#leases.leaseFor(peer, batch);
    for (const { task, moments } of lease.tasks)
      if (moments) await this.#leases.provideGram(peer, task, signal);
    await machine?.call(lease, {
      signal,
      use: (answer) => {
        const { made, signature } = answer;
        const extents = lease.tasks.flatMap((task) => task.extents);
        const isAll = extents.every(({ unit }) => made.some((each) => each.unit === unit));
        const isSigned =
          peer === LOCAL_PEER ||
          this.#parts.cluster?.isSigned(peer, attestedBytes(made), signature);
        if (isAll && isSigned) return use(answer);
        throw new RefusedError('it did not sign its result');
      },
    });
  }

  /** A bad download also gives other blocks. It fails the run here, so that no machine is blamed for it. */
  #makeAgain(
    peer: PeerId,
    task: number,
    signal: AbortSignal,
    use: (answer: LeaseAnswer) => Promise<void>,
  ): Promise<void> {
    const extents = [...this.#task(task).extents.keys()];
    return this.#make(peer, [{ task, extents }], signal, (answer) => {
      try {
        this.#noteSource(peer, [task], answer);
      } catch (error) {
        if (!(error instanceof RefusedError)) this.#stop.abort(error);
        throw error;
      }
      return use(answer);
    });
  }

  /** @throws FaultError if another machine has used other source bytes for these tasks */
  #noteSource(peer: PeerId, tasks: readonly number[], { fragments = [] }: LeaseAnswer): void {
    const { proof } = this.#parts;
    if (peer !== LOCAL_PEER && proof?.claim(peer, tasks, fragments) === false) {
      throw new RefusedError('it did not report what it downloaded');
    }
    for (const task of tasks) proof?.used(peer, task);
  }

  async #write(
    peer: PeerId,
    tasks: readonly number[],
    answer: LeaseAnswer,
    signal: AbortSignal,
  ): Promise<void> {
    const { onAttested } = this.#parts;
    const { signature, detour } = answer;
    this.#machines.detour(peer, detour);
    this.#noteSource(peer, tasks, answer);
    const made = answer.made.map(({ unit, digest }) => ({ unit, digest }));
    for (const task of tasks) {
      this.#repeats?.noteMaker(task, { peer, made, signature });
      this.#offloaded?.onMemberResult(task, made);
    }
    try {
      await allEnded(tasks.map((task) => this.#results.write(peer, task, answer.made, signal)));
    } finally {
      // Some of its bytes may be in an output even after a failure.
      for (const task of tasks) this.#repeats?.written(task, { peer, made, signature });
      const extents = tasks.flatMap((task) => [...this.#task(task).extents]);
      const isUsed = extents.some((extent) => this.#results.isHeld(extent));
      if (isUsed) onAttested?.(peer === LOCAL_PEER ? { made } : { peer, made, signature });
    }
  }

  #answered(peer: PeerId, task: number, leased: readonly TaskExtentIndex[]): void {
    const { extents: all, group } = this.#task(task);
    // While an extent was written to one output, another may have lost it.
    const extents = leased.filter((at) => all[at] && this.#results.isHeld(all[at]));
    if (extents.length > 0) {
      // Work by guests is counted in the ledger.
      const share = this.#machines.here.has(peer) ? this.#machines.share(peer) : { ...COUNTS };
      share.tasks++;
      share.units += extents.length;
      for (const extent of extents) share.resultBytes += all[extent]?.bytes ?? 0;
      this.#unitsMade += extents.length;
      this.#parts.progress.add(group.sourceBytes);
    }
    this.#feed({ kind: 'task-answered', peer, task, extents });
  }

  /**
   * Commits when enough has been written, or when no task is running. One commit at a time:
   * a slow disk gets fewer and larger syncs, and no write waits for one.
   */
  async #commitWhereDue(): Promise<void> {
    while (!this.#isCommitting) {
      const pending = [...this.#parts.assemblers.entries()].filter(
        ([, assembler]) => assembler.bytesPending > 0,
      );
      const bytes = pending.reduce((sum, [, assembler]) => sum + assembler.bytesPending, 0);
      const isDue =
        this.#schedule.leases === 0 || this.#stop.signal.aborted || bytes >= COMMIT_BYTES;
      if (pending.length === 0 || !isDue) return;
      this.#isCommitting = true;
      try {
        await Promise.all(
          pending.map(async ([output, assembler]) => {
            await this.#repeats?.invalidate(output);
            const extents = await assembler.commit();
            this.#feed({ kind: 'extents-stored', output, extents });
            this.#readAhead(assembler);
          }),
        );
      } finally {
        this.#isCommitting = false;
      }
    }
  }

  /** The disk has time to verify while blocks are made, so that little is left at the end. */
  #readAhead(assembler: OutputAssembler): void {
    const signal = this.#stopReading;
    if (assembler.readAhead === undefined || this.#reading.has(assembler)) return;
    if (signal.aborted) return;
    this.#reading.add(assembler);
    const reading = assembler.readAhead(signal).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
    this.#busy.add(reading.finally(() => this.#reading.delete(assembler)));
  }

  #task(index: number): Task {
    const task = this.#parts.plan.tasks[index];
    if (task === undefined) throw new Error(`the plan has no task ${index}`);
    return task;
  }

  /** One progress bar counts the verification of all outputs. It waits for the last block: parts of a split output end early. */
  #countVerified(bytes: number): void {
    const { plan, assemblers, progress } = this.#parts;
    this.#verifiedBytes += bytes;
    if (this.#isVerifying) progress.add(bytes);
    if (this.#isVerifying || !assemblers.every(isWhole)) return;
    this.#isVerifying = true;
    const total = plan.outputs.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
    progress.begin('verify', total);
    if (this.#verifiedBytes > 0) progress.addEarlier(this.#verifiedBytes);
  }

  async #taints(output: number): Promise<boolean | undefined> {
    return (await this.#repeats?.taints(output)) || (await this.#offloaded?.taints(output));
  }

  async #seal(output: number): Promise<void> {
    const { assemblers, proof, checkSource, onSealed } = this.#parts;
    const assembler = assemblers[output];
    if (assembler === undefined) throw new Error(`the plan has no output ${output}`);
    if (await this.#taints(output)) return;
    await checkSource();
    await proof?.chains.closed();
    // Meanwhile its machine may have lost extents: the schedule asks again when they are made.
    if (!isWhole(assembler)) return;
    this.#countVerified(0);
    const lost = await assembler.verify((bytes) => this.#countVerified(bytes), this.#stop.signal);
    if (lost.length > 0) {
      const attempts = (this.#verifyAttempts.get(output) ?? 0) + 1;
      this.#verifyAttempts.set(output, attempts);
      if (attempts >= VERIFY_ATTEMPTS_MAX) {
        throw new FaultError(outputFaults.keepsFailing, { file: assembler.output.file });
      }
      this.#feed({ kind: 'extents-lost', output, extents: lost });
      return;
    }
    // Meanwhile a machine may have been found damaged. An output elsewhere is sealed by now.
    if (!assembler.isSealed && (await this.#taints(output))) return;
    onSealed(output, await assembler.seal());
    this.#feed({ kind: 'sealed', output });
  }
}
