/** Shows the passes of a search as parts of one progress bar. */

import type { Report } from '../../../../proto/events/events.ts';
import type { Scoring } from '../../score/pass.ts';
import { Progress } from '../../shared/progress.ts';
import type { PassInputs } from '../open-run.ts';

interface SearchPart {
  readonly context: Scoring['context'];
  /** Counts the steps that no pass has reported. */
  end(): void;
}

/** Counts the passes that get its context as that many steps of the search, and hides their results. */
export function beginPart(
  { ports, report, progress, drain, homes, windows }: PassInputs,
  steps: number,
): SearchPart {
  let done = 0;
  const own: Report = (event) => {
    if (event.type === 'notice') report(event);
    if (event.type !== 'progress' || event.bytesTotal === 0) return;
    if (event.stage !== 'score' && event.stage !== 'measure') return;
    const more = Math.floor(steps * Math.min(1, event.bytesDone / event.bytesTotal)) - done;
    if (more <= 0) return;
    done += more;
    // Without a time remaining, it is work that an earlier run has done.
    if (event.secondsLeft !== undefined) progress.add(more);
    else progress.addEarlier(more);
  };
  const context = { report: own, progress: new Progress(ports.clock, own), drain, homes, windows };
  return { context, end: () => progress.addEarlier(steps - done) };
}
