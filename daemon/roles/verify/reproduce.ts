/**
 * Rebuilds a release from its lockfile, on any machines, and compares the result.
 *
 *   ReproduceRequest ──▶ inputs compared ──▶ release.ts rebuilds it ──▶ every byte compared
 *
 * Of another version's release only the tensors must be the same. A difference counts only if no graphics card took part.
 * The folder of the result stays until the comparison has ended, so that the same command can resume.
 */

import type { EventOf, Report, RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import {
  LOCK_BYTES_MAX,
  LOCK_FILE,
  type LockFile,
  type PureLock,
} from '../../../proto/formats/lockfile.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type { ReproduceRequest } from '../../../proto/requests/release-requests.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import { signClaim, statementOf } from '../../core/release/claims.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { type Finding, messageOf } from '../../core/release/findings.ts';
import { producerHint } from '../../core/release/producer.ts';
import { pureFiles, readLock } from '../../core/release/read-lock.ts';
import {
  folderName,
  type RebuildPaths,
  requestFromLock,
  textsOf,
} from '../../core/release/rebuild.ts';
import { checkSignature, SIGNATURE_BYTES_MAX, type Verify } from '../../core/release/signature.ts';
import { otherHeaders, otherKeys } from '../../core/release/verify/compare-headers.ts';
import { compareTensors, compareWhole } from '../../core/release/verify/compare-rebuilt.ts';
import { checkContracts, otherContract } from '../../core/release/verify/contracts.ts';
import type { RebuildFolder, ReleaseFolder } from '../../ports/release.ts';
import { Unconfirmed } from '../gpu/faults.ts';
import { encoded } from '../release/digested-folder.ts';
import { readExistingLock } from '../release/existing-release.ts';
import { listWrittenFiles } from '../release/guarded-folder.ts';
import { openPlace } from '../release/hub-release.ts';
import { findInputs } from '../release/locked-inputs.ts';
import { release } from '../release/release.ts';
import { readHeader, readWhole } from '../release/release-documents.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import { outputFaults } from '../shared/faults.ts';
import { checkFreeSpace } from '../shared/free-space.ts';
import { Progress } from '../shared/progress.ts';
import { compareInputs } from './compare-inputs.ts';
import { readEarlierLocks } from './earlier-locks.ts';
import { checkRules } from './plan-again.ts';
import { type FileChecked, verifyFiles } from './verify-file.ts';

export interface ReproducePorts extends ReleasePorts {
  /** `release`: the name of the release's folder; `id`: identifies the result. */
  readonly openRebuild: (directory: string, release: string, id: string) => Promise<RebuildFolder>;
}

type Done = EventOf<'done'>;

// In the directory of the result, for the texts and the imatrix of a release on a hub.
const DOWNLOADS_FOLDER = '.quantd-inputs';
// Enough to tell folders in one place apart.
const ID_DIGITS = 8;

/**
 * @throws FaultError for the first input that differs; notReproduced if the result differs; other
 *   faults stop the run, and the same command resumes it
 */
export async function reproduce(
  request: ReproduceRequest,
  ports: ReproducePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const tell = (findings: readonly Finding[]): void => {
    for (const finding of findings) {
      report({ type: 'finding', severity: finding.severity, ...messageOf(finding) });
    }
  };
  const startMs = ports.clock.now();
  const folder = await openPlace(request.release, request.hub, ports, drain);
  const lockFile = await readSigned(folder, ports.verify, tell);
  const { lock } = lockFile;
  const name = folderName(lock);
  if (request.attest !== undefined) await checkAttestFile(request.attest, ports);
  const makers = [...(await readEarlierLocks(folder, lock, ports.verify)), lockFile];
  for (const maker of makers) tell(checkContracts(maker, ports));
  // The version that has made the tensors is the one that can make them again.
  const [maker = lockFile] = makers;
  const id = ports.sha256(new TextEncoder().encode(canonicalJson(lock))).toHex();
  const parent = request.directory ?? `${folder.path}/..`;
  const beside = `${parent}/.quantd-reproduce-${id.slice(0, ID_DIGITS)}`;
  const downloads = `${request.out ?? beside}/${DOWNLOADS_FOLDER}`;
  const sources = sourcesOf(lock, request);
  const inputs = await findInputs(lock, folder, { ...request, downloads }, ports, drain);
  const paths = { ...sources, ...inputs, out: '' };
  const progress = new Progress(ports.clock, report);
  await compareInputs(lock, paths, ports, { progress, drain });
  const isOwn = makers.every((each) => each.lock.quantd === ports.build.version);
  if (!isOwn) await checkRules(lockFile, paths.source, ports, drain);
  const place = await ports.openRebuild(request.out ?? beside, name, id);
  await checkSpace(lock, place);
  const done = await make(lockFile, paths, { place, ports, report, drain });
  const made = await ports.openRelease(`${place.path}/${name}`);
  const compared = await compare(lockFile, { folder, made, isOwn }, { ports, progress, drain });
  const faults = compared.findings.filter(({ severity }) => severity === 'fault');
  if (faults.length > 0) await requireCpu(place, made, ports);
  tell(compared.findings);
  await place.removeFolder(DOWNLOADS_FOLDER, inputs.downloaded);
  if (request.keep) await place.keep();
  else await place.remove(listWrittenFiles(await readExistingLock(made)));
  const { checked } = compared;
  const differences = faults.length;
  const hasOtherHeaders = compared.findings.some(({ kind }) => kind === releaseFaults.otherHeaders);
  const isSame = differences === 0;
  const attested = await attest(lock, { request, isSame, hasOtherHeaders }, ports, report);
  report({
    type: 'reproduced',
    model: lock.model.name,
    isSame,
    ...(isOwn ? {} : { madeBy: maker.lock.quantd }),
    files: checked.length,
    bytes: checked.reduce((sum, { bytes }) => sum + bytes, 0),
    tensors: checked.reduce((sum, { tensors }) => sum + tensors.length, 0),
    differences,
    ...(hasOtherHeaders ? { headersBy: lock.quantd } : {}),
    ...attested,
    ...(request.keep ? { path: made.path } : {}),
  });
  if (!isSame) throw notReproduced(faults, isOwn ? undefined : producerHint(maker));
  report({ ...done, seconds: (ports.clock.now() - startMs) / 1000 });
}

/** Deletes a result in which a graphics card may have taken part. @throws Unconfirmed */
async function requireCpu(
  place: RebuildFolder,
  made: ReleaseFolder,
  { undoLog }: ReproducePorts,
): Promise<void> {
  if (undoLog?.hasCards !== true) return;
  await place.remove(listWrittenFiles(await readExistingLock(made)));
  throw new Unconfirmed();
}

function notReproduced(faults: readonly Finding[], hint: string | undefined): FaultError {
  const [first] = faults;
  const { file, tensor, key } = first?.detail ?? {};
  return new FaultError(releaseFaults.notReproduced, {
    file,
    tensor,
    key,
    hint,
    why: faults.length === 1 ? 'one difference' : `${faults.length} differences, this is the first`,
  });
}

/** An attestation replaces only an earlier one of this machine. @throws FaultError foreignFile */
async function checkAttestFile(path: string, ports: ReproducePorts): Promise<void> {
  const { directory, file } = ports.splitPath(path);
  const text = new TextDecoder().decode(await ports.openFolder(directory).read(file));
  const own = `"keyid":"${peerIdOf((await ports.identity()).publicKey)}"`;
  if (text.split('\n').every((line) => line === '' || line.includes(own))) return;
  const hint = 'name another file: --attest FILE';
  throw new FaultError(outputFaults.foreignFile, { file: path, hint });
}

/** Signs an attestation that the files match, if they do and the user asked for it. */
async function attest(
  lock: PureLock,
  made: { request: ReproduceRequest; isSame: boolean; hasOtherHeaders: boolean },
  ports: ReproducePorts,
  report: Report,
): Promise<{ readonly attested?: string }> {
  const path = made.request.attest;
  if (path === undefined) return {};
  if (!made.isSame || made.hasOtherHeaders) {
    const why = made.isSame ? 'this version writes other headers' : 'they are not the same';
    report({ type: 'notice', text: `these files were not signed: ${why}` });
    return {};
  }
  const line = signClaim(statementOf(lock, ports.build), await ports.identity());
  const { directory, file } = ports.splitPath(path);
  await ports.openFolder(directory).write(file, encoded(line));
  return { attested: path };
}

/** A wrong signature fails the command; a missing one is a warning. */
async function readSigned(
  folder: ReleaseFolder,
  verify: Verify,
  tell: (findings: readonly Finding[]) => void,
): Promise<LockFile> {
  const file = folder.named ?? LOCK_FILE;
  const failures: Finding[] = [];
  const bytes = await readWhole(folder, file, LOCK_BYTES_MAX, failures);
  const signature = await readWhole(folder, `${file}.sig`, SIGNATURE_BYTES_MAX, failures);
  const [failure] = failures;
  if (failure !== undefined) throw new FaultError(failure.kind, failure.detail);
  if (bytes === undefined) throw new FaultError(releaseFaults.noLock, { file });
  const { findings } = checkSignature(bytes, signature, verify);
  const wrong = findings.find(({ severity }) => severity === 'fault');
  if (wrong !== undefined) throw new FaultError(wrong.kind, wrong.detail);
  tell(findings);
  return readLock(bytes);
}

function sourcesOf(
  lock: PureLock,
  { source: given, base: givenBase, mtp: givenHead, hub, keepSource }: ReproduceRequest,
): Pick<RebuildPaths, 'source' | 'mtp'> {
  const source = given ?? hubSource(lock.source);
  if (source === undefined) throw new FaultError(releaseFaults.noSource);
  // Without either, the adapter names it.
  const base = givenBase ?? (lock.base && hubSource(lock.base));
  const mtp = lock.mtp && (givenHead ?? hubSource(lock.mtp));
  if (lock.mtp !== undefined && mtp === undefined) {
    const hint = 'pass the checkpoint of its MTP head: --mtp HEAD';
    throw new FaultError(releaseFaults.noSource, { why: 'of the MTP head', hint });
  }
  return { source: { source, base, hub, keepSource }, mtp };
}

function hubSource({ repository, commit }: PureLock['source']): string | undefined {
  if (repository === undefined) return undefined;
  return `${HUB_PREFIX}${repository}${commit === undefined ? '' : `@${commit}`}`;
}

async function checkSpace(lock: PureLock, place: RebuildFolder): Promise<void> {
  const whole = pureFiles(lock).reduce((sum, { bytes }) => sum + bytes, 0);
  const needed = whole - place.allocatedBytes;
  checkFreeSpace(place.path, needed, await place.freeBytes());
}

/** Outputs that the release has left on other machines prove nothing here, and stay there. */
const noPlacements: ReproducePorts['placements'] = {
  list: async () => [],
  open: async () => ({
    list: async () => [],
    read: async () => undefined,
    write: async () => undefined,
    remove: async () => undefined,
    drop: async () => undefined,
  }),
};

/** Neither does a matrix that was measured for the release itself. */
const nothingFinished: ReproducePorts['finished'] = {
  find: async () => undefined,
  keep: async () => undefined,
};

/** Resolves with the costs of the run, which are reported after the comparison. */
async function make(
  file: LockFile,
  paths: RebuildPaths,
  {
    place,
    ports,
    report,
    drain,
  }: { place: RebuildFolder; ports: ReproducePorts; report: Report; drain: AbortSignal },
): Promise<Done> {
  const { lock } = file;
  // Texts keep their names in the matrix, whatever their files are called here.
  const names = new Map(paths.texts.map((path, index) => [path, textsOf(lock)[index]?.name]));
  const splitPath: ReproducePorts['splitPath'] = (path) => {
    const split = ports.splitPath(path);
    return { ...split, file: names.get(path) ?? split.file };
  };
  let done: Done | undefined;
  const otherTokens = new AbortController();
  const note = (event: RunEvent): void => {
    // Other tokens give another matrix, so the hours of calibrating would be wasted.
    if (event.type === 'calibration' && event.sha256 !== lock.calibration?.tokens)
      otherTokens.abort();
    if (event.type === 'done') done = event;
    else if (event.type !== 'release') report(event);
  };
  // Every file of the source has matched the lockfile, wherever it came from.
  const { files, ...origin } = lock.source;
  const own = { ...ports, splitPath, placements: noPlacements, finished: nothingFinished };
  const isNamed = lock.calibration?.privateTexts === undefined;
  const previous = {
    origin,
    base: lock.base,
    head: lock.mtp,
    rebuilt: lock.rebuilt ?? 0,
    changes: lock.changes,
    isNamed,
    outputs: lock.outputs,
  };
  const request = requestFromLock(lock, { ...paths, out: place.path });
  const signal = AbortSignal.any([drain, otherTokens.signal]);
  await release(request, own, note, signal, { previous }).catch(async (error: unknown) => {
    if (!otherTokens.signal.aborted) throw error;
    await place.remove([]);
    throw otherContract(file, {
      key: 'measuring',
      why: 'it made other tokens of the calibration texts',
    });
  });
  if (done === undefined) throw new Error('a finished release must report a done event');
  return done;
}

/**
 * Compares the lockfiles first. If they are equal, reads all files again: the program that made
 * the files also wrote the new lockfile.
 */
async function compare(
  { lock, run }: LockFile,
  { folder, made, isOwn }: { folder: ReleaseFolder; made: ReleaseFolder; isOwn: boolean },
  {
    ports,
    progress,
    drain,
  }: { readonly ports: ReproducePorts; readonly progress: Progress; readonly drain: AbortSignal },
): Promise<{ readonly findings: readonly Finding[]; readonly checked: readonly FileChecked[] }> {
  const failures: Finding[] = [];
  const bytes = await readWhole(made, LOCK_FILE, LOCK_BYTES_MAX, failures);
  if (bytes === undefined) throw new FaultError(releaseFaults.noLock, { file: made.path });
  const again = readLock(bytes).lock;
  const isWhole = isOwn && !run.isEdited;
  const findings = isWhole
    ? compareWhole(lock, again)
    : compareTensors(lock.outputs, again.outputs);
  if (findings.length > 0) return { findings, checked: [] };
  const digests = new Map(lock.outputs.map(({ file, sha256 }) => [file, sha256]));
  const outputs = pureFiles(again).filter(({ file }) => digests.has(file));
  const changed = outputs.filter(({ file, sha256 }) => digests.get(file) !== sha256);
  const keys: string[] = [];
  for (const { file } of changed) {
    const [theirs, ours] = [await readHeader(folder, file), await readHeader(made, file)];
    if (theirs && ours) keys.push(...otherKeys(theirs, ours));
  }
  if (changed.length > 0) findings.push(otherHeaders(lock.quantd, keys));
  const tell = (found: readonly Finding[]): void => {
    findings.push(...found);
  };
  const reading = { folder: made, sha256: ports.sha256, kernels: ports.kernels };
  const wanted = isWhole ? pureFiles(lock) : outputs;
  const checked = await verifyFiles(wanted, reading, { progress, signal: drain, tell });
  return { findings, checked };
}
