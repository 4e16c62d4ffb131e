/**
 * Brings a release up to date with its source and the user's changes, and publishes it.
 *
 *   open-base.ts ──▶ update-request.ts ──▶ release.ts, which carries what it can ──▶ publish.ts ──▶ the next batch
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { UpdateRequest } from '../../../proto/requests/requests.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import {
  type Entry,
  findNames,
  listAdded,
  listRemaining,
} from '../../core/release/update/change-types.ts';
import { updateFaults } from '../../core/release/update/faults.ts';
import type { Updating } from '../release/carry/plan-carrying.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { release } from '../release/release.ts';
import { Progress } from '../shared/progress.ts';
import { describeUpdate } from './describe-update.ts';
import { type Base, openBase, syncFolder } from './open-base.ts';
import { requestOfUpdate } from './update-request.ts';
import { type UpdatePorts, upload, withOneEnd } from './upload.ts';

// `--remove` takes these besides types.
const COMPANIONS = ['mmproj', 'mtp'];

/** @throws FaultError if the update cannot finish; the same request resumes it */
export function update(
  request: UpdateRequest,
  ports: UpdatePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  return withOneEnd(report, ports.clock, async (tell) => {
    const { outDir, postponed } = await updateOnce(request, undefined, ports, tell, drain);
    await addBatches(request, outDir, postponed, ports, tell, drain);
  });
}

/** Adds what an earlier batch has postponed. Each batch is an update of the one before. */
export async function addBatches(
  first: Pick<
    UpdateRequest,
    'source' | 'base' | 'hub' | 'keepSource' | 'out' | 'publish' | 'allow'
  > &
    Partial<Pick<UpdateRequest, 'dryRun' | 'overwrite'>>,
  outDir: string,
  entries: readonly Entry[],
  ports: UpdatePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const { source, base, hub, keepSource, out, publish, allow, overwrite = false } = first;
  const request: UpdateRequest = {
    kind: 'update',
    release: outDir,
    source,
    base,
    hub,
    keepSource,
    out,
    publish,
    allow,
    add: [],
    remove: [],
    overrideKv: [],
    calibration: [],
    overwrite: false,
    confirmed: true,
  };
  for (let left = first.dryRun ? [] : entries; left.length > 0;) {
    const batch = { entries: left, replacesFiles: overwrite };
    left = (await updateOnce(request, batch, ports, report, drain)).postponed;
  }
}

interface LaterBatch {
  readonly entries: readonly Entry[];
  /** Whether the folder may still have files of the release that the first batch has replaced. */
  readonly replacesFiles: boolean;
}

async function updateOnce(
  asked: UpdateRequest,
  batch: LaterBatch | undefined,
  ports: UpdatePorts,
  report: Report,
  drain: AbortSignal,
): Promise<{ readonly outDir: string; readonly postponed: readonly Entry[] }> {
  const base = await openBase(asked, ports, drain);
  const { lockFile, outDir, hub, target } = base;
  const publishing = target && asked.publish && { ...asked.publish, repository: target.repository };
  await checkAllowed(asked, base, publishing !== undefined, ports);
  const { entries, removed } = listChanges(asked, base, batch, report);
  const context = { report, progress: new Progress(ports.clock, report), drain };
  const synced = asked.dryRun ? undefined : await syncFolder(base, ports, context);
  const documents = synced?.local ?? base.documents;
  const { request, missingInputs } = await requestOfUpdate(
    asked,
    lockFile,
    documents,
    entries,
    ports,
    drain,
  );
  let needsUpload = base.isUnpublished || !base.documents.isOnHub;
  const updating: Updating = {
    earlier: { lockFile, outDir, local: synced?.local ?? base.local, hub },
    isNamed: lockFile.lock.calibration?.privateTexts === undefined,
    remakes: asked.overwrite,
    keepsHead: !asked.remove.includes('mtp'),
    hasInputs: missingInputs === undefined,
    onPlanned: (work, check, { source }) => {
      const plan = describeUpdate(base, request, removed, { work, check, source });
      if (batch === undefined) report({ type: 'update', ...plan });
      if (work.hasRun && missingInputs && !asked.dryRun) throw missingInputs;
      needsUpload ||= !plan.isCurrent;
      return !plan.isCurrent && !asked.isCheck;
    },
  };
  // A lockfile that lacked the postponed types of a rebuild could not say which they were.
  const inBatches = publishing?.deleteUploaded === true && !asked.overwrite;
  const wanted = batch?.replacesFiles ? { ...request, overwrite: true } : request;
  const postponed = await release(wanted, ports, report, drain, { updating, inBatches });
  if (publishing !== undefined && needsUpload && !asked.dryRun) {
    const uploading = { outDir, publishing, hub: asked.hub, adopted: synced?.adopted };
    await upload({ ...uploading, isLast: postponed.length === 0 }, ports, report, drain);
  }
  return { outDir, postponed };
}

/** @throws FaultError otherSigner, notConfirmed, noToken */
async function checkAllowed(
  { signer: trusted, isCheck, dryRun, confirmed, hub }: UpdateRequest,
  { signer }: Base,
  publishes: boolean,
  ports: UpdatePorts,
): Promise<void> {
  const own = peerIdOf((await ports.identity()).publicKey);
  if (!isCheck && signer !== own && signer !== trusted) {
    const hint = `if you trust that key, add --signer ${signer}`;
    throw new FaultError(updateFaults.otherSigner, { key: signer, hint });
  }
  if (dryRun || !publishes) return;
  if (hub?.token === undefined) throw new FaultError(publishFaults.noToken);
  const hint = 'add --yes to publish the update, or --no-publish to change only the folder';
  if (!confirmed) throw new FaultError(publishFaults.notConfirmed, { hint });
}

/** @throws FaultError unknownType, nothingLeft, unknownFtype */
function listChanges(
  { add, remove, isPlain }: UpdateRequest,
  { lockFile: { lock }, hub }: Base,
  batch: LaterBatch | undefined,
  report: Report,
): { readonly entries: readonly Entry[]; readonly removed: readonly string[] } {
  const types = remove.filter((name) => !COMPANIONS.includes(name));
  const names = findNames(lock, types, hub?.lockFile?.lock, (text) =>
    report({ type: 'notice', text }),
  );
  const added = batch?.entries ?? listAdded(lock, add, isPlain === true);
  const entries = [...listRemaining(lock, names), ...added];
  if (entries.length === 0) throw new FaultError(updateFaults.nothingLeft);
  const hasCompanion = (name: string): boolean =>
    COMPANIONS.includes(name) && lock.outputs.some(({ file }) => file.startsWith(`${name}-`));
  return { entries, removed: [...names, ...remove.filter(hasCompanion)] };
}
