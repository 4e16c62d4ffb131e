/** The scores of files as tables, and what an importance matrix would gain. */

import type { EventOf } from '../../proto/events/events.ts';
import type { Figure, Figures } from '../../proto/events/score.ts';
import { bytesText } from '../../proto/sizes.ts';
import { secondsText, tableText } from '../format.ts';

const Q8_REFERENCE = 'The source is a Q8_0, so these scores leave out its own small error.';

/** One file, by kinds of text. */
export function renderScore(score: EventOf<'score'>, columns?: number): string[] {
  const { file, kinds, all, reference, differences = [] } = score;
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
  return [
    '',
    `score    ${file} · ${all.tokens} tokens${against}`,
    ...(fits ? whole : halves),
    ...differences.map(({ text }) => `differs  ${text}`),
  ];
}

/** All files, the largest first. */
export function renderScores(scores: readonly EventOf<'score'>[]): string[] {
  if (scores.length === 0) return [];
  const rows = scores
    .toSorted((a, b) => b.bytes - a.bytes)
    .map((score) => [
      labelOf(score),
      bytesText(score.bytes),
      figureText(score.all.kld),
      percentText(score.all.sameTop),
    ]);
  return [
    '',
    ...tableText([['file', 'size', 'KL divergence', 'same top token'], ...rows], [1, 2, 3]),
    'Lower divergence is better: 0 is the source itself. ± is one standard error.',
    ...(scores.some(({ reference }) => reference) ? [Q8_REFERENCE] : []),
  ];
}

const partNames = {
  template: 'chat template',
  tokens: 'special tokens',
  tokenizer: 'tokenizer',
  rope: 'RoPE',
} as const;

function labelOf({ file, overflows = [], differences = [] }: EventOf<'score'>): string {
  const parts = [...new Set(differences.map(({ part }) => partNames[part]))];
  const flaws = [
    ...(overflows.some(({ device }) => device === 'cpu') ? ['may compute NaN'] : []),
    ...(parts.length > 0 ? [`other ${parts.join(', ')}`] : []),
  ];
  return flaws.length === 0 ? file : `${file} (${flaws.join('; ')})`;
}

const verdictTexts = {
  keep: 'keep',
  'no-better': 'not clearly better',
  flawed: 'flawed, see above',
} as const;

/** The paired differences, and the files to keep. */
export function renderRanking({ files }: EventOf<'ranking'>): string[] {
  const rows = files.flatMap(({ file, verdict, against }) => {
    if (against === undefined) return [];
    const sign = against.kld.value > 0 ? '+' : '';
    return [[file, against.file, sign + figureText(against.kld), verdictTexts[verdict]]];
  });
  const kept = files.filter(({ verdict }) => verdict === 'keep').map(({ file }) => file);
  const rule = kept.length > 1 ? ': each is clearly better than the smaller ones' : '';
  return [
    '',
    ...tableText([['file', 'compared with', 'KL difference', 'verdict'], ...rows], [2]),
    '',
    `keep     ${kept.join(', ')}${rule}`,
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
