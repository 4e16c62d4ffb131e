/** The plan of an update as text. */

import type { EventOf } from '../../proto/events/events.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText } from '../format.ts';
import { pathText } from '../path-text.ts';

const NAMES_MAX = 6;
const COMMIT_DIGITS = 12;

export function renderUpdate(plan: EventOf<'update'>): string[] {
  const { repository, path, isCurrent, isUnpublished, otherTensors, made, removed } = plan;
  const name = repository ?? pathText(path);
  if (isCurrent)
    return [
      `${name} ${isUnpublished ? `lacks the changes in ${pathText(path)}` : 'is up to date'}`,
    ];
  const lines = [
    ...renderSource(plan),
    ...(otherTensors ? [`tensors  must be made again: ${otherTensors}`] : renderHeaders(plan)),
    ...(made.length > 0 ? [`quantize ${made.join(', ')}`] : []),
    ...(removed.length > 0 ? [`remove   ${removed.join(', ')}`] : []),
  ];
  const isBehind = plan.commits !== undefined || plan.sourceFiles.length > 0;
  return [
    `update   ${name}${isBehind ? ' is behind its source' : ''}`,
    ...(lines.length > 0 ? lines : ['card     only the model card and the lockfile change']),
  ];
}

function renderSource({ commits, sourceFiles }: EventOf<'update'>): string[] {
  const facts = [
    commits && `${commits.from.slice(0, COMMIT_DIGITS)} → ${commits.to.slice(0, COMMIT_DIGITS)}`,
    sourceFiles.length > 0 && `changed: ${listText(sourceFiles)}`,
  ].filter(Boolean);
  return facts.length === 0 ? [] : [`source   ${facts.join(' · ')}`];
}

function renderHeaders(plan: EventOf<'update'>): string[] {
  const { headers, keys, repository, streamedBytes, headerBytes, changedBytes } = plan;
  if (headers.length === 0) return [];
  const changed = keys.length === 0 ? '' : `: ${listText(keys)}`;
  const download = `download ${bytesText(2 * streamedBytes)}: the files on the hub are read twice for their SHA-256, and not stored`;
  const upload = `upload   up to about ${bytesText(headerBytes)} with Xet, or ${bytesText(changedBytes)} if the hub lacks it`;
  return [
    `headers  of ${countedText(headers.length, 'file')}, which keep their tensors${changed}`,
    ...(streamedBytes > 0 ? [download] : []),
    ...(repository === undefined ? [] : [upload]),
  ];
}

function listText(names: readonly string[]): string {
  const more = names.length - NAMES_MAX;
  return `${names.slice(0, NAMES_MAX).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}
