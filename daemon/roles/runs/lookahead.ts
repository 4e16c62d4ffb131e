/**
 * Starts later stages of a run early, so that a machine that waits for another has work.
 *
 *   start ──▶ passes of a later rank, whose events are held back ──▶ join, when their stage begins
 *
 * The run thus reports the same stages in the same order as on one machine.
 */

import type { Report, RunEvent } from '../../../proto/events/events.ts';
import type { Snapshot } from '../../core/overview/snapshot.ts';
import { Progress } from '../shared/progress.ts';
import type { Watch } from '../shared/watch.ts';
import type { Run } from './open-run.ts';

export class Lookahead {
  readonly #run: Run;
  readonly #stopping = new AbortController();
  readonly #started: Promise<unknown>[] = [];

  constructor(run: Run) {
    this.#run = run;
  }

  /** @returns the function that reports the stage from then on, and resolves with its result */
  start<Result>(stage: (run: Run) => Promise<Result>): () => Promise<Result> {
    const { ports, homes, drain } = this.#run;
    const hidden = new HiddenStage(this.#run);
    homes.overlapsPasses = true;
    const result = stage({
      ...this.#run,
      report: hidden.report,
      progress: new Progress(ports.clock, hidden.report),
      drain: AbortSignal.any([drain, this.#stopping.signal]),
      ports: { ...ports, watch: hidden.watch },
    });
    this.#started.push(Promise.allSettled([result]));
    return () => {
      hidden.reveal();
      return result;
    };
  }

  /** Interrupts the stages that still run; the same request resumes them. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    await Promise.all(this.#started);
    this.#run.homes.overlapsPasses = false;
  }
}

class HiddenStage {
  readonly #run: Run;
  /** Undefined once they are reported. */
  #events: RunEvent[] | undefined = [];
  #snapshot: Snapshot | undefined;

  constructor(run: Run) {
    this.#run = run;
  }

  /** Holds back only the latest progress, in the place of the first. */
  readonly report: Report = (event) => {
    const events = this.#events;
    if (events === undefined) return this.#run.report(event);
    const at = event.type === 'progress' ? events.findIndex(({ type }) => type === 'progress') : -1;
    events[at < 0 ? events.length : at] = event;
  };

  get watch(): Watch | undefined {
    const { watch } = this.#run.ports;
    if (watch === undefined) return undefined;
    return {
      forecast: watch.forecast,
      expect: (forecast) => watch.expect(forecast),
      showEarly: (snapshot) => watch.showEarly(snapshot),
      show: (snapshot) => {
        this.#snapshot = snapshot;
        if (this.#events === undefined) watch.show(snapshot);
        else watch.showEarly(snapshot);
      },
      hide: (snapshot) => {
        this.#snapshot = undefined;
        watch.hide(snapshot);
      },
    };
  }

  reveal(): void {
    const { report, ports } = this.#run;
    if (this.#snapshot !== undefined) ports.watch?.show(this.#snapshot);
    for (const event of this.#events ?? []) report(event);
    this.#events = undefined;
  }
}
