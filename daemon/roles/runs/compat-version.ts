/**
 * Finds out whether a command repeats one that an earlier version began or finished.
 *
 *   the files that each version would write + those that exist ──▶ findCompatVersion
 *
 * Such a run keeps that version's results (proto/corrections.ts), unless it has `--overwrite`.
 */

import { type CompatVersion, correctionsOf } from '../../../proto/corrections.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import {
  type ExistingFile,
  findExisting,
  hasOtherSize,
  recordedVersion,
  type WantedFile,
} from './output-records.ts';
import { wantedOutputs } from './preflight.ts';
import { blankImportance } from './run-importance.ts';
import type { Run, RunPorts } from './run-ports.ts';

const NEWEST_FIRST = [undefined, '0.4.0', '0.3.0'] as const;
// A mix of a tiny model may end this far below its size, since each tensor is a large step.
const MIX_SHARE_MIN = 0.95;

interface Command {
  readonly request: Pick<Run['request'], 'overwrite' | 'compatVersion'>;
  readonly outDir: string;
  readonly ports: RunPorts;
  /** The version that the lockfile of a release in `outDir` names. */
  readonly locked?: CompatVersion | undefined;
}

/** @param openRun opens the run silently; the outputs' names and sizes depend on the source's corrections */
export async function findCompatVersion(
  { request, outDir, ports, locked }: Command,
  source: DescribedSource,
  openRun: (source: DescribedSource) => Promise<Run>,
): Promise<CompatVersion | undefined> {
  if (request.compatVersion !== undefined || request.overwrite) return request.compatVersion;
  if (!(await hasJournals(outDir, ports))) return locked;
  for (const version of NEWEST_FIRST) {
    const wanted = await filesOf(openRun({ ...source, corrections: correctionsOf(version) }));
    const existing = await findExisting(outDir, wanted, ports);
    const isBegun = wanted.some((file) => {
      const found = existing.get(file.file);
      return found !== undefined && isMadeBy(version, file, found);
    });
    // The lockfile is out of date if this version has begun to replace the release.
    if (isBegun) return version && (locked ?? version);
  }
  return locked;
}

/** The same for a command that writes a single file whose name the user has chosen. */
export async function compatVersionOfFile(
  { request, outDir, ports }: Command,
  file: string,
): Promise<CompatVersion | undefined> {
  if (request.compatVersion !== undefined || request.overwrite) return request.compatVersion;
  const found = (await findExisting(outDir, [{ file }], ports)).get(file);
  return found && NEWEST_FIRST.find((version) => isMadeBy(version, { file }, found));
}

function isMadeBy(
  version: CompatVersion | undefined,
  { mixBytes, parts = 1 }: WantedFile,
  { record, bytes }: ExistingFile,
): boolean {
  if (record !== undefined)
    return recordedVersion(record) === version && !hasOtherSize(record, { mixBytes });
  if (version === undefined) return false;
  // Without a record, only the size of a mix tells which version's memory estimate it was made for.
  const isSized = mixBytes !== undefined && parts === 1;
  return !isSized || (bytes <= mixBytes && bytes >= MIX_SHARE_MIN * mixBytes);
}

async function hasJournals(outDir: string, { openFolder }: RunPorts): Promise<boolean> {
  const bytes = await openFolder(`${outDir}/.quantd`)
    .allocatedBytes()
    .catch(() => 0);
  return bytes > 0;
}

/** None if that version would have refused the command; the run itself reports today's refusal. */
async function filesOf(opening: Promise<Run>): Promise<readonly WantedFile[]> {
  try {
    const run = await opening;
    return wantedOutputs(run, await blankImportance(run));
  } catch (error) {
    if (error instanceof FaultError) return [];
    throw error;
  }
}
