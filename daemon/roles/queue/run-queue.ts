/**
 * Manages the runs of a data directory, each with a number, a record and an event history.
 *
 *   request ──▶ submit ──▶ waits for its turn ──▶ carryOut ──▶ done, failed, stopped or paused
 *
 * Each record is durable before it is reported. Read next: proto/formats/run-record.ts.
 */

import type { EventOf, RunEvent } from '../../../proto/events/events.ts';
import { exitCodes, FaultError, type FaultMessage, reasonOf } from '../../../proto/fault.ts';
import {
  DRY_RUNS_FROM,
  hasEnded,
  isAhead,
  isTrial,
  RECORD_VERSION,
  type RunRecord,
  takesTurns,
} from '../../../proto/formats/run-record.ts';
import { type RunRequest, runRequest } from '../../../proto/requests/requests.ts';
import type { LocalRuns, QueuePorts, ReleaseOptions, Submitted } from '../../ports/queue.ts';
import { runFaults } from '../shared/faults.ts';
import { queueFaults } from './queue-faults.ts';
import {
  changeBy,
  continued,
  describeRun,
  type EndState,
  endedRecord,
  isSame,
  secondsRun,
  stopping,
  wantedOf,
} from './record-changes.ts';
import { RunHistory } from './run-history.ts';

/** After this many crashes, the run itself probably kills the daemon. */
const CRASHES_MAX = 3;
/** After a crash, `quantd runs` shows progress that is at most this old. */
const PROGRESS_WRITTEN_MS = 30_000;
/** After this long, the run was probably not the cause of the crash. */
const STEADY_MS = 600_000;

interface Held {
  record: RunRecord;
  readonly isRecorded: boolean;
  readonly history: RunHistory;
  readonly drain: AbortController;
  /** Whether it has had its turn. A spread run then still waits, until a machine takes it. */
  hasTurn: boolean;
  /** Why the run is being ended. */
  ending: 'paused' | 'stopped' | undefined;
  /** The runs that it waits for, as last reported. */
  behind: string;
  writtenMs: number;
  /** One write after the other, so that the newest record stays. */
  written: Promise<void>;
}

export class RunQueue implements LocalRuns {
  /** How many runs have had their turn. */
  begunCount = 0;
  readonly #ports: QueuePorts;
  readonly #held = new Map<number, Held>();
  /** Records of runs that can continue, but are not active. */
  readonly #resting = new Map<number, RunRecord>();
  readonly #ends = new Set<Promise<void>>();
  #last: number;
  #lastDryRun = DRY_RUNS_FROM;
  #isClosed = false;
  #isReplaced = false;

  constructor(ports: QueuePorts) {
    this.#ports = ports;
    this.#last = ports.records.last;
    for (const record of ports.records.unfinished) this.#resting.set(record.run, record);
  }

