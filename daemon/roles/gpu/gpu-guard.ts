/**
 * Keeps the results of a miscomputing graphics card out of every run, also across crashes.
 *
 *   attempt ──▶ undo log ──▶ success: the log is deleted
 *                  └──────▶ mismatch: the attempts stop ──▶ undo.ts ──▶ the next attempt
 *
 * Each machine counts the mismatches of its card durably, and a log has the counts with which its cards began. So a
 * mismatch is found by comparing numbers, whenever this daemon starts or the other machine connects.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { GpuWork } from '../../../proto/events/gpu-work.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { GpuStanding } from '../../../proto/peer/peer-messages.ts';
import type { Gpu, GpuFault } from '../../ports/gpu.ts';
import type { DurableFiles, Log } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Mutex } from '../../util/mutex.ts';
import { Watchers } from '../../util/watchers.ts';
import { runFaults } from '../shared/faults.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { AttemptLog } from './attempt-log.ts';
import type { Card, PeerCards } from './cards.ts';
import type { CommandLog } from './command-log.ts';
import { CommandLogs } from './command-logs.ts';
import { gpuFaults, Unconfirmed } from './faults.ts';
import { workBetween } from './gpu-work.ts';
import { type StoringPorts, withUndoLog } from './logged-ports.ts';
import { type DiscardPorts, undo } from './undo.ts';

export interface GuardParts extends DiscardPorts {
  readonly gpu: Gpu | undefined;
  readonly peers: PeerCards;
  readonly files: DurableFiles;
  readonly log: Log;
}

export interface GuardedCommand<Ports> {
  /** The same for each start of the command; 32 hex digits. */
  readonly id: string;
  /** An assignment uses no other machine, and its results can be discarded until `forget` is called. */
  readonly kind: 'command' | 'release' | 'assignment';
  readonly mayOverwrite: boolean;
  readonly ports: Ports;
  readonly report: Report;
  readonly drain: AbortSignal;
}

export interface Attempt<Ports> extends Pick<GuardedCommand<Ports>, 'ports' | 'report' | 'drain'> {
  /** Whether it must use no other machine. The card of this one is suspended. */
  readonly isCpuOnly: boolean;
  /** Whether it needs `--overwrite` again, which a resumed run no longer has. */
  readonly mustOverwrite: boolean;
}

interface Running {
  readonly attempt: AttemptLog;
  readonly report: Report;
  readonly ended: Promise<void>;
}

/** What the attempts at one command share. */
interface Course {
  readonly log: CommandLog;
  readonly workBefore: GpuWork | undefined;
  isCpuOnly: boolean;
  /** Guests are not trusted, so together they can restart a run only once. */
  heedsGuests: boolean;
}

const DISCARDED = 'all that it may have contributed to is discarded, and the run starts again';

export class GpuGuard {
  /** Notified at once when this machine's card has miscomputed. */
  readonly mismatches = new Watchers();
  readonly #parts: GuardParts;
  readonly #logs: CommandLogs;
  readonly #running = new Set<Running>();
  readonly #sweeping = new Mutex();
  #hasBeenEnabled = false;

