/**
 * Identifies the quantd build that made a release, and how to get it.
 *
 *   LockFile ──▶ producerOf ──▶ Build ──▶ compareProducer ──▶ a warning if it is not this build
 */

import { type Build, buildText, howToGet } from '../../../proto/build.ts';
import type { LockFile } from '../../../proto/formats/lockfile.ts';
import { releaseFaults } from './faults.ts';
import { type Finding, warning } from './findings.ts';

export function producerOf({ lock, run }: Pick<LockFile, 'lock' | 'run'>): Build {
  return { version: lock.quantd, commit: run.commit };
}

export function producerHint(file: LockFile): string {
  const producer = producerOf(file);
  return `use quantd ${producer.version}, which made it: ${howToGet(producer)}`;
}

export function compareProducer(file: LockFile, own: Build): Finding[] {
  const producer = producerOf(file);
  if (producer.version === own.version) return [];
  const why = `${buildText(producer)}; this is ${buildText(own)}`;
  const hint = `if something below differs, build that one: ${howToGet(producer)}`;
  return [warning(releaseFaults.otherVersion, { why, hint })];
}
