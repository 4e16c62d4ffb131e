/**
 * Brings a release up to date with its source and the user's changes, and publishes it.
 *
 *   open-base.ts ──▶ update-request.ts ──▶ release.ts, which carries what it can ──▶ publish.ts ──▶ the next batch
 */

import { shellWord } from '../../../proto/encoding/escape.ts';
import type { Report } from '../../../proto/events/events.ts';
import { FaultError, isOneOf } from '../../../proto/fault.ts';
import type { Publishing } from '../../../proto/requests/publishing.ts';
import type { UpdateRequest } from '../../../proto/requests/requests.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import { rowsOf } from '../../core/release/card/card-rows.ts';
import { CARD_FILE } from '../../core/release/card/card-text.ts';
import {
  type Entry,
  findNames,
  listAdded,
  listRemaining,
} from '../../core/release/update/change-types.ts';
import { updateFaults } from '../../core/release/update/faults.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { editRelease, isEdit } from '../release/carry/edit-release.ts';
import type { Updating } from '../release/carry/plan-carrying.ts';
import { listWrittenFiles } from '../release/guarded-folder.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { release } from '../release/release.ts';
import type { RunContext } from '../runs/run-ports.ts';
import { Progress } from '../shared/progress.ts';
import { type Origin, repositoryOf } from '../shared/source-origin.ts';
import { describeEdit, describeUpdate } from './describe-update.ts';
import { type Base, openBase, syncFolder } from './open-base.ts';
import { requestOfUpdate } from './update-request.ts';
import { planEarly, type UpdatePorts, upload, withOneEnd } from './upload.ts';

const NEEDING_TENSORS = [
  updateFaults.otherTensors,
  updateFaults.computingKey,
  updateFaults.otherFile,
];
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

interface Outcome {
  readonly outDir: string;
  readonly postponed: readonly Entry[];
}

/** `--overwrite` allows new tensors, but asks for none. */
async function updateOnce(
  asked: UpdateRequest,
  batch: LaterBatch | undefined,
  ports: UpdatePorts,
  report: Report,
  drain: AbortSignal,
): Promise<Outcome> {
  const base = await openBase(asked, batch !== undefined, ports, drain);
  const publishing = base.target &&
    asked.publish && { ...asked.publish, repository: base.target.repository };
  await checkAllowed(asked, base, publishing !== undefined, ports);
  const changes = listChanges(asked, base, batch, report);
  let isPlanned = false;
  const tell: Report = (event) => {
    isPlanned ||= event.type === 'update';
    report(event);
  };
  const context = { report: tell, progress: new Progress(ports.clock, report), drain };
  const local = asked.dryRun ? undefined : await syncFolder(base, ports, context);
  const update = { asked, batch, base, publishing, local, ...changes };
  const made = await makeRelease(update, false, ports, context).catch((error: unknown) => {
    if (!(error instanceof FaultError) || drain.aborted) throw error;
    if (asked.overwrite && isOneOf(error.kind, NEEDING_TENSORS))
      return makeRelease(update, true, ports, context);
    if (isPlanned || !isEdit(asked) || error.kind === updateFaults.otherFile) throw error;
    return editInstead(update, error, ports, context);
  });
  const { outDir, isUnpublished, documents } = base;
  const { postponed, isCurrent } = made;
  // The folder's card may have been edited.
  const needsUpload = !isCurrent || isUnpublished || !documents.isOnHub;
  if (publishing !== undefined && needsUpload && !asked.dryRun) {
    const settled = { isLast: postponed.length === 0, agreed: new Map() };
    await upload({ outDir, publishing, hub: asked.hub, ...settled }, ports, report, drain);
  }
  return { outDir, postponed };
}

interface Update extends ReturnType<typeof listChanges> {
  readonly asked: UpdateRequest;
  readonly batch: LaterBatch | undefined;
  readonly base: Base;
  readonly publishing: Publishing | undefined;
  /** The folder, once it holds the base; undefined in a dry run. */
  readonly local: ReleaseFolder | undefined;
}