  private constructor(parts: GuardParts, logs: CommandLogs) {
    this.#parts = parts;
    this.#logs = logs;
    parts.gpu?.onFault((fault) => this.#onFault(fault));
    for (const changes of parts.peers.changes) changes.add(() => void this.#compare());
  }

  static async open(parts: GuardParts): Promise<GpuGuard> {
    const guard = new GpuGuard(parts, await CommandLogs.open(parts.files));
    await guard.#compare();
    return guard;
  }

  /** What other machines must know about this one's card; undefined if it has never had one. */
  get standing(): GpuStanding | undefined {
    // A card may return by itself after a fault, and nobody would announce that.
    this.#hasBeenEnabled ||= this.#parts.gpu?.isEnabled === true;
    const [isUsed, mismatches] = [this.#hasBeenEnabled, this.#logs.counts.own];
    return isUsed || mismatches > 0 ? { isUsed, mismatches } : undefined;
  }

  /**
   * Makes attempts until one ends without a mismatch.
   * @throws what that one throws; FaultError signedBefore
   */
  async carry<Ports extends StoringPorts, Result>(
    command: GuardedCommand<Ports>,
    work: (attempt: Attempt<Ports>) => Promise<Result>,
  ): Promise<Result> {
    const log = this.#logs.take(command.id);
    this.#parts.gpu?.beginRun();
    const workBefore = structuredClone(this.#parts.gpu?.work);
    const course: Course = { log, workBefore, isCpuOnly: false, heedsGuests: true };
    try {
      const { mismatch, signed } = log.state;
      if (mismatch !== undefined && signed === undefined)
        command.report({ type: 'notice', text: `${mismatch.why}: ${DISCARDED}` });
      for (;;) {
        await this.#prepare(command, log);
        const finished = await this.#attempt(command, course, work);
        if (finished === undefined) continue;
        if (command.kind !== 'assignment') await this.#logs.accept(log).catch(this.#warn);
        return finished.result;
      }
    } finally {
      this.#logs.giveBack(log);
    }
  }

  /** Resolves when no suspect result is left that a run could use. @throws FaultError interrupted */
  async settle(drain: AbortSignal): Promise<void> {
    if (this.#suspects().length > 0) await unlessAborted(this.#sweep(), drain);
  }

  /** For an assignment whose files are deleted. */
  async forget(id: string): Promise<void> {
    const log = this.#logs.take(id);
    await this.#logs.accept(log).finally(() => this.#logs.giveBack(log));
  }

  async #prepare({ mayOverwrite, drain }: GuardedCommand<unknown>, log: CommandLog): Promise<void> {
    await this.settle(drain);
    while (this.#suspects().includes(log)) await unlessAborted(this.#sweep(log), drain);
    await this.#logs.countsWritten();
    // An attempt that finds the mismatch still there ends at once, and this is called again.
    if (this.#suspects().includes(log)) return;
    const { mismatch, signed } = log.state;
    if (mismatch !== undefined) log.reset();
    if (mayOverwrite && log.state.overwrite === undefined) log.update({ overwrite: 'allowed' });
    if (mismatch === undefined) return;
    await log.save();
    if (signed !== undefined)
      throw new FaultError(gpuFaults.signedBefore, { file: signed, why: mismatch.why });
  }

  /** Undefined if the attempt is discarded. */
  async #attempt<Ports extends StoringPorts, Result>(
    command: GuardedCommand<Ports>,
    course: Course,
    work: (attempt: Attempt<Ports>) => Promise<Result>,
  ): Promise<{ readonly result: Result } | undefined> {
    const { log, isCpuOnly } = course;
    if (log.state.mismatch !== undefined) return undefined;
    const attempt = this.#openAttempt(command, course);
    const { signal } = attempt.discarded;
    const report: Report = (event) => {
      if (signal.aborted) return;
      // From now on, the files in the output folder are the run's own.
      if (event.type === 'plan' && log.state.overwrite === 'due') {
        log.update({ overwrite: 'allowed' });
        log.save().catch(this.#warn);
      }
      const gpu = event.type === 'done' && workBetween(course.workBefore, this.#parts.gpu?.work);
      command.report(gpu ? { ...event, gpu } : event);
    };
    const ended = new Deferred<void>();
    const running = { attempt, report: command.report, ended: ended.promise };
    this.#running.add(running);
    const resume = isCpuOnly ? this.#parts.gpu?.suspend() : undefined;
    try {
      if (command.kind === 'assignment') await attempt.note({ kind: 'assignment', id: log.id });
      const result = await work({
        ports: withUndoLog(command.ports, attempt),
        report,
        drain: AbortSignal.any([command.drain, signal]),
        isCpuOnly,
        mustOverwrite: log.state.overwrite === 'due',
      });
      if (!signal.aborted) return { result };
    } catch (error) {
      if (error instanceof Unconfirmed) await this.#repeatOnCpu(course, error);
      else if (!signal.aborted) throw error;
    } finally {
      resume?.();
      this.#running.delete(running);
      ended.resolve();
    }
    if (signal.reason instanceof GuestMismatch) course.heedsGuests = false;
    return undefined;
  }

  #openAttempt({ kind }: GuardedCommand<unknown>, course: Course): AttemptLog {
    const { log, isCpuOnly } = course;
    const counts = ({ machine, isGuest }: Card): boolean =>
      machine === LOCAL_PEER || (kind !== 'assignment' && (!isGuest || course.heedsGuests));
    return new AttemptLog({
      log,
      logs: this.#logs,
      sha256: this.#parts.sha256,
      cards: () => (isCpuOnly ? [] : this.#cards().filter(counts)),
      isCpuOnly,
      isSigningFinal: kind === 'release',
    });
  }

  async #repeatOnCpu(course: Course, cause: Unconfirmed): Promise<void> {
    course.isCpuOnly = true;
    this.#stop(course.log, cause, `${cause.message}: making it again on this machine's CPU alone`);
    await this.#logs.countDiscard({ isOwnCard: false }).catch(this.#warn);
  }

  #cards(): Card[] {
    const { gpu, peers } = this.#parts;
    const own = { isUsed: gpu?.isEnabled === true, mismatches: this.#logs.counts.own };
    const local = { ...own, machine: LOCAL_PEER, name: 'this machine', isGuest: false };
    return [local, ...peers.list()];
  }

  /** The call that has met the fault waits for this, so it must not wait for any run. */
  async #onFault({ kind, why, hasOtherCard }: GpuFault): Promise<void> {
    const next = hasOtherCard ? 'another card' : 'the CPU';
    this.#parts.log.write('warn', `${why}: its work goes to ${next}`);
    const running = [...this.#running].filter(({ attempt }) => !attempt.isCpuOnly);
    // The card may have been enabled since these runs have last stored anything.
    for (const { attempt } of running) attempt.log.addCard(LOCAL_PEER, this.#logs.counts.own);
    if (kind !== 'mismatch') {
      const text = `${why}: the run goes on on ${next}`;
      for (const { report } of running) report({ type: 'notice', text });
      return;
    }
    const counting = this.#logs.countDiscard({ isOwnCard: true }).catch(this.#warn);
    const marking = this.#compare(why);
    this.mismatches.notify();
    await Promise.all([counting, marking]);
  }

  /**
   * Stops and marks the commands whose cards have had a mismatch since they joined. Never rejects.
   * @param ownWhy what is known about the latest mismatch of this machine's card
   */
  async #compare(ownWhy?: string): Promise<void> {
    for (const { attempt } of this.#running) attempt.followCards();
    const cards = this.#cards();
    const marked = this.#logs.all.filter((log) => {
      const card = cards.find(
        ({ machine, mismatches }) => (log.cards.get(machine) ?? mismatches) !== mismatches,
      );
      if (card === undefined || log.state.mismatch !== undefined) return false;
      this.#mark(log, card, ownWhy);
      return true;
    });
    if (marked.length === 0) return;
    // This machine's own mismatch has been counted already.
    if (ownWhy === undefined) await this.#logs.countDiscard({ isOwnCard: false }).catch(this.#warn);
    for (const log of marked) await log.save().catch(this.#warn);
    void this.#sweep();
  }

  #mark(log: CommandLog, { machine, name, isGuest }: Card, ownWhy: string | undefined): void {
    const known = machine === LOCAL_PEER ? ownWhy : undefined;
    const why = known ?? `the graphics card of ${name} has miscomputed`;
    const restart = machine === LOCAL_PEER ? `${DISCARDED} on the CPU` : DISCARDED;
    const next = log.state.signed === undefined ? restart : 'the run stops';
    this.#stop(log, isGuest ? new GuestMismatch(why) : new Error(why), `${why}: ${next}`);
  }

  #stop(log: CommandLog, cause: Error, text: string): void {
    log.update({ mismatch: { why: cause.message, wasRunning: this.#logs.isInUse(log) } });
    for (const { attempt, report } of this.#running) {
      if (attempt.log !== log) continue;
      report({ type: 'notice', text });
      attempt.discarded.abort(cause);
    }
  }

  #suspects(): CommandLog[] {
    const isSuspect = (log: CommandLog): boolean =>
      log.entries.length > 0 || [...this.#running].some(({ attempt }) => attempt.log === log);
    return this.#logs.all.filter((log) => log.state.mismatch !== undefined && isSuspect(log));
  }

  /** @param own the command that is about to start. Only a failure to discard its results is thrown. */
  #sweep(own?: CommandLog): Promise<void> {
    return this.#sweeping.run(async () => {
      // After a crash, only the logs would say that the generation has to change.
      await this.#logs.countsWritten();
      // Two commands may share a measurement, so all must have stopped before any starts again.
      for (const { attempt, ended } of [...this.#running])
        if (attempt.discarded.signal.aborted) await ended;
      for (const log of this.#suspects()) {
        const isStopping = [...this.#running].some(({ attempt }) => attempt.log === log);
        const { mismatch } = log.state;
        if (isStopping || mismatch === undefined) continue;
        if (log === own) await undo(log, false, this.#parts);
        else await undo(log, !mismatch.wasRunning, this.#parts).catch(this.#warn);
      }
    });
  }

  readonly #warn = (error: unknown): void => {
    const text = `cannot record or discard the results of a graphics card: ${reasonOf(error)}`;
    this.#parts.log.write('warn', text);
  };
}

class GuestMismatch extends Error {}

async function unlessAborted(work: Promise<void>, drain: AbortSignal): Promise<void> {
  const over = new Deferred<void>(drain);
  work.then(over.resolve, over.reject);
  await over.promise.catch((cause: unknown) => {
    throw drain.aborted ? new FaultError(runFaults.interrupted, {}, { cause }) : cause;
  });
}
