/** Builds what `--json` prints for the events of a run. */

import type { EventOf, RunEvent } from '../../proto/events/events.ts';

type Progress = EventOf<'progress'>;

export class JsonEvents {
  #stage: { readonly name: string; readonly startMs: number } | undefined;

  complete(event: RunEvent, nowMs: number): RunEvent {
    return event.type === 'progress' ? this.#withTimeLeft(event, nowMs) : event;
  }

  /** Scripts rely on `secondsLeft` once something is done. Until the run's is known, they get the stage's. */
  #withTimeLeft(event: Progress, nowMs: number): Progress {
    const { stage, bytesDone, bytesTotal } = event;
    if (stage !== this.#stage?.name || bytesDone === 0) {
      this.#stage = { name: stage, startMs: nowMs };
    }
    if (event.secondsLeft !== undefined || bytesDone === 0) return event;
    const msLeft =
      ((nowMs - this.#stage.startMs) * Math.max(0, bytesTotal - bytesDone)) / bytesDone;
    const stageSecondsLeft = event.stageSecondsLeft ?? Math.round(msLeft / 100) / 10;
    return { ...event, secondsLeft: stageSecondsLeft, stageSecondsLeft };
  }
}
