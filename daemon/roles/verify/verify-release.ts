/**
 * Checks whether a folder is the release that its lockfile describes. Only a repository needs a network.
 *
 *   VerifyRequest ──▶ documents ──▶ every file, read once ──▶ spot check ──▶ findings, VerifyReport
 *
 * It reports every problem, and fails at the end. Outputs that the folder's record places on other
 * machines are named, but not read.
 */

import type { Build } from '../../../proto/build.ts';
import { shellWord } from '../../../proto/encoding/escape.ts';
import type { Report } from '../../../proto/events/events.ts';
import type { SpotReport } from '../../../proto/events/verify.ts';
import { FaultError } from '../../../proto/fault.ts';
import { LOCK_FILE, SIGNATURE_FILE } from '../../../proto/formats/lockfile.ts';
import { PUBLISHED_FILE } from '../../../proto/formats/published-record.ts';
import { REMOTE_OUTPUTS_FILE } from '../../../proto/formats/remote-outputs-record.ts';
import type { VerifyRequest } from '../../../proto/requests/release-requests.ts';
import type { SelfTests } from '../../../proto/self-tests.ts';
import type { PlacedTensor } from '../../core/gguf/layout.ts';
import { parseGguf } from '../../core/gguf/reader.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import {
  CARD_BYTES_MAX,
  CARD_FILE,
  checkSection,
  decodeCard,
} from '../../core/release/card/card-text.ts';
import { SUMS_FILE } from '../../core/release/checksums.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { type Finding, faulty, messageOf, warning } from '../../core/release/findings.ts';
import { compareProducer } from '../../core/release/producer.ts';
import { releaseFiles } from '../../core/release/read-lock.ts';
import type { Verify } from '../../core/release/signature.ts';
import { otherHeaders, otherKeys } from '../../core/release/verify/compare-headers.ts';
import { checkQuantizing } from '../../core/release/verify/contracts.ts';
import type { Clock, Kernels, Source } from '../../ports/index.ts';
import type { FolderEntry, ReleaseFolder } from '../../ports/release.ts';
import { assert } from '../../util/assert.ts';
import { type HubPorts, openPlace, readRepositoryRecord } from '../release/hub-release.ts';
import { countRebuilders } from '../release/rebuilders.ts';
import {
  asFinding,
  type Documents,
  readDocuments,
  readHeader,
  readSome,
} from '../release/release-documents.ts';
import { readRemoteOutputs } from '../release/remote-outputs.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { runFaults } from '../shared/faults.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { findLocked, type GramPorts } from '../sums/gram-store.ts';
import { readEarlierLocks } from './earlier-locks.ts';
import { type PlannedAgain, type PlanPorts, planAgain, refuseOtherTypes } from './plan-again.ts';
import { spotCheck } from './spot-check.ts';
import { type Attested, verifyAttestations } from './verify-attestations.ts';
import { type ExpectedFile, type FileChecked, verifyFiles } from './verify-file.ts';

export interface VerifyPorts extends PlanPorts, Pick<GramPorts, 'measurements'>, HubPorts {
  readonly openSource: RunPorts['openSource'];
  readonly kernels: Kernels;
  readonly clock: Clock;
  readonly verify: Verify;
  /** Of this program. */
  readonly build: Build;
  readonly selfTests: SelfTests;
}

/**
 * @throws FaultError mismatch if anything is wrong, or a fault of the source
 */
export async function verifyRelease(
  request: VerifyRequest,
  ports: VerifyPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  try {
    await new Verification(request, ports, report, drain).run();
  } catch (error) {
    if (!drain.aborted) throw error;
    const hint = 'run the same command again to start over';
    throw new FaultError(runFaults.interrupted, { hint }, { cause: error });
  }
}

class Verification {
  readonly #request: VerifyRequest;
  readonly #ports: VerifyPorts;
  readonly #report: Report;
  readonly #signal: AbortSignal;
  readonly #progress: Progress;
  #faults = 0;
  #warnings = 0;

  constructor(request: VerifyRequest, ports: VerifyPorts, report: Report, signal: AbortSignal) {
    this.#request = request;
    this.#ports = ports;
    this.#report = report;
    this.#signal = signal;
    this.#progress = new Progress(ports.clock, report);
  }

