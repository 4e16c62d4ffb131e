/** The progress and the result of a tuning, and the command that starts one. */

import { shellWord } from '../../proto/encoding/escape.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import type { TuneAdvice } from '../../proto/events/score.ts';
import { bytesText } from '../format.ts';
import { pathText } from '../path-text.ts';
import { renderImport } from './run-view.ts';
import { figureText } from './score-view.ts';

export function renderHeldOut({ step, steps, kld }: EventOf<'held-out'>): string[] {
  return [`step     ${step} of ${steps} · KL divergence ${kld.toPrecision(4)} on held-out text`];
}

export function renderTuned(event: EventOf<'tuned'>): string[] {
  return [renderGain(event), ...(event.path === undefined ? [] : [`use      ${event.path}`])];
}

/** The end of a quiet run. */
export function renderTunedSummary(tuned: EventOf<'tuned'>, events: readonly RunEvent[]): string[] {
  if (tuned.path === undefined) return [renderGain(tuned)];
  const files = events.filter((event) => event.type === 'copied');
  const [before, after] = events
    .filter((event) => event.type === 'score')
    .map(({ all }) => figureText(all.kld));
  return [
    ...files.map(({ path, bytes }) => `file     ${pathText(path)} · ${bytesText(bytes)}`),
    renderGain(tuned),
    ...(after === undefined ? [] : [`score    KL divergence ${before} before, ${after} after`]),
    renderImport(pathText(tuned.path)),
  ];
}

function renderGain({ steps, tuned }: EventOf<'tuned'>): string {
  if (tuned === undefined)
    return `no gain  ${steps} steps did not improve the file, so none was written: use the input`;
  const [value, error] = [tuned.gain.value, tuned.gain.error].map((each) =>
    (100 * each).toFixed(1),
  );
  return `gain     ${value} ± ${error} % less error on held-out text`;
}

export function renderTuneAdvice(advice: TuneAdvice | undefined): string[] {
  if (advice === undefined) return [];
  const { source, base, file, out } = advice;
  const words = [source, file, ...(base === undefined ? [] : ['--base', base]), '--out', out];
  return [`improve  quantd tune ${words.map((word) => shellWord(pathText(word))).join(' ')}`];
}
