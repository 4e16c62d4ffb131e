/**
 * Follows one run, adds the time left to its progress events, and keeps what an overview shows of it.
 *
 *   RunEvents + Watch (roles/shared/watch.ts) ──▶ RunWatch ──▶ RunEvents with `secondsLeft`, and a RunView
 */

import type { EventOf, Report, RunEvent } from '../../proto/events/events.ts';
import type { OutputLine, RunView } from '../../proto/reports/overview.ts';
import { TimeLeft } from '../core/estimate/time-left.ts';
import type { Activity, Snapshot } from '../core/overview/snapshot.ts';
import type { Forecast, Watch } from '../roles/shared/watch.ts';

type Progress = EventOf<'progress'>;

interface WatchParts {
  /** Of a clock that never jumps. */
  readonly seconds: () => number;
  /** What the machines that are here offer together, as Hello.bytesPerSecond. */
  readonly speed: () => number;
  /** Whether a run without an estimate has nothing long to do after this stage. */
  readonly isLast: (stage: string) => boolean;
  readonly report: Report;
}

const NOTICES_MAX = 8;
const SPEEDS_MAX = 120;

export class RunWatch implements Watch {
  readonly #parts: WatchParts;
  #forecast: (Forecast & { readonly timeLeft: TimeLeft; readonly speed: number }) | undefined;
  /** Snapshots of the running work, oldest first, for the current stage and for later stages. */
  readonly #current = new Set<Snapshot>();
  readonly #early = new Set<Snapshot>();
  /** As the stage has reported it, and the time left that was reported with it. */
  #progress: Progress | undefined;
  #told: number | undefined;
  /** Samples of the stage's progress over time; they get sparser as it continues. */
  #marks: { readonly seconds: number; readonly done: number }[] = [];
  #markSeconds = 1;
  /** The notice that the run waits for the hub. */
  #outage: string | undefined;
  readonly history = new RunState();

  constructor(parts: WatchParts) {
    this.#parts = parts;
  }

  get forecast(): Forecast | undefined {
    return this.#forecast;
  }

  expect(forecast: Forecast): void {
    const timeLeft = new TimeLeft(forecast.stages, forecast.crowding);
    this.#forecast = { ...forecast, timeLeft, speed: this.#parts.speed() };
  }

