/**
 * Starts and stops the machines of all spread runs, until each run has a result that counts.
 *
 *   a run, a machine or a result comes or goes ──▶ nextStep, until there is none ──▶ calls
 *
 * Read next: core/spread/choose-parties.ts, accept-result.ts.
 */

import { reasonOf } from '../../../proto/fault.ts';
import { RefusedError } from '../../../proto/peer/peer-faults.ts';
import type { AssignResult, PeerId } from '../../../proto/peer/peer-messages.ts';
import { cleanName } from '../../core/membership/names.ts';
import type { MachineRun } from '../../core/overview/machine-lines.ts';
import { hashResult } from '../../core/spread/assignment.ts';
import { nextStep } from '../../core/spread/choose-parties.ts';
import { Paces } from '../../core/spread/paces.ts';
import { type Verdict, verdictOf } from '../../core/spread/verdict.ts';
import { Deferred } from '../../util/deferred.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { Mutex } from '../../util/mutex.ts';
import { Waiters } from '../../util/waiters.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { every } from '../shared/interval.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { checkGuestResult } from './accept-result.ts';
import { type Builder, Busy } from './builder.ts';
import { type Machine, type OwnPause, Pool } from './pool.ts';
import type { Attempt, PartyResult, SpreadJob } from './spread-job.ts';

export type Accepted = Extract<Verdict<PartyResult>, { kind: 'accepted' }>;

interface OpenJob {
  readonly job: SpreadJob;
  readonly accepted: Deferred<Accepted>;
  /** Aborted when another machine has finished the run before the accepted result has arrived. */
  readonly overtaken: AbortController;
}

// Rests end, and guests become overdue, without an event.
const TICK_MS = 1000;
// Doubles until the machine delivers, so that one that refuses everything costs little.
const REST_MS = 5000;
const REST_MS_MAX = 300_000;
// As many as a guest accepts.
const ASKS_MAX = 4;
const WHY_CHARACTERS_MAX = 200;

export class Dispatcher {
  readonly #ports: RunPorts;
  readonly #builder: Builder;
  readonly #ownPause: OwnPause;
  /** The runs whose result has not arrived, in the queue's order. */
  #open: OpenJob[] = [];
  /** The machines, while any run uses them. */
  #pool: Pool | undefined;
  #users = 0;
  readonly #asks = new WeakMap<Machine, Map<SpreadJob, AbortController>>();
  readonly #rests = new WeakMap<Machine, { readonly untilMs: number; readonly ms: number }>();
  readonly #paces = new Paces();
  readonly #idle = new Waiters();
  readonly #planning = new Mutex();
  readonly #folders = new KeyedMutex();
  #hasOrdinaryRun = false;
  #stopTicking = (): void => undefined;

  constructor(ports: RunPorts, builder: Builder, ownPause: OwnPause) {
    this.#ownPause = ownPause;
    this.#ports = ports;
    this.#builder = builder;
  }

