/**
 * Infers from the files in a folder whether a command continues the work of an earlier version.
 *
 *   the files that each version would write + those that exist ──▶ findCompatVersion
 *
 * Such a run keeps that version's results (proto/corrections.ts), unless it has `--overwrite`.
 *
 * Frozen: add no rules for versions after 0.6.0, which record their commands (../recorded-version.ts).
 */

import {
  COMPAT_VERSIONS,
  type CompatVersion,
  correctionsOf,
  parseCompatVersion,
} from '../../../proto/corrections.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { OutputRecord } from '../../../proto/formats/output-records.ts';
import { SPREAD_STATE_FILE } from '../../../proto/formats/spread-record.ts';
import { matrixName } from '../../core/importance/text-names.ts';
import { finalistFiles } from '../../core/mix/probes.ts';
import {
  listOutputFiles,
  type OutputFileName,
  type OutputsRequest,
} from '../../core/run/outputs.ts';
import { inTurns } from '../../util/in-turns.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { expectImportance } from './imatrix/run-imatrix.ts';
import type { NamedDestination } from './output-paths.ts';
import {
  type ExistingFile,
  findExisting,
  hasOtherSize,
  listJournals,
  readRecords,
} from './output-records.ts';
import type { RunPorts } from './run-ports.ts';
import { type Selection, selectCommand } from './select-outputs.ts';
import type { Session } from './session.ts';
import { hasBegunStream } from './strategy/strategy-record.ts';

// These versions wrote no record of their files. The newest comes first.
const UNRECORDED_VERSIONS: readonly (CompatVersion | undefined)[] = ['0.4.0', '0.3.0'];
// A mix of a tiny model may end this far below its size, since each tensor is a large step.
const MIX_SHARE_MIN = 0.95;

const STARTS_OVER =
  'if a run of quantd 0.4.0 or older was interrupted in this folder, its calibration starts over; to resume a --best run, add --method 2';

interface Command {
  readonly request: Pick<OutputsRequest, 'overwrite' | 'compatVersion'>;
  readonly outDir: string;
  readonly ports: RunPorts;
  readonly isRelease?: boolean;
  /** The version that the lockfile of a release in `outDir` names. */
  readonly locked?: CompatVersion | undefined;
}

/**
 * The source as the version that began the command's outputs read it.
 * @param locked that version, if a lockfile names it
 */
export async function keepEarlierResults(
  session: Session,
  command: OutputsRequest,
  latest: DescribedSource,
  destination: NamedDestination,
  locked?: CompatVersion,
): Promise<DescribedSource> {
  const { request, source, ports, drain } = session;
  const { outDir, isRelease } = destination;
  const silent = { ...session, report: () => undefined };
  const compatVersion = await findCompatVersion(
    { request, outDir, ports, locked, isRelease, source, report: session.report },
    latest,
    (described) => selectCommand(silent, command, described, destination),
  );
  if (compatVersion === request.compatVersion) return latest;
  return await describeSource(source, { ...request, compatVersion }, ports, drain);
}

/** @param select the outputs' names and sizes depend on the source's corrections */
async function findCompatVersion(
  command: Command & Pick<Session, 'source' | 'report'>,
  source: DescribedSource,
  select: (source: DescribedSource) => Promise<Selection>,
): Promise<CompatVersion | undefined> {
  const { request, outDir, ports, locked } = command;
  if (isSettled(command)) return request.compatVersion;
  const journals = await listJournals(outDir, ports);
  if (journals === undefined) return locked;
  const records = await readRecords(outDir, ports);
  // These versions have claimed an output, and were stopped before they opened it.
  const claimants: (CompatVersion | undefined)[] = [];
  let hasMix = false;
  for (const version of listCandidates([...records.values()])) {
    const wanted = await listFiles(
      select({ ...source, corrections: correctionsOf(version) }),
      ports,
    );
    const existing = await findExisting(outDir, wanted, ports);
    const isBegun = wanted.some((file) => {
      const found = existing.get(file.file);
      return found !== undefined && isMadeBy(version, file, found);
    });
    // The lockfile is out of date if this version has begun to replace the release.
    if (isBegun) return version && (locked ?? version);
    const isClaimed = wanted.some((file) => {
      const record = journals.includes(file.file) ? undefined : records.get(file.file);
      return record !== undefined && isMadeBy(version, file, { record, bytes: 0 });
    });
    if (isClaimed) claimants.push(version);
    hasMix ||= wanted.some(({ mixBytes }) => mixBytes !== undefined);
  }
  if (locked !== undefined || records.size > 0) return locked ?? claimants[0];
  return await inferUnrecorded(command, source.name, { journals, hasMix });
}

