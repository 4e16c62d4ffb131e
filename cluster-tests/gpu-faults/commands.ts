/** The commands of these tests, and what is compared of their results. */

import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseEvents, type Run } from '../support/quantd.ts';

export const MODEL = 'fixtures/published/qwen3';
export const TEXT: readonly string[] = ['--ctx', '16', '--chunks', '2'];
export const BEST: readonly string[] = ['--best', '--type', 'Q4_0', ...TEXT, '--score-chunks=1'];

/** The SHA-256 of each file, by its name. */
export function readFiles(folder: string): Record<string, string> {
  const files = readdirSync(folder).filter((file) => file !== '.quantd');
  const digest = (file: string): string =>
    createHash('sha256')
      .update(readFileSync(join(folder, file)))
      .digest('hex');
  return Object.fromEntries(files.map((file) => [file, digest(file)]));
}

export function listNotices(run: Run): unknown[] {
  return parseEvents(run).flatMap(({ type, text }) => (type === 'notice' ? [text] : []));
}

/** Of the recommended file and of the plain type. */
export function listScores(run: Run): unknown[] {
  const { kld, plain } = parseEvents(run).findLast(({ type }) => type === 'recommendation') ?? {};
  if (kld === undefined) throw new Error('the run has no score');
  return [kld, plain];
}
