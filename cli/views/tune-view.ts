/** The progress and the result of a tuning, and the command that starts one. */

import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import type { TuneAdvice } from '../../proto/events/score.ts';
import { bytesText } from '../../proto/sizes.ts';
import { pathText } from '../path-text.ts';
import { commandText } from '../program-name.ts';
import { renderImport } from './run-view.ts';
import { figureText } from './score-view.ts';

/** The input's score and then the tuned file's, if they were scored. */
type Scores = readonly EventOf<'score'>[];

export function renderHeldOut({ step, steps, kld }: EventOf<'held-out'>): string[] {
  return [`step     ${step} of ${steps} · KL divergence ${kld.toPrecision(4)} on held-out text`];
}

export function renderTuned(event: EventOf<'tuned'>, scores: Scores): string[] {
  if (event.path === undefined) return renderGain(event, scores);
  return [...renderGain(event, scores), `${isWorse(scores) ? 'file' : 'use '}     ${event.path}`];
}

/** The end of a quiet run. */
export function renderTunedSummary(tuned: EventOf<'tuned'>, events: readonly RunEvent[]): string[] {
  const scores = events.filter((event) => event.type === 'score');
  if (tuned.path === undefined) return renderGain(tuned, scores);
  const files = events.filter((event) => event.type === 'copied');
  const [before, after] = scores.map(({ all }) => figureText(all.kld));
  return [
    ...files.map(({ path, bytes }) => `file     ${pathText(path)} · ${bytesText(bytes)}`),
    ...renderGain(tuned, scores),
    ...(after === undefined ? [] : [`score    KL divergence ${before} before, ${after} after`]),
    ...(isWorse(scores) ? [] : [renderImport(pathText(tuned.path))]),
  ];
}

/** The share of the divergence on the scoring text that is gone. */
function scoredGain([before, after]: Scores): number | undefined {
  if (before === undefined || after === undefined || before.all.kld.value === 0) return undefined;
  return 1 - after.all.kld.value / before.all.kld.value;
}

function isWorse(scores: Scores): boolean {
  return (scoredGain(scores) ?? 0) < 0;
}

/** The scoring text comes first: the held-out chunks also chose the best step, so they overstate the gain. */
function renderGain({ steps, tuned }: EventOf<'tuned'>, scores: Scores): string[] {
  if (tuned === undefined)
    return [`no gain  ${steps} steps did not improve the file, so none was written: use the input`];
  const [value, error] = [tuned.gain.value, tuned.gain.error].map((each) =>
    (100 * each).toFixed(1),
  );
  const heldOut = `${value} ± ${error} % less error on held-out calibration text`;
  const gain = scoredGain(scores);
  if (gain === undefined)
    return [`gain     ${heldOut}`, '         other text was not scored, and usually gains less'];
  const percent = Math.abs(100 * gain).toFixed(1);
  const change = gain < 0 ? `warning  ${percent} % more` : `gain     ${percent} % less`;
  return [`${change} error on the scoring text`, `         ${heldOut}`];
}

export function renderTuneAdvice(advice: TuneAdvice | undefined): string[] {
  if (advice === undefined) return [];
  const { source, base, hubUrl, file, out, calibration = [] } = advice;
  const words = [
    source,
    file,
    ...(base === undefined ? [] : ['--base', base]),
    ...(hubUrl === undefined ? [] : ['--hub-url', hubUrl]),
    ...calibration.flatMap((text) => ['--calibration', text]),
    '--out',
    out,
  ];
  return [`improve  ${commandText(['tune', ...words])}`];
}
