/**
 * Removes files from a release, or changes its card, when the source is gone or has other weights.
 *
 *   the lockfile + the header of a remaining file ──▶ editRelease ──▶ card, lockfile, signature
 *
 * No GGUF changes. The card then lacks what only the source could tell, so `reproduce` compares just the GGUFs.
 */

import { FaultError } from '../../../../proto/fault.ts';
import {
  EARLIER_FOLDER,
  LOCK_SCHEMA,
  type LockedOutput,
  type LockFile,
  type PureLock,
} from '../../../../proto/formats/lockfile.ts';
import { HUB_PREFIX } from '../../../../proto/hub-name.ts';
import type { UpdateRequest } from '../../../../proto/requests/requests.ts';
import { peerIdOf } from '../../../core/membership/peer-id.ts';
import { renderRecipe } from '../../../core/recipe/render-recipe.ts';
import { PICTURE_FILE } from '../../../core/release/card/card-chart.ts';
import { rowsOf } from '../../../core/release/card/card-rows.ts';
import {
  CARD_FILE,
  checkSection,
  decodeCard,
  splitCard,
} from '../../../core/release/card/card-text.ts';
import { sourceCardOf, statedHead } from '../../../core/release/card/source-card.ts';
import { requestFromLock } from '../../../core/release/rebuild.ts';
import { RECIPE_FILE } from '../../../core/release/shell.ts';
import { type Entry, withEntries } from '../../../core/release/update/change-types.ts';
import { updateFaults } from '../../../core/release/update/faults.ts';
import { describeHeaders } from '../../inputs/open-layout.ts';
import type { RunContext } from '../../runs/run-ports.ts';
import { AttestationLog } from '../attestation-log.ts';
import { DigestedFolder } from '../digested-folder.ts';
import { gatherComparisons } from '../gather-comparisons.ts';
import { guardFolder } from '../guarded-folder.ts';
import { gatherClaims } from '../rebuilders.ts';
import { inheritedKeys, putCard, readOwnCard, writeCard } from '../release-card.ts';
import type { ReleasePorts } from '../release-ports.ts';
import { writeLock } from '../write-lock.ts';
import { keepFile, keepMeasurement, putEarlierLocks } from './carried-inputs.ts';
import { type EarlierRelease, findKept, readLockedHeader } from './earlier-release.ts';

export interface Edit {
  readonly asked: UpdateRequest;
  readonly earlier: EarlierRelease;
  readonly repository: string | undefined;
  /** The entries that remain, and the names of those that go. */
  readonly entries: readonly Entry[];
  readonly removed: readonly string[];
}

/** Whether an update asks for nothing that needs the source. */
export function isEdit(asked: UpdateRequest): boolean {
  const { add, overrideKv, source, chatTemplate, by, metadata, addRebuilt, overwrite } = asked;
  const hasOthers = [source, chatTemplate, by, metadata, addRebuilt].some((is) => is !== undefined);
  const hasEdits = asked.remove.length > 0 || asked.card !== undefined;
  return hasEdits && !hasOthers && !overwrite && add.length + overrideKv.length === 0;
}

