/** The command that one PC and a cluster both run; both must make the same file. */

import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RunEvent } from '../../proto/events/events.ts';
import { root } from '../support/built.ts';
import type { LoopbackHub } from '../support/hub/loopback-hub.ts';

const { QUANTD_TEST_SIZE = '26B', QUANTD_TEST_OPTIONS } = process.env;

export const SIZE: string = QUANTD_TEST_SIZE;
export const NAME = 'test-org/generated';
export const DEFAULTS: readonly string[] = ['--type', 'Q4_K_M', '--best'];
export const OPTIONS: readonly string[] = [
  ...DEFAULTS,
  ...(QUANTD_TEST_OPTIONS ?? '--chunks 8 --score-chunks 2').split(' '),
];

/** Records the digest of a part's file. @returns the digest that the other part got at this commit, if it has run */
export function exchangeDigest(
  part: 'one-pc' | 'three-machines',
  sha256: string,
): string | undefined {
  const commit = execFileSync('git', ['rev-parse', 'HEAD'], { cwd: root, encoding: 'utf8' });
  const key = hash('sha256', [commit, SIZE, ...OPTIONS].join(' '));
  const folder = join(root, 'build', 'full-size-digests', key);
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, part), sha256);
  const other = readdirSync(folder).find((name) => name !== part);
  if (other !== undefined) return readFileSync(join(folder, other), 'utf8');
  console.log('the file is not compared yet: the other part has not run at this commit');
  return undefined;
}

export const argsFor = (hub: LoopbackHub, disk: string): string[] => [
  NAME,
  '--hub-url',
  hub.url,
  '--out',
  join(disk, 'out'),
  '--json',
];

/** The run also makes an mmproj file, which it may report first. */
export function findBestFile(
  events: readonly RunEvent[],
): Extract<RunEvent, { readonly type: 'output' }> {
  const outputs = events.filter((event) => event.type === 'output');
  const best = outputs.find(({ path }) => path.endsWith('_MIXR.gguf'));
  if (best === undefined) throw new Error('the run reported no best file');
  return best;
}

/** A stream has one progress bar for each sweep, and calibrates in the one that follows the search. */
export function isHalfCalibrated(event: RunEvent, events: readonly RunEvent[]): boolean {
  if (event.type !== 'progress' || event.bytesDone < event.bytesTotal / 2) return false;
  if (event.stage !== 'stream') return event.stage === 'measure';
  return events.slice(0, events.indexOf(event)).some(({ type }) => type === 'mix');
}