/** Versions before 0.5.0 recorded nothing, so only their files show a run that was stopped before its first output. */
async function inferUnrecorded(
  { outDir, isRelease, source, ports, report }: Command & Pick<Session, 'source' | 'report'>,
  model: string,
  { journals, hasMix }: { readonly journals: readonly string[]; readonly hasMix: boolean },
): Promise<CompatVersion | undefined> {
  const matrix = matrixName(model);
  // The imatrix of a finished command has its outputs beside it.
  const isOwnMatrix = isRelease || (hasMix && journals.every((file) => file === matrix));
  const files = [...finalistFiles(model), ...(isOwnMatrix ? [{ file: matrix }] : [])];
  if ((await findExisting(outDir, files, ports)).size > 0) return '0.4.0';
  if (await hasBegunStream(source, outDir, ports)) return '0.4.0';
  const isSpread = (await ports.openFolder(outDir).read(SPREAD_STATE_FILE)) !== undefined;
  if (hasMix && !isSpread) report({ type: 'notice', text: STARTS_OVER });
  return undefined;
}

/** The same for a command that writes a single file whose name the user has chosen. */
export async function compatVersionOfFile(
  command: Command,
  file: string,
): Promise<CompatVersion | undefined> {
  const { request, outDir, ports } = command;
  if (isSettled(command)) return request.compatVersion;
  const found = (await findExisting(outDir, [{ file }], ports)).get(file);
  if (found === undefined) return undefined;
  return found.record ? parseCompatVersion(found.record.version) : UNRECORDED_VERSIONS[0];
}

function isSettled({ request, ports }: Command): boolean {
  return (
    request.compatVersion !== undefined || request.overwrite || ports.command?.isRecorded === true
  );
}

/** Today's version and the earlier ones that may have written to the folder, the newest first. */
function listCandidates(records: readonly OutputRecord[]): (CompatVersion | undefined)[] {
  const earlier = COMPAT_VERSIONS.filter(
    (version) =>
      UNRECORDED_VERSIONS.includes(version) || records.some((record) => record.version === version),
  );
  return [undefined, ...earlier.reverse()];
}

function isMadeBy(
  version: CompatVersion | undefined,
  { mixBytes, parts = 1 }: OutputFileName,
  { record, bytes }: ExistingFile,
): boolean {
  if (record !== undefined)
    return parseCompatVersion(record.version) === version && !hasOtherSize(record, { mixBytes });
  if (!UNRECORDED_VERSIONS.includes(version)) return false;
  // Without a record, only the size of a mix tells which version's memory estimate it was made for.
  const isSized = mixBytes !== undefined && parts === 1;
  return !isSized || (bytes <= mixBytes && bytes >= MIX_SHARE_MIN * mixBytes);
}

/** The list is empty if that version would have refused the command; the run itself reports today's refusal. */
async function listFiles(
  selecting: Promise<Selection>,
  ports: RunPorts,
): Promise<readonly OutputFileName[]> {
  try {
    const { described, model, outputs } = await selecting;
    const importance = await expectImportance(outputs.request, undefined, described, ports);
    return await inTurns(listOutputFiles(outputs, model, importance), ports.clock);
  } catch (error) {
    if (error instanceof FaultError) return [];
    throw error;
  }
}