/** @throws FaultError if quantd's section of the card was edited, or a remaining file is lost */
export async function editRelease(
  edit: Edit,
  ports: ReleasePorts,
  context: Pick<RunContext, 'report' | 'drain'>,
): Promise<void> {
  const [{ lockFile, outDir }, { report }] = [edit.earlier, context];
  const { lock: existing, run } = lockFile;
  const folder = new DigestedFolder(guardFolder(outDir, lockFile, report, ports), ports.kernels);
  const card = decodeCard(CARD_FILE, (await folder.raw.read(CARD_FILE)) ?? new Uint8Array());
  checkSection(card, existing.card ?? '', ports.sha256);
  const { section = '' } = splitCard(card);
  const own = await readOwnCard(edit.asked, ports);
  const key = await ports.identity();
  const signer = { ...ports, own: peerIdOf(key.publicKey) };
  const claims = await gatherClaims([], listRemaining(lockFile, edit.removed), folder.raw, signer);
  const made = { plan: undefined, carried: claims.outputs };
  const guests = await gatherComparisons(made, [], [existing, existing], folder.raw);
  const where = { folder, outDir, existing, own, report, guests };
  if (edit.removed.length === 0) return await writeCard({ lock: existing, section }, where, ports);
  const { model } = await describeRemaining(edit, claims.outputs, ports, context.drain);
  const lock = await lockRemaining(edit, claims, folder, ports.build.version);
  const facts = {
    lock,
    model,
    source: sourceCardOf(statedHead(undefined, inheritedKeys(model))),
    licenseFile: existing.files.find(({ file }) => file === 'LICENSE')?.file,
    programUrl: ports.programUrl,
    coverage: lock.measured?.coverage,
    perplexity: lock.measured?.perplexity,
    earlierSection: section,
  };
  const whole = { ...lock, card: await putCard(facts, where, ports), files: folder.files };
  const { text: attestations } = await new AttestationLog(folder.raw, key).text(undefined, true);
  const isNamed = existing.calibration?.privateTexts === undefined;
  const signed = { key, model, isNamed, attestations, rebuilt: claims.text, offloaded: guests };
  const ofRun = { source: run.source, existing: lockFile, seconds: run.seconds, peers: [] };
  await writeLock(whole, { ...signed, ...ofRun, isEdited: true }, folder.raw, ports);
  report({ type: 'release', path: outDir, files: whole.files.length, peer: signer.own });
}

function listRemaining({ lock }: LockFile, removed: readonly string[]): LockedOutput[] {
  const gone = rowsOf(lock).flatMap(({ name, files }) => (removed.includes(name) ? files : []));
  const isCompanion = (file: string): boolean =>
    removed.some((name) => file.startsWith(`${name}-`));
  return lock.outputs.filter(({ file }) => !gone.includes(file) && !isCompanion(file));
}

async function describeRemaining(
  { asked: { hub }, earlier, repository }: Edit,
  outputs: readonly LockedOutput[],
  ports: ReleasePorts,
  signal: AbortSignal,
) {
  const kept = new Map(
    (await findKept(earlier)).map(({ locked, folder }) => [locked.file, folder]),
  );
  const lost = outputs.find(({ file }) => !kept.has(file))?.file;
  if (lost !== undefined)
    throw new FaultError(updateFaults.otherFile, { file: lost, why: 'it is missing' });
  const local = outputs.filter(({ file }) => !kept.get(file)?.isOnHub);
  for (const output of local) await readLockedHeader(output, { ...earlier, hub: undefined }, ports);
  const file = outputs[0]?.file ?? '';
  const place = kept.get(file)?.isOnHub ? `${HUB_PREFIX}${repository}` : earlier.outDir;
  const source = `${place}/${file}`;
  const request = requestFromLock(earlier.lockFile.lock, {
    source: { source, hub },
    texts: [],
    imatrix: undefined,
    out: '',
  });
  return await describeHeaders(request, ports, signal);
}

/** Also lists the other files of the release in `folder`. */
async function lockRemaining(
  { earlier: { lockFile }, entries, removed }: Edit,
  { outputs, keys }: Awaited<ReturnType<typeof gatherClaims>>,
  folder: DigestedFolder,
  version: string,
): Promise<Omit<PureLock, 'files'>> {
  const { files, ...lock } = lockFile.lock;
  const { types, recipe } = withEntries(lock.options, entries);
  const mmproj = removed.includes('mmproj') ? [] : lock.options.mmproj;
  if (recipe !== undefined) await folder.put(RECIPE_FILE, renderRecipe(recipe.plain));
  const measurement = await keepMeasurement(lockFile.lock, folder);
  const earlier = await putEarlierLocks(lockFile.lock, outputs, version, folder);
  const written = [RECIPE_FILE, PICTURE_FILE, ...folder.files.map(({ file }) => file)];
  for (const { file } of files)
    if (!written.includes(file) && !file.startsWith(EARLIER_FOLDER))
      await keepFile(lockFile.lock, file, folder);
  return {
    ...lock,
    ...measurement,
    schema: LOCK_SCHEMA,
    quantd: version,
    options: { ...lock.options, types, recipe, mmproj, refine: undefined },
    inputs: lock.quantd === version ? lock.inputs : undefined,
    mtp: removed.includes('mtp') ? undefined : lock.mtp,
    rebuilt: keys || undefined,
    earlier,
    outputs: [...outputs],
  };
}
