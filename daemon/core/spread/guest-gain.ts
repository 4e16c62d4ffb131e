/** Says in a plan how much of a run guests could take, if it is not spread. */

import type { RunEstimate } from '../../../proto/events/estimate.ts';

/** @param isRefined guests do not calibrate for refined outputs */
export function guestGainText({ stages }: Pick<RunEstimate, 'stages'>, isRefined: boolean): string {
  const secondsOf = (some: RunEstimate['stages']): number =>
    some.reduce((sum, { seconds }) => sum + (seconds ?? 0), 0);
  const names = isRefined ? ['quantize'] : ['measure', 'quantize'];
  const share = secondsOf(stages.filter(({ stage }) => names.includes(stage))) / secondsOf(stages);
  const what = isRefined ? 'quantizing' : 'calibrating and quantizing';
  const isKnown =
    Number.isFinite(share) &&
    stages.every(({ stage, seconds }) => stage === 'download' || seconds !== null);
  const most = isKnown ? Math.ceil(100 * share) : 100;
  return `guests could take at most ${most} % of this run (${what}), and each of their results is computed twice; with release --spread, two guests take a whole model of a queue`;
}
