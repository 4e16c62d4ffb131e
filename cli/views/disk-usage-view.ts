/**
 * What a data directory contains, as text.
 *
 *   CleanReport ──▶ renderHeld, renderFreed ──▶ lines
 */

import type { CleanReport, HeldItem } from '../../proto/reports/held-data.ts';
import { bytesText, countedText, tableText } from '../format.ts';

const texts: Readonly<Record<HeldItem['kind'], string>> = {
  source: 'source',
  sums: 'progress of tune, imatrix or score',
  matrix: 'importance matrices and scores',
  moments: 'Gram matrices for refining',
  pieces: 'weights and activations for another machine',
  output: 'output of another machine',
};

const reasons: Readonly<Record<HeldItem['state'], string>> = {
  'in-use': 'in use',
  abandoned: 'from an interrupted run',
  kept: 'kept; --all frees it',
  finished: 'finished, and the only copy',
};

/** What would be deleted, then what stays and why. */
export function renderHeld({ freed, stays }: CleanReport, directory: string): string[] {
  const first =
    freed.length === 0
      ? `there is nothing to delete in ${directory}`
      : `to be freed in ${directory}: ${bytesText(bytesOf(freed))}`;
  return [
    first,
    ...rowsOf(freed),
    ...(stays.length === 0 ? [] : [`stays: ${bytesText(bytesOf(stays))}`, ...rowsOf(stays)]),
  ];
}

export function renderFreed({ freed }: Pick<CleanReport, 'freed'>): string {
  return `freed ${bytesText(bytesOf(freed))}`;
}

/** For `quantd status`: what is stored here and on other machines. */
export function renderDisk({ freed, stays, elsewhere }: CleanReport): string[] {
  const items = [...freed, ...stays];
  const placed = elsewhere.map(({ machine, directory, outputs }) => {
    const files = countedText(outputs, 'output');
    return `  ${machine} has ${files} for ${directory || 'this machine'}`;
  });
  const free = freed.length === 0 ? '' : ` · quantd clean frees ${bytesText(bytesOf(freed))}`;
  return [`disk     ${bytesText(bytesOf(items))} held${free}`, ...rowsOf(items), ...placed];
}

/** Matrices and scores are many, small and unnamed, so they share a row. */
function withMatricesMerged(items: readonly HeldItem[]): HeldItem[] {
  const matrices = items.filter(({ kind }) => kind === 'matrix');
  const [latest] = matrices.toSorted((a, b) => a.idleSeconds - b.idleSeconds);
  const merged = latest === undefined ? [] : [{ ...latest, bytes: bytesOf(matrices) }];
  return [...items.filter(({ kind }) => kind !== 'matrix'), ...merged];
}

function rowsOf(items: readonly HeldItem[]): string[] {
  const sorted = withMatricesMerged(items).toSorted((a, b) => b.bytes - a.bytes);
  const rows = sorted.map((item) => [
    `  ${bytesText(item.bytes)}`,
    `${texts[item.kind]}${isNamed(item) ? ` ${item.name}` : ''}`,
    `${ageText(item.idleSeconds)}`,
    item.kind === 'source' && item.state === 'abandoned' ? 'cached' : reasons[item.state],
  ]);
  return tableText(rows, [0]);
}

/** The names of the others are digests. */
function isNamed({ kind }: HeldItem): boolean {
  return kind === 'source' || kind === 'output';
}

const units = [
  [86_400, 'day'],
  [3600, 'hour'],
  [60, 'minute'],
] as const;

function ageText(seconds: number): string {
  const unit = units.find(([size]) => seconds >= size);
  if (unit === undefined) return 'just now';
  return `${countedText(Math.floor(seconds / unit[0]), unit[1])} ago`;
}

function bytesOf(items: readonly HeldItem[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}