  get snapshot(): Snapshot | undefined {
    return [...this.#current][0];
  }

  show(snapshot: Snapshot): void {
    this.#early.delete(snapshot);
    this.#current.add(snapshot);
  }

  showEarly(snapshot: Snapshot): void {
    this.#early.add(snapshot);
  }

  hide(snapshot: Snapshot): void {
    if (this.#current.delete(snapshot)) this.history.see(snapshot);
    this.#early.delete(snapshot);
  }

  /** What each machine does, for the oldest work in which it is not waiting. */
  get activities(): ReadonlyMap<string, Activity> | undefined {
    if (this.snapshot === undefined) return undefined;
    const activities = new Map(this.snapshot.machines());
    for (const later of [...this.#current, ...this.#early].slice(1)) {
      for (const [peer, activity] of later.machines())
        if (activity.work && !activities.get(peer)?.work) activities.set(peer, activity);
    }
    return activities;
  }

  /** Updates the run state with what the stage's coordinator sees. */
  look(): void {
    if (this.snapshot !== undefined) this.history.see(this.snapshot);
  }

  /** Reports the event; progress with the time left of the whole run. */
  onEvent(event: RunEvent): void {
    this.history.note(event);
    this.#noteWait(event);
    if (event.type !== 'progress') {
      this.#parts.report(event);
      return;
    }
    if (event.stage !== this.#progress?.stage) [this.#marks, this.#markSeconds] = [[], 1];
    this.#progress = event;
    this.#report(event, this.#secondsLeft(event));
  }

  /** Why the run waits for the hub, while it does. */
  get outage(): string | undefined {
    return this.#outage;
  }

  #noteWait(event: RunEvent): void {
    if (event.type !== 'notice') {
      // A worker may have finished the download that this machine was waiting for.
      if (event.type === 'progress' && event.stage === 'verify') this.#outage = undefined;
    } else if (event.kind === 'outage') this.#outage = event.text;
    else if (event.kind === 'recovery') this.#outage = undefined;
  }

  /** Called each second: the time left also changes while nothing gets done. */
  tick(): void {
    const progress = this.#progress;
    if (progress === undefined) return;
    const left = this.#secondsLeft(progress);
    if (wholeOf(left) !== wholeOf(this.#told)) this.#report(progress, left);
    const seconds = this.#parts.seconds();
    const last = this.#marks.at(-1);
    if (last !== undefined && seconds - last.seconds < 0.9 * this.#markSeconds) return;
    this.#marks.push({ seconds, done: progress.bytesDone });
    if (this.#marks.length <= SPEEDS_MAX) return;
    this.#marks = this.#marks.filter((_, at) => at % 2 === 0);
    this.#markSeconds *= 2;
  }

  /** Each over several marks, since a task or a micro-batch may take longer than one. */
  get speeds(): RunView['speeds'] {
    const [first, ...later] = this.#marks;
    const span = Math.max(4, Math.floor(later.length / 5));
    return later.map(({ seconds, done }, at) => {
      const from = this.#marks[Math.max(0, at - span)] ?? { seconds: 0, done: 0 };
      const speed = Math.max(0, done - from.done) / (seconds - from.seconds);
      return [Math.round(seconds - (first?.seconds ?? 0)), Number(speed.toPrecision(3))];
    });
  }

  #report({ secondsLeft: own, ...progress }: Progress, secondsLeft: number | undefined): void {
    this.#told = secondsLeft;
    const isUnknown =
      secondsLeft === undefined && this.snapshot?.stuck() === undefined && !this.outage;
    this.#parts.report({ ...progress, secondsLeft, stageSecondsLeft: isUnknown ? own : undefined });
  }

  #secondsLeft(progress: Progress): number | undefined {
    const { stage, bytesDone, bytesTotal, secondsLeft } = progress;
    const isStuck = this.snapshot?.stuck() !== undefined || this.outage !== undefined;
    if (this.#forecast === undefined)
      return this.#parts.isLast(stage) && !isStuck ? secondsLeft : undefined;
    const { timeLeft, secondsOf, speed } = this.#forecast;
    // Bytes and steps take very different times.
    const weighed = this.snapshot?.share(secondsOf, progress);
    return timeLeft.after({
      seconds: this.#parts.seconds(),
      stage,
      share: bytesDone >= bytesTotal ? 1 : (weighed ?? bytesDone / bytesTotal),
      stageSecondsLeft: secondsLeft,
      shareRead: this.snapshot?.shareRead?.(),
      power: isStuck ? 0 : speed > 0 ? this.#parts.speed() / speed : 1,
    });
  }
}

const wholeOf = (seconds: number | undefined): number | undefined => seconds && Math.round(seconds);

/** The state of a run according to its events, even if an earlier daemon executed it. */
export class RunState {
  model: string | undefined;
  tensors: RunView['tensors'] = [];
  coverage: RunView['coverage'];
  notices: string[] = [];
  result: RunView['result'];
  readonly #outputs = new Map<string, OutputLine>();
  /** The files that were seen last: a draft head is made after the model's. */
  #seen: ReadonlyMap<string, number> = new Map();

  see(snapshot: Pick<Snapshot, 'outputBytes' | 'tensors'>): void {
    this.#seen = snapshot.outputBytes?.() ?? this.#seen;
    for (const [file, bytesDone] of this.#seen)
      if (this.#outputs.get(file)?.state === 'grows') this.#change(file, { bytesDone });
    // The map is the model's, not that of a head or of the files of a search.
    const [first = ''] = this.#outputs.keys();
    if (this.#seen.has(first)) this.tensors = snapshot.tensors?.() ?? this.tensors;
  }

  note(event: RunEvent): void {
    switch (event.type) {
      case 'plan':
        this.model = event.model;
        for (const { file, bytes, bytesDone, fitsGb } of event.outputs)
          this.#change(file, { bytes, bytesDone, fitsGb });
        break;
      case 'assembly':
        for (const { file, machine } of event.outputs)
          this.#change(file, { machine: machine === 'local' ? undefined : machine });
        break;
      case 'output': {
        const { file, bytes, machine } = event;
        this.#change(file, { bytes, bytesDone: bytes, state: 'sealed', machine });
        break;
      }
      case 'score': {
        const { file, bytes, all } = event;
        const given = this.#outputs.has(file) ? {} : ({ bytes, state: 'given' } as const);
        this.#change(file, { ...given, score: { kld: all.kld.value, sameTop: all.sameTop.value } });
        break;
      }
      case 'coverage':
        this.coverage = coverageOf(event);
        break;
      case 'recommendation':
        this.result = toResult(event);
        break;
      default:
        this.notices = [...new Set([...this.notices, ...noticesOf(event)])].slice(-NOTICES_MAX);
    }
  }

  /** @param stage undefined once the run has ended */
  outputs(stage: string | null | undefined): OutputLine[] {
    const state = stage === undefined ? 'unfinished' : 'grows';
    const isRead = stage === 'verify' || stage === 'collect';
    return [...this.#outputs.values()].map((output) => {
      if (output.state !== 'grows') return output;
      const isMade = isRead && this.#seen.has(output.file) && this.tensors.every(isDone);
      return { ...output, state: isMade ? 'verifying' : state };
    });
  }

  #change(file: string, change: Partial<OutputLine>): void {
    const known = this.#outputs.get(file) ?? { file, bytes: 0, bytesDone: 0, state: 'grows' };
    this.#outputs.set(file, { ...known, ...change });
  }
}

const isDone = ({ cells }: RunView['tensors'][number]): boolean => !/[ow]/.test(cells);

function noticesOf(event: RunEvent): string[] {
  if (event.type === 'mismatch')
    return [`${event.name} computed wrong blocks of ${event.tensor}: its memory may be faulty`];
  // Details are left out. The bottleneck reports waiting, and a machine's line its pause, only while they last.
  if (event.type !== 'notice') return [];
  return event.kind === undefined || event.kind === 'defect' ? [event.text] : [];
}

function toResult({ path, run, kld, plain }: EventOf<'recommendation'>): RunView['result'] {
  if (kld === undefined || plain === undefined || plain.kld.value === 0) return { path, run };
  return { path, run, gain: { plain: plain.name, share: 1 - kld.value / plain.kld.value } };
}

function coverageOf({ floor, layers }: EventOf<'coverage'>): RunView['coverage'] {
  return {
    floor,
    experts: layers.reduce((sum, { experts }) => sum + experts, 0),
    below: layers.reduce((sum, { belowFloor }) => sum + belowFloor, 0),
    least: Math.min(...layers.map(({ least }) => least)),
  };
}
