/**
 * Turns a release and the user's changes into the request that makes its next state.
 *
 *   lockfile + UpdateRequest + entries ──▶ requestOfUpdate ──▶ ReleaseRequest
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockFile, PureLock } from '../../../proto/formats/lockfile.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type { ReleaseRequest, UpdateRequest } from '../../../proto/requests/requests.ts';
import { parseKeyOverride } from '../../core/plan/key-overrides.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { requestFromLock, textsOf } from '../../core/release/rebuild.ts';
import { type Entry, withEntries } from '../../core/release/update/change-types.ts';
import { updateFaults } from '../../core/release/update/faults.ts';
import { changesComputation, isMeasured } from '../../core/release/update/same-measurement.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { findInputs } from '../release/locked-inputs.ts';
import { findSource } from '../release/origin.ts';
import type { ReleasePorts } from '../release/release-ports.ts';

export interface ResolvedUpdate {
  readonly request: ReleaseRequest;
  /** Why the texts or the given imatrix cannot be read here. New headers need neither. */
  readonly missingInputs: FaultError | undefined;
}

/** @throws FaultError noSource, computingKey */
export async function requestOfUpdate(
  update: UpdateRequest,
  lockFile: LockFile,
  documents: ReleaseFolder,
  entries: readonly Entry[],
  ports: ReleasePorts,
  signal: AbortSignal,
): Promise<ResolvedUpdate> {
  const { lock } = lockFile;
  const { hub, keepSource, overwrite, dryRun } = update;
  const source = update.source ?? (await findSource(lockFile, ports));
  const hint = 'say where the model is now: quantd update RELEASE --source SOURCE';
  if (source === undefined) throw new FaultError(releaseFaults.noSource, { hint });
  const base = update.base ?? pinned(lock.base);
  const { missingInputs, ...inputs } = await locateInputs(update, lock, documents, ports, signal);
  const paths = { ...inputs, source: { source, base, hub, keepSource }, out: update.out };
  const locked = withEntries(requestFromLock(lock, paths), entries);
  const [{ calibration }, { options }] = [locked, lock];
  const request: ReleaseRequest = {
    ...locked,
    // Each twin is an entry by now.
    refine: undefined,
    measuredKeys: undefined,
    allow: [...new Set([...(options.allow ?? []), ...(update.allow ?? [])])],
    chatTemplate:
      update.chatTemplate === null ? undefined : (update.chatTemplate ?? options.chatTemplate),
    by: update.by ?? options.by,
    metadata: update.metadata ? { ...options.metadata, ...update.metadata } : options.metadata,
    overrideKv: joinOverrides(lock, update),
    mmproj: update.remove.includes('mmproj') ? [] : options.mmproj,
    // The lockfile's counts of tokens belong to the template that it was calibrated with.
    calibration: overwrite && calibration ? withoutCounts(calibration) : calibration,
    card: update.card,
    addRebuilt: update.addRebuilt,
    overwrite,
    dryRun,
  };
  return { request, missingInputs };
}

function pinned(base: PureLock['base']): string | undefined {
  return base?.repository && `${HUB_PREFIX}${base.repository}@${base.commit ?? 'main'}`;
}

async function locateInputs(
  { calibration }: UpdateRequest,
  lock: PureLock,
  documents: ReleaseFolder,
  ports: ReleasePorts,
  signal: AbortSignal,
) {
  try {
    const { texts, imatrix } = await findInputs(lock, documents, { calibration }, ports, signal);
    const file = [...texts, imatrix ?? ''].find((path) => path.startsWith(HUB_PREFIX));
    const notHere = new FaultError(releaseFaults.otherInput, { file, why: 'it is on the hub' });
    return { texts, imatrix, missingInputs: file === undefined ? undefined : notHere };
  } catch (error) {
    if (!(error instanceof FaultError) || error.kind !== releaseFaults.privateTexts) throw error;
    return {
      texts: textsOf(lock).map(({ name }) => name),
      imatrix: undefined,
      missingInputs: error,
    };
  }
}

/** A new value replaces the one that the release has for its key. */
function joinOverrides(lock: PureLock, { overrideKv, overwrite }: UpdateRequest): string[] {
  const { overrideKv: locked } = lock.options;
  const added = overrideKv.filter((text) => !locked.includes(text));
  const keys = added.map((text) => parseKeyOverride(text).key);
  const key = keys.find(changesComputation);
  if (key !== undefined && isMeasured(lock) && !overwrite)
    throw new FaultError(updateFaults.computingKey, { key });
  return [...locked.filter((text) => !keys.includes(parseKeyOverride(text).key)), ...added];
}

function withoutCounts(calibration: NonNullable<ReleaseRequest['calibration']>) {
  return { ...calibration, files: calibration.files.map(({ tokens, ...file }) => file) };
}
