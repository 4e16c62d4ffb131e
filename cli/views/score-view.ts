/** The scores of files as tables, and what an importance matrix would gain. */

import type { EventOf } from '../../proto/events/events.ts';
import type { Figure, Figures } from '../../proto/events/score.ts';
import { bytesText } from '../../proto/sizes.ts';
import { secondsText, tableText } from '../format.ts';

const Q8_REFERENCE = 'The source is a Q8_0, so these scores leave out its own small error.';

/** One file, by kinds of text. */
export function renderScore(score: EventOf<'score'>, columns?: number): string[] {
  const { file, kinds, all, reference } = score;
  const row = ({ kind, ...of }: Figures & { readonly kind: string }): string[] => [
    `  ${kind}`,
    ...[of.kld, of.kldMedian, of.kld99].map(figureText),
    percentText(of.sameTop),
    figureText(of.lnPplRatio),
  ];
  const rows = [...kinds, ...(kinds.length > 1 ? [{ ...all, kind: 'all' }] : [])].map(row);
  const head = ['  text', 'KL divergence', 'median', '99 %', 'same top token', 'ln PPL ratio'];
  const table = (pick: (cells: string[]) => string[]): string[] =>
    tableText([head, ...rows].map(pick), [1, 2, 3, 4, 5]);
  const whole = table((cells) => cells);
  const fits = !columns || whole.every((line) => line.length <= columns);
  const halves = [
    ...table((cells) => cells.slice(0, 4)),
    ...table((cells) => cells.toSpliced(1, 3)),
  ];
  const against = reference === undefined ? '' : ` · against a ${reference}`;
  return ['', `score    ${file} · ${all.tokens} tokens${against}`, ...(fits ? whole : halves)];
}

/** All files, the largest first. */
export function renderScores(scores: readonly EventOf<'score'>[]): string[] {
  if (scores.length === 0) return [];
  const rows = scores
    .toSorted((a, b) => b.bytes - a.bytes)
    .map(({ file, bytes, all, overflows = [] }) => [
      overflows.some(({ device }) => device === 'cpu') ? `${file} (may compute NaN)` : file,
      bytesText(bytes),
      figureText(all.kld),
      percentText(all.sameTop),
    ]);
  return [
    '',
    ...tableText([['file', 'size', 'KL divergence', 'same top token'], ...rows], [1, 2, 3]),
    'Lower divergence is better: 0 is the source itself. ± is one standard error.',
    ...(scores.some(({ reference }) => reference) ? [Q8_REFERENCE] : []),
  ];
}

export function renderAdvice(
  { types, seconds }: EventOf<'matrix-advice'>,
  areMade: boolean,
): string[] {
  const what = types.length > 2 ? `${types.length} of these types` : types.join(' and ');
  return [
    `better   an importance matrix can halve the error of ${what}`,
    '         (SmolLM2-1.7B in Q3_K_M: KL divergence 0.11 instead of 0.22).',
    `         Add --calibration default${areMade ? ' --overwrite' : ''}: about ${secondsText(seconds)} more here.`,
  ];
}

/** With two digits of its error. */
export function figureText({ value, error }: Figure): string {
  if (error === 0) return String(value);
  const digits = Math.min(7, Math.max(0, 1 - Math.floor(Math.log10(error))));
  return `${value.toFixed(digits)} ± ${error.toFixed(digits)}`;
}

function percentText({ value, error }: Figure): string {
  return `${(100 * value).toFixed(1)} ± ${(100 * error).toFixed(1)} %`;
}
