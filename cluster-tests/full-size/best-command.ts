/** The command that one PC and a cluster both run, and the file that it must make. */

import { join } from 'node:path';
import type { RunEvent } from '../../proto/events/events.ts';
import type { LoopbackHub } from '../support/hub/loopback-hub.ts';

const { QUANTD_TEST_SIZE = '26B', QUANTD_TEST_OPTIONS } = process.env;

export const SIZE: string = QUANTD_TEST_SIZE;
export const NAME = 'test-org/generated';
export const DEFAULTS: readonly string[] = ['--type', 'Q4_K_M', '--best'];
export const OPTIONS: readonly string[] = [
  ...DEFAULTS,
  ...(QUANTD_TEST_OPTIONS ?? '--chunks 8 --score-chunks 2').split(' '),
];
/** Undefined for a trial with another model or other options. */
export const KNOWN_SHA256: string | undefined =
  SIZE === '26B' && QUANTD_TEST_OPTIONS === undefined
    ? '268f22e8c61528725f919a0685376af368009f94ab8da79cb4f75e5b0b742459'
    : undefined;

export const argsFor = (hub: LoopbackHub, disk: string): string[] => [
  NAME,
  '--hub-url',
  hub.url,
  '--out',
  join(disk, 'out'),
  '--json',
];

/** A stream has one progress bar for each sweep, and calibrates in the one that follows the search. */
export function isHalfCalibrated(event: RunEvent, events: readonly RunEvent[]): boolean {
  if (event.type !== 'progress' || event.bytesDone < event.bytesTotal / 2) return false;
  if (event.stage !== 'stream') return event.stage === 'measure';
  return events.slice(0, events.indexOf(event)).some(({ type }) => type === 'mix');
}