interface Made {
  readonly postponed: readonly Entry[];
  readonly isCurrent: boolean;
}

async function makeRelease(
  update: Update,
  remakes: boolean,
  ports: UpdatePorts,
  { report, drain }: RunContext,
): Promise<Made> {
  const { asked, batch, base, publishing, local, entries, removed } = update;
  const { lockFile, outDir, hub } = base;
  const { request, missingInputs } = await requestOfUpdate(
    { ...asked, overwrite: remakes },
    lockFile,
    local ?? base.documents,
    entries,
    ports,
    drain,
  );
  let isCurrent = true;
  const updating: Updating = {
    earlier: { lockFile, outDir, local: local ?? base.local, hub },
    isNamed: lockFile.lock.calibration?.privateTexts === undefined,
    remakes,
    keepsHead: !asked.remove.includes('mtp'),
    hasInputs: missingInputs === undefined,
    onPlanned: async (work, check, { source }) => {
      // The second attempt reports its own plan.
      if (check.why !== undefined && (asked.overwrite || isEdit(asked))) return true;
      const origin = repositoryOf(source.merged?.adapter ?? source);
      const plan = describeUpdate(base, request, removed, { work, check, origin });
      if (batch === undefined) report({ type: 'update', ...plan });
      if (batch === undefined) await checkCommit(update, origin, ports, { report, drain });
      if (work.hasRun && missingInputs && !asked.dryRun) throw missingInputs;
      ({ isCurrent } = plan);
      return !isCurrent && !asked.isCheck;
    },
  };
  const inBatches = publishing?.deleteUploaded === true;
  const wanted = batch?.replacesFiles ? { ...request, overwrite: true } : request;
  const postponed = await release(wanted, ports, report, drain, { updating, inBatches });
  return { postponed, isCurrent };
}

/** @param cause why the release cannot follow its source */
async function editInstead(
  update: Update,
  cause: FaultError,
  ports: UpdatePorts,
  context: RunContext,
): Promise<Made> {
  const { base, local, removed } = update;
  const { what, why } = cause.toMessage();
  const text = `the release does not follow its source this time, and its GGUFs stay as they are: ${why ?? what}`;
  context.report({ type: 'notice', text });
  context.report({ type: 'update', ...describeEdit(base, removed) });
  await checkCommit(update, base.lockFile.lock.source, ports, context);
  const edit = { ...update, earlier: { ...base, local }, repository: base.target?.repository };
  if (local !== undefined) await editRelease(edit, ports, context);
  return { postponed: [], isCurrent: false };
}

/** The card is no conflict, since the folder takes over its edits. `--check` only names what is in the way. */
async function checkCommit(
  { asked, base: { outDir, target, hub, lockFile }, publishing, entries, removed }: Update,
  source: Origin,
  ports: UpdatePorts,
  { report, drain }: Pick<RunContext, 'report' | 'drain'>,
): Promise<void> {
  if (target === undefined || publishing === undefined) return;
  const { lock } = lockFile;
  const gone = rowsOf(lock).flatMap(({ name, files }) => (removed.includes(name) ? files : []));
  const files = [
    ...listWrittenFiles(lockFile).filter((file) => file !== CARD_FILE && !gone.includes(file)),
    ...entries.map(({ name }) => `${lock.model.name}-${name}.gguf`),
  ];
  const origins = { ...lock, source };
  const seen = hub && { lock: hub.lockDigest };
  const upcoming = { outDir, target, hub, seen, publishing, files, origins, overwrite: false };
  const { fault } = await planEarly(upcoming, ports, report, drain);
  if (fault === undefined) return;
  const { what, why = '' } = fault.toMessage();
  if (asked.isCheck)
    return report({ type: 'notice', text: `${target.repository}: ${what}: ${why}` });
  if (fault.kind !== publishFaults.foreignFiles) throw fault;
  const hint = `to replace them, repeat this with --no-publish, and then run quantd publish ${shellWord(outDir)} --overwrite`;
  throw new FaultError(fault.kind, { ...fault.detail, hint });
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
