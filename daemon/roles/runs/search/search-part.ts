/** Shows the passes of a search as parts of one progress bar. */

import type { Report } from '../../../../proto/events/events.ts';
import type { Scoring } from '../../score/pass.ts';
import { Progress } from '../../shared/progress.ts';
import type { Run } from '../open-run.ts';

/** Counts the passes of `work` as that many steps of the search, and hides their results. */
export async function inSearch<Result>(
  { ports, report, progress, drain, homes, windows }: Run,
  steps: number,
  work: (context: Scoring['context']) => Promise<Result>,
): Promise<Result> {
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
  const result = await work(context);
  progress.addEarlier(steps - done);
  return result;
}
