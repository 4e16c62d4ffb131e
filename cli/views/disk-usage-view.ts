/**
 * What a data directory contains, as text.
 *
 *   CleanReport ──▶ renderHeld, renderFreed ──▶ lines
 */

import {
  bytesHeld,
  type CleanedMachine,
  type CleanReport,
  type HeldItem,
} from '../../proto/reports/held-data.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText, tableText } from '../format.ts';

const texts: Readonly<Record<HeldItem['kind'], string>> = {
  source: 'source',
  sums: 'progress of unfinished runs',
  matrix: 'importance matrices and scores',
  moments: 'Gram matrices for refining',
  pieces: 'weights and activations for another machine',
  output: 'output of another machine',
  unfinished: 'unfinished',
};

const reasons: Readonly<Record<HeldItem['state'], string>> = {
  'in-use': 'in use',
  abandoned: 'from an interrupted run',
  kept: 'kept; --all frees it',
  finished: 'finished, and the only copy',
};

/** What would be deleted, then what stays and why. */
export function renderHeld(report: CleanReport, directory: string): string[] {
  const { freed, stays, runs, machines = [] } = report;
  const isOutside = freed.some(({ kind }) => kind === 'unfinished');
  const first =
    freed.length === 0
      ? `there is nothing to delete in ${directory}`
      : `to be freed${isOutside ? '' : ` in ${directory}`}: ${bytesText(bytesHeld(freed))}`;
  return [
    first,
    ...rowsOf(freed, runs),
    ...(stays.length === 0
      ? []
      : [`stays: ${bytesText(bytesHeld(stays))}`, ...rowsOf(stays, runs)]),
    ...machines.map(machineLine),
  ];
}

function machineLine({ name, freedBytes, staysBytes, why }: CleanedMachine): string {
  if (why !== undefined) return `${name} cannot be cleaned: ${why}`;
  return `on ${name}: ${bytesText(freedBytes)} to be freed, ${bytesText(staysBytes)} stays`;
}

export function renderFreed({
  freed,
  machines = [],
}: Pick<CleanReport, 'freed' | 'machines'>): string {
  const others = machines
    .filter(({ why }) => why === undefined)
    .map(({ name, freedBytes }) => `, ${bytesText(freedBytes)} on ${name}`);
  return `freed ${bytesText(bytesHeld(freed))}${others.length > 0 ? ' here' : ''}${others.join('')}`;
}

/** For `quantd status`: what is stored here and on other machines. */
export function renderDisk({ freed, stays, elsewhere, runs }: CleanReport): string[] {
  const items = [...freed, ...stays];
  const placed = elsewhere.map(({ machine, directory, outputs }) => {
    const files = countedText(outputs, 'output');
    return `  ${machine} has ${files} for ${directory || 'this machine'}`;
  });
  const free = freed.length === 0 ? '' : ` · quantd clean frees ${bytesText(bytesHeld(freed))}`;
  return [`disk     ${bytesText(bytesHeld(items))} held${free}`, ...rowsOf(items, runs), ...placed];
}

/** Matrices and sums are many and unnamed, so each kind has one row. */
function mergeKind(items: readonly HeldItem[], merged: HeldItem['kind']): HeldItem[] {
  const own = items.filter(({ kind }) => kind === merged);
  const [latest] = own.toSorted((a, b) => a.idleSeconds - b.idleSeconds);
  const row = latest === undefined ? [] : [{ ...latest, bytes: bytesHeld(own) }];
  return [...items.filter(({ kind }) => kind !== merged), ...row];
}

function describeItem(item: HeldItem, runs: CleanReport['runs'] = []): string {
  const [first] = runs;
  if (item.kind !== 'sums' || first === undefined)
    return `${texts[item.kind]}${isNamed(item) ? ` ${item.name}` : ''}`;
  if (runs.length > 1) return `progress of runs ${runs.map(({ run }) => run).join(', ')}`;
  return `progress of run ${first.run} (${first.kind} ${first.source.split('/').at(-1)})`;
}

function rowsOf(items: readonly HeldItem[], runs: CleanReport['runs']): string[] {
  const merged = mergeKind(mergeKind(items, 'matrix'), 'sums');
  const sorted = merged.toSorted((a, b) => b.bytes - a.bytes);
  const rows = sorted.map((item) => [
    `  ${bytesText(item.bytes)}`,
    describeItem(item, runs),
    `${ageText(item.idleSeconds)}`,
    reasonOf(item),
  ]);
  return tableText(rows, [0]);
}

function reasonOf({ kind, state }: HeldItem): string {
  if (kind === 'unfinished') return state === 'kept' ? 'failed; --all frees it' : 'cancelled';
  if (kind === 'source' && state === 'abandoned') return 'cached';
  if (kind === 'pieces' && state === 'kept') return 'kept for an hour; --all frees it';
  return reasons[state];
}

/** The names of the others are digests. */
function isNamed({ kind }: HeldItem): boolean {
  return kind === 'source' || kind === 'output' || kind === 'unfinished';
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
