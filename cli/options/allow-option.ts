/** `--allow`, with which an expert accepts a file that does not behave like its model. */

import { InvalidArgumentError, Option } from 'commander';
import { defects, findDefect } from '../../proto/defects.ts';
import { names } from './option-values.ts';

export function allowOption() {
  return new Option(
    '--allow <code>',
    'make the file despite this defect, such as QD-2903 (repeatable; docs/models.md)',
  ).argParser(parseDefectCodes);
}

export function parseDefectCodes(text: string, before: readonly string[] = []): string[] {
  const codes = names(text.toUpperCase(), before);
  if (codes.every(findDefect)) return [...new Set(codes)].sort();
  const known = Object.values(defects).map(({ code }) => code);
  throw new InvalidArgumentError(`Only these errors can be allowed: ${known.join(', ')}.`);
}