  async run(): Promise<void> {
    const { openSource, clock } = this.#ports;
    const startMs = clock.now();
    const { release, hub, source: path } = this.#request;
    const folder = await openPlace(release, hub, this.#ports, this.#signal);
    // Opened first: without the source the check cannot finish.
    const source = path === undefined ? undefined : await openSource(path, this.#request);
    try {
      await this.#verify(folder, source);
    } finally {
      // Deletes what was downloaded for the check.
      await source?.remote?.forget(true);
      await source?.close();
    }
    if (this.#faults > 0) {
      const hint = await this.#suggestSubfolder(folder);
      const why = hint === undefined ? this.#countText() : 'this folder has no lockfile';
      throw new FaultError(releaseFaults.mismatch, { why, hint });
    }
    this.#report(doneEvent(clock, startMs));
  }

  async #verify(folder: ReleaseFolder, source: Source | undefined): Promise<void> {
    const { verify } = this.#ports;
    const documents = await readDocuments(folder, { verify, signer: this.#request.signer });
    // Other files may have changed with the lockfile, and would be blamed for it.
    const newer = documents.findings.find(({ kind }) => kind === releaseFaults.newerLock);
    if (newer !== undefined) throw new FaultError(newer.kind, newer.detail);
    this.#tell(documents.findings);
    const entries = await folder.list();
    // Naming the lockfile means the whole folder.
    const named = folder.named === LOCK_FILE ? undefined : folder.named;
    const left = named === undefined ? await this.#left(folder, documents) : new Set<string>();
    const trustsHub = named === undefined && !this.#request.download;
    const digests = new Map(trustsHub ? entries.map(({ file, sha256 }) => [file, sha256]) : []);
    const expected = this.#expected(documents, entries, named)
      // A hub adds lines of its own to that file.
      .filter(({ file }) => !left.has(file) && !(folder.isOnHub && file === '.gitattributes'))
      .map((known) => ({ ...known, listed: digests.get(known.file) }));
    const listed = expected.filter((known) => known.listed !== undefined).length;
    await this.#card(folder, documents, named);
    if (named === undefined) await this.#earlier(folder, documents);
    const attested = await this.#attested(folder, named);
    const rebuilt = await this.#rebuilt(folder, documents, named);
    const planned = await this.#plan(folder, source, documents);
    const { sha256, kernels } = this.#ports;
    const checked = await verifyFiles(expected, { folder, sha256, kernels }, this.#context());
    const spot =
      source &&
      planned &&
      (await this.#spot(folder, source, planned, { documents, checked, attested }));
    const { lock, signer } = documents;
    const whole = named === undefined ? undefined : checked[0]?.sha256;
    this.#report({
      type: 'verified',
      model: lock?.lock.model.name,
      madeBy: lock?.lock.quantd,
      signer,
      files: checked.length,
      bytes: sum(checked, ({ bytes }) => bytes),
      tensors: sum(checked, ({ tensors }) => tensors.length),
      sha256: whole,
      attestedUnits: attested.size,
      ...(rebuilt === 0 ? {} : { rebuilt }),
      types: planned !== undefined ? 'source' : lock !== undefined ? 'lockfile' : 'nothing',
      spot,
      ...(left.size === 0 ? {} : { left: left.size }),
      ...(listed === 0 ? {} : { listed }),
      faults: this.#faults,
      warnings: this.#warnings,
    });
  }

  /** The `--out` of a release is the folder above it. */
  async #suggestSubfolder(folder: ReleaseFolder): Promise<string | undefined> {
    const files = folder.named === undefined ? (await folder.list()).map(({ file }) => file) : [];
    const lock = files.find((file) => file.endsWith(`/${LOCK_FILE}`));
    if (lock === undefined || files.includes(LOCK_FILE)) return undefined;
    const inner = `${this.#request.release}/${lock.slice(0, lock.lastIndexOf('/'))}`;
    return `the release is one folder down: quantd verify ${shellWord(inner)}`;
  }

  async #card(folder: ReleaseFolder, { lock }: Documents, named = CARD_FILE): Promise<void> {
    const digest = lock?.lock.card;
    if (digest === undefined || named !== CARD_FILE) return;
    const findings: Finding[] = [];
    await asFinding(findings, async () => {
      const bytes = await readSome(folder, CARD_FILE, CARD_BYTES_MAX);
      checkSection(decodeCard(CARD_FILE, bytes), digest, this.#ports.sha256);
    });
    this.#tell(findings);
  }

  async #earlier(folder: ReleaseFolder, { lock }: Documents): Promise<void> {
    const findings: Finding[] = [];
    if (lock)
      await asFinding(findings, () => readEarlierLocks(folder, lock.lock, this.#ports.verify));
    this.#tell(findings);
  }

  /** The outputs that are on other machines, or only on the hub. */
  async #left(folder: ReleaseFolder, { lock }: Documents): Promise<Set<string>> {
    if (lock === undefined || folder.isOnHub) return new Set();
    const unread = { network: undefined, clock: this.#ports.clock };
    const findings: Finding[] = [];
    const read = await asFinding(findings, () => readRemoteOutputs(folder, unread, lock));
    const left = (read ?? []).map(({ output }) => output);
    const elsewhere = left.map(({ file, machine: why }) =>
      warning(releaseFaults.leftElsewhere, { file, why }),
    );
    const present = new Set([...left, ...(await folder.list())].map(({ file }) => file));
    const why = (await readRepositoryRecord(folder.path, this.#ports))?.repository;
    const uploaded = why ? lock.lock.outputs.filter(({ file }) => !present.has(file)) : [];
    const onHub = uploaded.map(({ file }) => warning(releaseFaults.onlyOnHub, { file, why }));
    this.#tell([...findings, ...elsewhere, ...onHub]);
    return new Set([...left, ...uploaded].map(({ file }) => file));
  }

  /** The files to read, with what is known of their content. */
  #expected(
    { lock, sums }: Documents,
    entries: readonly FolderEntry[],
    named: string | undefined,
  ): ExpectedFile[] {
    if (lock !== undefined) this.#tell(compareProducer(lock, this.#ports.build));
    const known = lock === undefined ? sumsAsFiles(sums, entries) : releaseFiles(lock);
    if (named === undefined) {
      const isMissing = !entries.some(({ file }) => file === LOCK_FILE);
      if (isMissing) this.#tell([faulty(releaseFaults.noLock, {})]);
      if (lock !== undefined) this.#tell(unlisted(known, entries));
      return [...known];
    }
    const found = known.find(({ file }) => file === named);
    if (found?.sha256 === undefined) this.#tell([warning(releaseFaults.noSum, { file: named })]);
    return [found ?? { file: named }];
  }

  /** What machines have signed; not needed for a single file. */
  async #attested(folder: ReleaseFolder, named: string | undefined): Promise<Attested> {
    if (named !== undefined) return new Map();
    const { attested, findings } = await verifyAttestations(folder, this.#ports, this.#signal);
    this.#tell(findings);
    return attested;
  }

  /** The number of other keys that have reproduced the release. */
  async #rebuilt(
    folder: ReleaseFolder,
    { lock, signer }: Documents,
    named: string | undefined,
  ): Promise<number> {
    if (named !== undefined || lock === undefined) return 0;
    const { verify } = this.#ports;
    const { keys, findings } = await countRebuilders(folder, lock, { verify, signer });
    this.#tell(findings);
    return keys;
  }

  async #plan(
    folder: ReleaseFolder,
    source: Source | undefined,
    { lock }: Documents,
  ): Promise<PlannedAgain | undefined> {
    if (source === undefined) return undefined;
    if (lock === undefined) {
      const why = 'it is needed to tell how the source was used';
      throw new FaultError(releaseFaults.noLock, { why });
    }
    checkQuantizing(lock, this.#ports);
    // The imatrix may be on a hub.
    const openFile = (path: string) => folder.open(path.slice(folder.path.length + 1));
    const paths = { folder: folder.path, ports: { ...this.#ports, openFile } };
    const findings: Finding[] = [];
    // If this fails, the rest of the release can still be verified.
    const planned = await asFinding(findings, () =>
      planAgain(lock.lock, source, paths, this.#signal),
    );
    this.#tell(planned?.sourceFindings ?? findings);
    if (planned === undefined) return undefined;
    // With another source, the version is not to blame.
    if (lock.lock.quantd === this.#ports.build.version || planned.sourceFindings.length > 0) {
      this.#tell([...planned.typeFindings, ...planned.headerFindings]);
      return planned;
    }
    refuseOtherTypes(lock, planned.typeFindings);
    if (planned.headerFindings.length === 0) return planned;
    const keys: string[] = [];
    for (const output of planned.outputs) keys.push(...(await differingKeys(folder, output)));
    this.#tell([otherHeaders(lock.lock.quantd, keys)]);
    return planned;
  }

  async #spot(
    folder: ReleaseFolder,
    source: Source,
    { plan }: PlannedAgain,
    {
      documents,
      checked,
      attested,
    }: { documents: Documents; checked: readonly FileChecked[]; attested: Attested },
  ): Promise<SpotReport | undefined> {
    const { spot: count, seed } = this.#request;
    if (count === 0) return undefined;
    const outputs = new Set(documents.lock?.lock.outputs.map(({ file }) => file));
    const tensors = new Map<string, readonly PlacedTensor[]>(
      checked
        .filter(({ file }) => outputs.has(file))
        .filter(({ findings }) => findings.every(({ kind }) => !isMisplaced(kind.code)))
        .map((file) => [file.file, file.tensors]),
    );
    const { kernels } = this.#ports;
    const locked = documents.lock?.lock.moments;
    const moments = locked && (await findLocked(locked, this.#ports))?.cache;
    if (locked && !moments) this.#tell([warning(releaseFaults.noGram, {})]);
    const parts = { plan, source, folder, kernels, tensors, attested, progress: this.#progress };
    const { report, findings } = await spotCheck(
      { count, seed },
      { ...parts, moments },
      this.#signal,
    );
    this.#tell(findings);
    return report;
  }

  #context(): Parameters<typeof verifyFiles>[2] {
    const tell = (findings: readonly Finding[]): void => this.#tell(findings);
    return { progress: this.#progress, signal: this.#signal, tell };
  }

  #tell(findings: readonly Finding[]): void {
    for (const finding of findings) {
      const { severity } = finding;
      if (severity === 'fault') this.#faults++;
      else this.#warnings++;
      this.#report({ type: 'finding', severity, ...messageOf(finding) });
    }
  }

  #countText(): string {
    return this.#faults === 1 ? 'one error' : `${this.#faults} errors`;
  }
}

/** None if the file is missing or not a GGUF, which was reported when it was read. */
async function differingKeys(
  folder: ReleaseFolder,
  { file, layout }: OutputPlan,
): Promise<readonly string[]> {
  const planned = parseGguf(file, layout.fileBytes, layout.header);
  assert(planned.kind === 'gguf', 'a layout has its whole header');
  const found = await readHeader(folder, file);
  return found === undefined ? [] : otherKeys(found, planned.gguf);
}

/** Whether the blocks cannot be found at their offsets. */
function isMisplaced(code: string): boolean {
  const { otherTensors, badGguf } = releaseFaults;
  return code === otherTensors.code || code === badGguf.code;
}

/** Without a lockfile: the files of SHA256SUMS, and every GGUF. */
function sumsAsFiles(
  sums: ReadonlyMap<string, string> | undefined,
  entries: readonly FolderEntry[],
): ExpectedFile[] {
  const listed = [...(sums ?? [])].map(([file, sha256]) => ({ file, sha256 }));
  const others = entries.filter(({ file }) => file.endsWith('.gguf') && sums?.has(file) !== true);
  return [...listed, ...others.map(({ file }) => ({ file }))];
}

function unlisted(known: readonly ExpectedFile[], entries: readonly FolderEntry[]): Finding[] {
  const own = [
    LOCK_FILE,
    SIGNATURE_FILE,
    SUMS_FILE,
    REMOTE_OUTPUTS_FILE,
    PUBLISHED_FILE,
    CARD_FILE,
  ];
  const names = new Set([...known.map(({ file }) => file), ...own]);
  return entries
    .filter(({ file }) => !names.has(file))
    .map(({ file, refused }) => warning(releaseFaults.unlisted, { file, why: refused }));
}

function sum<Item>(items: readonly Item[], of: (item: Item) => number): number {
  return items.reduce((total, item) => total + of(item), 0);
}
