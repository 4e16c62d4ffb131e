/**
 * The runs of this daemon, as an overview shows them.
 *
 *   records, a RunWatch for each active run, a RunState for the others ──▶ RunView
 */

import { basename } from 'node:path';
import type { Report, RunEvent, StageCosts } from '../../proto/events/events.ts';
import { type FaultMessage, placesIn } from '../../proto/fault.ts';
import type { RunRecord } from '../../proto/formats/run-record.ts';
import type { RunView } from '../../proto/reports/overview.ts';
import type { RunLine } from '../../proto/reports/run-lines.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import type { Clock } from '../ports/index.ts';
import { Shares } from './own-usage.ts';
import { RunState, RunWatch } from './run-watch.ts';

export interface Watched {
  readonly watch: RunWatch;
  /** Of the last seconds on this machine. */
  readonly load: Shares<'disk' | 'hashing'>;
  readonly costs: () => Omit<StageCosts, 'stage'>;
}

interface WatchesParts {
  readonly clock: Clock;
  /** What the machines that are here offer together. */
  readonly speed: () => number;
  /** The events of a run that has ended. */
  readonly readHistory: (run: number) => Promise<readonly RunEvent[]>;
}

// After these stages a run without an estimate has nothing long to do.
const LAST_STAGES = new Set(['quantize', 'verify', 'collect', 'score', 'tune', 'spot', 'publish']);

export class Watches {
  readonly #parts: WatchesParts;
  readonly #running = new Map<number, Watched>();
  /** Of the run that has ended last, or was looked at last. */
  #ended: { readonly run: number; readonly history: RunState } | undefined;

  constructor(parts: WatchesParts) {
    this.#parts = parts;
  }

  begin(run: number, { kind }: RunRequest, costs: Watched['costs'], report: Report): RunWatch {
    const { clock, speed } = this.#parts;
    const isLast = (stage: string): boolean =>
      LAST_STAGES.has(stage) || (kind === 'imatrix' && stage === 'measure');
    const seconds = (): number => clock.now() / 1000;
    const watch = new RunWatch({ seconds, speed, isLast, report });
    this.#running.set(run, { watch, costs, load: new Shares() });
    return watch;
  }

  /** @param isShown false for a run that only plans */
  end(run: number, isShown: boolean): void {
    const history = this.#running.get(run)?.watch.history;
    if (history !== undefined && isShown) this.#ended = { run, history };
    this.#running.delete(run);
  }

  of(run: number): Watched | undefined {
    return this.#running.get(run);
  }

  tick(): void {
    for (const { watch, load, costs } of this.#running.values()) {
      const { seconds, readSeconds, writeSeconds, syncSeconds, hashThreadSeconds } = costs();
      const disk = readSeconds + writeSeconds + syncSeconds;
      load.add({ seconds, disk, hashing: hashThreadSeconds });
      watch.tick();
    }
  }

  async historyOf(run: number): Promise<RunState> {
    const watch = this.of(run)?.watch;
    watch?.look();
    if (watch !== undefined) return watch.history;
    if (this.#ended?.run === run) return this.#ended.history;
    const history = new RunState();
    for (const event of await this.#parts.readHistory(run)) history.note(event);
    this.#ended = { run, history };
    return history;
  }
}

export function viewRun(
  { progress, fault }: RunRecord,
  { run, kind, source, state, why, since, seconds, stage, secondsLeft }: RunLine,
  history: RunState,
): Omit<RunView, 'limit' | 'speeds'> {
  const { bytesDone = 0, bytesTotal: total = 0 } = state === 'done' ? {} : (progress ?? {});
  const { model = basename(source), tensors, coverage, notices } = history;
  const isFailed = state === 'failed' && fault !== undefined;
  return {
    ...{ run, kind, model, state, seconds, stage, secondsLeft, tensors, coverage, notices },
    since,
    result: history.result,
    why: isFailed ? null : why,
    left: Math.max(0, total - bytesDone),
    total,
    outputs: history.outputs(state === 'runs' ? stage : undefined),
    fault: isFailed ? faultOf(fault) : undefined,
  };
}

function faultOf(fault: FaultMessage): RunView['fault'] {
  const why = [placesIn(fault).join(', '), fault.why].filter(Boolean).join(': ');
  return { code: fault.code, what: fault.what, why: why || undefined, hint: fault.hint };
}