  /** Resumes the runs that a crash, a signal or a restart has interrupted. */
  async resume(): Promise<void> {
    for (const record of [...this.#resting.values()].filter(({ state }) => state !== 'stopped')) {
      const crashes = record.state === 'runs' ? record.crashes + 1 : record.crashes;
      this.#resting.delete(record.run);
      const held = hold({ ...continued(record), crashes }, true);
      const request = runRequest.safeParse(record.request);
      if (!request.success) {
        await this.#end(held, 'failed', new FaultError(queueFaults.otherVersion).toMessage());
      } else if (crashes >= CRASHES_MAX) {
        await this.#end(held, 'failed', new FaultError(queueFaults.keepsCrashing).toMessage());
      } else {
        this.#held.set(record.run, held);
        this.#ports.log.write('info', `resuming ${describeRun(record)}`, { run: record.run });
      }
    }
    this.#beginNext();
  }

  async submit(request: RunRequest, options: ReleaseOptions): Promise<Submitted> {
    this.#ports.check(request);
    const isRecorded = options.isSolo !== true && !isTrial(request);
    const running = isRecorded ? this.#runningOf(request) : undefined;
    if (running?.ending !== undefined) {
      // The run is being stopped, and continues after that.
      await running.history.follow(() => undefined, new AbortController().signal);
      return await this.submit(request, options);
    }
    if (running !== undefined) {
      if (options.notify !== undefined) this.#change(running, { notify: options.notify });
      return submitted(running, running.record.asked);
    }
    const earlier = isRecorded ? this.#takeResting(request) : undefined;
    const held = hold(this.#recordOf(request, options, earlier), isRecorded);
    const { run } = held.record;
    this.#held.set(run, held);
    if (isRecorded) await this.#write(held);
    else if (!isTrial(request)) await this.#ports.records.spend(run).catch(() => undefined);
    // Too late for this daemon: the run is handed over like the others.
    if (this.#isClosed && held.ending === undefined) await this.#drain(held, 'paused');
    this.#beginNext();
    // `quantd runs` reads the record, which must not say that a started run is waiting.
    await held.written;
    return submitted(held, earlier?.asked);
  }

  /** Queues a run again that has failed, or was stopped or paused. It keeps its number. */
  async retry(record: RunRecord): Promise<void> {
    const { run, request, state } = record;
    if (this.#held.has(run) || this.#runningOf(request) !== undefined) return;
    this.#ports.check(request);
    if (state === 'failed') this.#resting.set(run, record);
    await this.submit(request, record);
  }

  #runningOf(request: RunRequest): Held | undefined {
    const held = [...this.#held.values()];
    return held.find(({ isRecorded, record }) => isRecorded && isSame(record.request, request));
  }

  /** An earlier run of the same request, to be continued. */
  #takeResting(request: RunRequest): RunRecord | undefined {
    const earlier = [...this.#resting.values()].findLast((one) => isSame(one.request, request));
    if (earlier !== undefined) this.#resting.delete(earlier.run);
    return earlier;
  }

  #recordOf(
    request: RunRequest,
    { isBeside = false, isSpread, notify, typed }: ReleaseOptions,
    earlier: RunRecord | undefined,
  ): RunRecord {
    const begun = earlier && continued(earlier);
    return {
      v: RECORD_VERSION,
      run: begun?.run ?? (isTrial(request) ? ++this.#lastDryRun : ++this.#last),
      secondsBefore: 0,
      asked: this.#ports.date().toISOString(),
      folder: request.kind === 'publish' ? request.folder : undefined,
      ...begun,
      state: 'waits',
      request,
      isBeside,
      isSpread,
      crashes: 0,
      notify: notify ?? begun?.notify,
      typed: typed ?? begun?.typed,
    };
  }

  find(run: number): Submitted {
    const paused = this.#resting.get(run);
    if (paused?.state !== 'paused' || this.#isClosed) return submitted(this.#heldOf(run));
    this.#resting.delete(run);
    const held = hold(continued(paused), true);
    this.#held.set(run, held);
    this.#beginNext();
    return submitted(held);
  }

  async stop(run: number): Promise<void> {
    const resting = this.#resting.get(run);
    if (resting === undefined) return await this.#drain(this.#heldOf(run), 'stopped');
    if (resting.state === 'stopped') return;
    const fault = this.#faultOfEnding('stopped');
    const stopped = endedRecord(resting, 'stopped', fault, this.#ports.date());
    this.#resting.set(run, stopped);
    await this.#ports.records.write(stopped);
    this.#ports.notify(stopped);
  }

  async pause(run: number): Promise<void> {
    await this.#drain(this.#heldOf(run), 'paused');
  }

  /** The records of running and waiting runs, sorted by number; including whether each is being stopped. */
  get records(): readonly RunRecord[] {
    return [...this.#held.values()].map(({ record, ending }) =>
      ending === undefined ? record : { ...record, progress: stopping(record) },
    );
  }

  /** The requests of runs that run, wait or will continue later. */
  get awaited(): readonly RunRecord[] {
    const paused = [...this.#resting.values()].filter(({ state }) => state !== 'stopped');
    return [...this.records, ...paused];
  }

  /** Whether a run is running, and not only waiting. */
  get isRunning(): boolean {
    return [...this.#held.values()].some(({ record }) => record.state === 'runs');
  }

  /** Whether there is a run that outlives its command. */
  get hasWork(): boolean {
    return this.#held.size > 0;
  }

  /**
   * Pauses every run, and waits for them.
   * @param isReplaced whether another daemon continues them at once
   */
  async close(isReplaced: boolean): Promise<void> {
    this.#isClosed = true;
    this.#isReplaced = isReplaced;
    await Promise.all([...this.#held.values()].map((held) => this.#drain(held, 'paused')));
    await Promise.allSettled(this.#ends);
  }

  #heldOf(run: number): Held {
    const held = this.#held.get(run);
    if (held === undefined) throw new FaultError(queueFaults.noSuchRun, { why: `run ${run}` });
    return held;
  }

  async #drain(held: Held, ending: 'paused' | 'stopped'): Promise<void> {
    const isWaiting = !held.hasTurn;
    // A run that its user has stopped does not become paused when the daemon ends.
    held.ending ??= ending;
    if (!isWaiting && !held.drain.signal.aborted) {
      held.history.appendHistory({ type: 'progress', ...stopping(held.record), bytesPerSecond: 0 });
    }
    held.drain.abort();
    if (isWaiting) await this.#end(held, held.ending, this.#faultOfEnding(held.ending));
  }

  #beginNext(): void {
    if (this.#isClosed) return;
    const queued = [...this.#held.values()].filter(({ record }) => takesTurns(record));
    for (const held of this.#held.values()) {
      if (held.hasTurn) continue;
      // Spread runs have their turn together.
      const isInTheWay = (other: Held, at: number): boolean =>
        (other.hasTurn || at < queued.indexOf(held)) &&
        !(other.record.isSpread && held.record.isSpread);
      if (queued.includes(held) && queued.some(isInTheWay)) {
        this.#reportPlace(held);
        continue;
      }
      const ended = this.#carryOut(held).finally(() => this.#ends.delete(ended));
      this.#ends.add(ended);
    }
  }

  #reportPlace(held: Held): void {
    const ahead = this.records.filter((other) => isAhead(other, held.record));
    const behind = ahead.map(({ run }) => run);
    if (behind.join() === held.behind) return;
    held.behind = behind.join();
    held.history.appendHistory({ type: 'waits', behind });
  }

  /** Never rejects: the record has the result. */
  async #carryOut(held: Held): Promise<void> {
    const { run } = held.record;
    held.hasTurn = true;
    this.begunCount++;
    if (held.record.isSpread !== true) await this.#noteBegin(held);
    // Reported after the record says so too.
    let done: RunEvent | undefined;
    const report = (event: RunEvent): void => {
      if (event.type === 'progress' && held.ending !== undefined) return;
      if (event.type === 'done') done = event;
      else held.history.appendHistory(event);
      if (event.type === 'progress') this.#noteProgress(held, event);
      if (event.type === 'assigned') void this.#noteBegin(held, event.machines);
      if (event.type === 'waits') this.#noteWait(held, event.why);
      if (event.type === 'continues') this.#noteWaitOver(held);
      const change = changeBy(event);
      if (change === undefined) return;
      this.#change(held, change);
      void this.#write(held);
    };
    try {
      const wanted = wantedOf(held.record);
      await this.#ports.carryOut(run, wanted, report, held.drain.signal, held.record);
      await this.#end(held, 'done', undefined, done);
    } catch (error) {
      const fault = this.#ports.messageOf(error);
      const isWanted = fault.exit === exitCodes.interrupted && held.ending !== undefined;
      if (!isWanted) await this.#end(held, 'failed', fault);
      else await this.#end(held, held.ending ?? 'stopped', this.#faultOfEnding(held.ending));
    }
  }

  #noteBegin(held: Held, machines?: readonly string[]): Promise<void> {
    const began = this.#ports.date().toISOString();
    const isBeginning = held.record.state === 'waits' && held.record.waitsFor === undefined;
    this.#change(held, {
      machines,
      ...(isBeginning && { state: 'runs', began }),
    });
    return this.#write(held);
  }

  /** The time of a pause does not count as time that the run has taken. */
  #noteWait(held: Held, waitsFor: string | undefined): void {
    const secondsBefore = secondsRun(held.record, this.#ports.date());
    this.#change(held, { state: 'waits', waitsFor, secondsBefore });
    void this.#write(held);
  }

  #noteWaitOver(held: Held): void {
    const { isSpread, machines } = held.record;
    this.#change(held, { waitsFor: undefined });
    void (isSpread && !machines?.length ? this.#write(held) : this.#noteBegin(held, machines));
  }

  #faultOfEnding(ending: Held['ending']): FaultMessage {
    const kind = ending === 'paused' ? queueFaults.paused : runFaults.interrupted;
    return new FaultError(kind).toMessage();
  }

  #noteProgress(held: Held, progress: EventOf<'progress'>): void {
    const { stage, bytesDone, bytesTotal, secondsLeft } = progress;
    this.#change(held, { progress: { stage, bytesDone, bytesTotal, secondsLeft } });
    const nowMs = this.#ports.date().getTime();
    if (nowMs - held.writtenMs < PROGRESS_WRITTEN_MS) return;
    if (nowMs - Date.parse(held.record.began ?? '') > STEADY_MS) this.#change(held, { crashes: 0 });
    void this.#write(held);
  }

  async #end(held: Held, state: EndState, fault?: FaultMessage, done?: RunEvent): Promise<void> {
    held.record = endedRecord(held.record, state, fault, this.#ports.date());
    const isMoving = state === 'paused' && this.#isReplaced;
    const ending = fault === undefined ? done : ({ type: 'fault', ...fault } as const);
    const last = isMoving ? ({ type: 'moves' } as const) : ending;
    const { record, history, isRecorded } = held;
    if (isRecorded) {
      const events = last === undefined ? history.events : [...history.events, last];
      await this.#ports.records.appendHistory(record.run, events).catch(() => undefined);
      await this.#write(held);
      if (!hasEnded(record)) this.#resting.set(record.run, record);
      if (state !== 'paused') this.#ports.notify(record);
    }
    this.#held.delete(record.run);
    if (last !== undefined) history.appendHistory(last);
    history.end();
    this.#beginNext();
  }

  #change(held: Held, change: Partial<RunRecord>): void {
    held.record = { ...held.record, ...change };
  }

  #write(held: Held): Promise<void> {
    if (!held.isRecorded) return Promise.resolve();
    const isFirst = held.writtenMs === 0;
    held.writtenMs = this.#ports.date().getTime();
    held.written = held.written
      .then(() => this.#ports.records.write(held.record))
      .catch((error: unknown) => {
        // The run continues without it, and says so.
        const why = reasonOf(error);
        const text = `this run could not be recorded, so a crash of the daemon would lose it: ${why}`;
        if (isFirst) held.history.appendHistory({ type: 'notice', text });
      });
    return held.written;
  }
}

function hold(record: RunRecord, isRecorded: boolean): Held {
  return {
    record,
    isRecorded,
    history: new RunHistory(),
    drain: new AbortController(),
    hasTurn: false,
    ending: undefined,
    behind: '',
    writtenMs: 0,
    written: Promise.resolve(),
  };
}

function submitted({ record, isRecorded, history }: Held, since?: string): Submitted {
  return {
    run: record.run,
    since,
    isFleeting: !isRecorded,
    follow: (listener, signal) => history.follow(listener, signal),
  };
}