  /** By peer; this machine is `local`. */
  get machineRuns(): ReadonlyMap<PeerId, MachineRun> {
    const runs = this.#open.flatMap(({ job: { parts, attempts } }) =>
      [...attempts].map(([peer, { stage }]) => {
        const { run, assign } = parts;
        return [peer, { run, repository: assign.origin.repository, stage }] as const;
      }),
    );
    return new Map(runs);
  }

  /** Runs are planned one at a time, so the first ones start while the others are planned. */
  inTurn<Result>(plan: () => Promise<Result>, signal: AbortSignal): Promise<Result> {
    return this.#planning.run(() => {
      signal.throwIfAborted();
      return plan();
    });
  }

  /** A run locks the folder that it writes to, and the models of one `quantize` share theirs. */
  withFolder<Result>(folder: string, write: () => Promise<Result>): Promise<Result> {
    return this.#folders.take(folder, write);
  }

  /** Follows the connected machines while `use` runs. */
  async withMachines<Result>(
    use: (machines: ReadonlyMap<PeerId, Machine>) => Promise<Result>,
  ): Promise<Result> {
    if (this.#pool === undefined) {
      this.#pool = new Pool(this.#ports, this.#builder, this.#ownPause, () => this.#update());
      this.#stopTicking = every(this.#ports.clock, TICK_MS, () => this.#update());
    }
    this.#users++;
    try {
      return await use(this.#pool.machines);
    } finally {
      if (--this.#users === 0) {
        this.#stopTicking();
        this.#pool?.close();
        this.#pool = undefined;
      }
    }
  }

  /**
   * Within `withMachines`: calls `collect` when the run has a result that counts, on a connected machine. Meanwhile, an
   * idle trusted machine makes the run again if that is sooner.
   * @throws the reason of the signal, or the fault with which the run has failed on this machine
   */
  async withResult<Result>(
    job: SpreadJob,
    signal: AbortSignal,
    collect: (accepted: Accepted, overtaken: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const open = {
      job,
      accepted: new Deferred<Accepted>(signal),
      overtaken: new AbortController(),
    };
    this.#open = [...this.#open, open].sort((a, b) => a.job.parts.run - b.job.parts.run);
    this.#update();
    try {
      return await collect(await open.accepted.promise, open.overtaken.signal);
    } finally {
      this.#close(job);
      job.senders = undefined;
      job.bytesLeft = undefined;
      this.#update();
    }
  }

  /** For a run that cannot be spread: it has all machines, once no other run needs them. */
  async withAllMachines(work: () => Promise<void>, signal: AbortSignal): Promise<void> {
    while (this.#hasOrdinaryRun || this.#open.length > 0) {
      signal.throwIfAborted();
      await this.#idle.wait('', signal);
    }
    this.#hasOrdinaryRun = true;
    try {
      await work();
    } finally {
      this.#hasOrdinaryRun = false;
      this.#idle.wake('');
      this.#update();
    }
  }

  /** The machine takes no run for a while. */
  rest(machine: Machine): void {
    const ms = Math.min(REST_MS_MAX, 2 * (this.#rests.get(machine)?.ms ?? REST_MS / 2));
    this.#rests.set(machine, { ms, untilMs: this.#ports.clock.now() + ms });
  }

  #close(job: SpreadJob): void {
    this.#open = this.#open.filter((open) => open.job !== job);
    this.#stopWork(job);
    this.#idle.wake('');
  }

  #stopWork(job: SpreadJob): void {
    job.stopAttempts();
    for (const machine of this.#pool?.machines.values() ?? [])
      this.#asks.get(machine)?.get(job)?.abort();
  }

  #update(): void {
    if (this.#pool === undefined || this.#hasOrdinaryRun) return;
    const present = new Set(this.#available().map(({ peer }) => peer));
    for (const open of this.#open) {
      this.#dropOutdated(open.job);
      if (open.job.senders === undefined) this.#acceptIfDecided(open, present);
    }
    for (const machine of this.#available()) this.#ask(machine);
    while (this.#step());
    for (const { job } of this.#open) {
      const computing = [...job.attempts.values()].map(({ machine }) => machine);
      const finished = [...job.results.values()].filter(
        ({ peer }) => job.senders?.has(peer) ?? true,
      );
      job.reportMachines([...finished, ...computing]);
    }
  }

  #acceptIfDecided({ job, accepted }: OpenJob, present: ReadonlySet<PeerId>): void {
    // A trusted machine's result waits for its return, unless another machine is sooner.
    const verdict = verdictOf(
      [...job.results.values()].filter(({ peer, owner }) => owner || present.has(peer)),
    );
    if (verdict.kind !== 'accepted' || !verdict.right.some(({ peer }) => present.has(peer))) return;
    if (job.needsTrusted && verdict.decider.owner !== undefined) return;
    this.#stopWork(job);
    // A trusted machine that has finished later has taken the run over, since its link is faster.
    const trusted = verdict.right.findLast(({ owner }) => owner === undefined);
    job.senders = new Set((trusted ? [trusted] : verdict.right).map(({ peer }) => peer));
    accepted.resolve(verdict);
  }

  /** Nothing of a banned guest counts. */
  #dropOutdated(job: SpreadJob): void {
    const isBanned = (owner: string | undefined): boolean =>
      this.#ports.guestAccess?.ledger.isOut(owner) === true;
    for (const { peer, owner } of job.results.values())
      if (isBanned(owner)) job.results.delete(peer);
    job.stopAttempts(
      ({ owner, away }) =>
        away.aborted || isBanned(owner) || (owner !== undefined && !job.takesGuests),
    );
  }

  #available(): Machine[] {
    const { clock, guestAccess } = this.#ports;
    return [...(this.#pool?.machines.values() ?? [])]
      .filter((machine) => (this.#rests.get(machine)?.untilMs ?? -Infinity) <= clock.now())
      .filter(({ owner }) => !guestAccess?.ledger.isOut(owner));
  }

  /** @returns whether a machine was started or stopped */
  #step(): boolean {
    const { clock, guestAccess } = this.#ports;
    const busy = this.machineRuns;
    const machines = this.#available().filter(
      ({ peer, owner }) =>
        owner === undefined || busy.has(peer) || guestAccess?.ledger.hasSpace(owner),
    );
    const step = nextStep(
      this.#open.map(({ job }) => job.toOpenRun(machines, this.#paces, clock.now())),
    );
    const open = this.#open.find(({ job }) => job.parts.run === step?.run);
    const machine = step && this.#pool?.machines.get(step.machine);
    if (open === undefined || machine === undefined) return false;
    if (step?.kind === 'stop') open.job.stopAttempts((one) => one === machine);
    else void this.#attempt(open, machine);
    return true;
  }

  /** Never rejects. */
  async #attempt({ job, accepted, overtaken }: OpenJob, machine: Machine): Promise<void> {
    const { peer, owner, name } = machine;
    const { clock, guestAccess } = this.#ports;
    const isResumed = job.parts.shares.has(peer);
    const attempt: Attempt = {
      machine,
      stop: new AbortController(),
      startMs: clock.now(),
      isResumed,
    };
    const { signal } = attempt.stop;
    const guest = owner === undefined ? undefined : { peer, owner, name };
    job.attempts.set(peer, attempt);
    if (!isResumed) job.parts.shares.set(peer, 0);
    if (guest) guestAccess?.ledger.leased(guest, 1);
    try {
      const onProgress: Parameters<Machine['build']>[1] = (progress) =>
        signal.aborted || job.noteProgress(attempt, progress);
      const result = await machine.build(job.parts, onProgress, signal);
      if (signal.aborted) return;
      this.#noteResult(job, attempt, result);
      if (job.senders !== undefined) overtaken.abort();
    } catch (error) {
      if (!signal.aborted && peer === LOCAL_PEER && !(error instanceof Busy)) {
        this.#close(job);
        accepted.reject(error);
      } else if (!signal.aborted) this.#noteFailure(job, machine, error);
    } finally {
      if (guest) guestAccess?.ledger.leased(guest, -1);
      if (job.attempts.get(peer) === attempt) job.attempts.delete(peer);
      this.#update();
    }
  }

  #noteResult(
    job: SpreadJob,
    { machine, startMs, isResumed }: Attempt,
    result: AssignResult,
  ): void {
    const { peer, owner, name } = machine;
    if (owner !== undefined) checkGuestResult(job.parts, peer, result, this.#ports);
    const credit = job.agreed.get(machine)?.credit;
    const party = { peer, owner, name, credit: credit && cleanName(credit) };
    const wasOpen = job.takesGuests;
    const finishedMs = this.#ports.clock.now();
    const elapsed = (finishedMs - startMs) / 1000;
    // The time goes into the lockfile, so a guest cannot claim more than has passed.
    const seconds = owner === undefined ? result.seconds : Math.min(result.seconds, elapsed);
    // A machine that has the result from an earlier call answers at once.
    const pace = Math.max(result.seconds, elapsed) / job.estimateSeconds(machine);
    if (!isResumed) this.#paces.record(machine, pace);
    const digest = hashResult(result, this.#ports.sha256);
    job.results.set(peer, { ...party, result: { ...result, seconds }, digest, finishedMs });
    job.parts.shares.set(peer, 1);
    job.parts.onShare(1);
    if (!wasOpen || job.takesGuests) return;
    job.parts.report({ type: 'notice', text: 'guests disagree, so a trusted machine decides' });
  }

  /** A fault would come again; a machine that is busy may take the run later. */
  #noteFailure(job: SpreadJob, machine: Machine, error: unknown): void {
    const notify = (text: string): void => job.parts.report({ type: 'notice', text });
    if (machine.away.aborted) return;
    const why = cleanName(reasonOf(error), WHY_CHARACTERS_MAX);
    if (error instanceof RefusedError && error.fault !== undefined) {
      job.unable.add(machine.peer);
      notify(`${machine.name} cannot make this run: ${why}`);
      return;
    }
    if (!this.#rests.has(machine)) notify(`${machine.name} is not accepting work: ${why}`);
    this.rest(machine);
    // Its user's agreement may have been used up.
    for (const open of this.#open) open.job.agreed.delete(machine);
  }

  /** Of the runs that suit a guest: those that have begun, and enough others for all machines. Every answer of a guest costs a new schedule. */
  #upcomingFor(machine: Machine): SpreadJob[] {
    const jobs = this.#open.map(({ job }) => job).filter((job) => job.suits(machine));
    const untouched = jobs.filter(({ attempts, results }) => attempts.size + results.size === 0);
    const later = new Set(untouched.slice(ASKS_MAX + (this.#pool?.machines.size ?? 0)));
    return jobs.filter((job) => !later.has(job));
  }

  /** Asks a guest's user about the next runs that suit the machine. */
  #ask(machine: Machine): void {
    const { peer, ask: send } = machine;
    const ledger = this.#ports.guestAccess?.ledger;
    const asks = this.#asks.getOrInsert(machine, new Map());
    for (const job of send ? this.#upcomingFor(machine) : []) {
      const { ask } = job.parts;
      if (ask === undefined || asks.size >= ASKS_MAX) continue;
      if (asks.has(job) || job.agreed.has(machine)) continue;
      const stop = new AbortController();
      asks.set(job, stop);
      void send?.(ask, () => ledger?.undecided.add(peer), stop.signal)
        .then(
          (agreed) => job.agreed.set(machine, agreed),
          (error) => stop.signal.aborted || this.#noteFailure(job, machine, error),
        )
        .finally(() => {
          asks.delete(job);
          if (asks.size === 0) ledger?.undecided.delete(peer);
          this.#update();
        });
    }
  }
}
