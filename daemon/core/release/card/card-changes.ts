/** Renders the dated list of the changes that call for a new download. */

import { markdownText } from '../../../../proto/encoding/escape.ts';
import {
  HEADER_PARTS,
  type HeaderPart,
  type LockedChange,
  type PureLock,
} from '../../../../proto/formats/lockfile.ts';
import { namedFiles } from './card-rows.ts';

const DAYS_MAX = 5;

const partNames: Record<HeaderPart, string> = {
  template: 'the chat template',
  tokenizer: "the tokenizer's settings",
  settings: "the model's settings",
  sampling: 'the sampling values',
};

/** Such as "the chat template and the sampling values"; undefined if these changes left the headers alone. */
export function describeHeaderParts(changes: readonly LockedChange[]): string | undefined {
  const parts = HEADER_PARTS.filter((part) =>
    changes.some(({ headers }) => headers?.includes(part)),
  );
  const names = parts.map((part) => partNames[part]);
  const last = names.pop();
  return names.length === 0 ? last : `${names.join(', ')} and ${last}`;
}

export function changesSection(
  lock: Pick<PureLock, 'model' | 'outputs' | 'options' | 'changes'>,
): string {
  const listed = namedFiles(lock).map(({ name }) => name);
  const days = Map.groupBy(lock.changes?.toReversed() ?? [], ({ date }) => date);
  const lines = [...days].flatMap(([date, changes]) => {
    const parts = describeHeaderParts(changes);
    const remade = changes.some(({ tensors }) => tensors === 'all')
      ? 'all files'
      : listed
          .filter((name) => changes.some(({ tensors }) => tensors?.includes(name)))
          .map(markdownText)
          .join(', ');
    const sentences = [
      remade && `Quantized ${remade} again.`,
      parts && `Updated ${parts} in all files.`,
    ].filter(Boolean);
    return sentences.length === 0 ? [] : `- ${date}: ${sentences.join(' ')}`;
  });
  if (lines.length === 0) return '';
  return [
    '## Changes',
    'If your copy of a file is older than a change to it, download it again.',
    lines.slice(0, DAYS_MAX).join('\n'),
  ].join('\n\n');
}
