/**
 * Sends a finished folder to a repository on a hub, and checks that it arrived.
 *
 *   PublishRequest ──▶ files, digests, card ──▶ what is there ──▶ one commit ──▶ listed as sent
 *
 * Outputs on other machines are sent from there (remote-outputs.ts).
 */

import { shellWord } from '../../../proto/encoding/escape.ts';
import type { Report } from '../../../proto/events/events.ts';
import type { CardFinding, PublishFile } from '../../../proto/events/publish-plan.ts';
import { FaultError, isOneOf } from '../../../proto/fault.ts';
import { LOCK_BYTES_MAX, LOCK_FILE, type PureLock } from '../../../proto/formats/lockfile.ts';
import { REMOTE_OUTPUTS_FILE } from '../../../proto/formats/remote-outputs-record.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import { isUsersText, namedTexts } from '../../core/importance/text-names.ts';
import {
  CARD_BYTES_MAX,
  CARD_FILE,
  checkSection,
  decodeCard,
  splitCard,
  withRepository,
} from '../../core/release/card/card-text.ts';
import { withHint } from '../../core/release/card/lint-card.ts';
import { readSums, SUMS_BYTES_MAX, SUMS_FILE } from '../../core/release/checksums.ts';
import { largeFiles } from '../../core/release/large-files.ts';
import { readLock } from '../../core/release/read-lock.ts';
import { releaseCommand } from '../../core/release/release-command.ts';
import type { Clock, Network, PublishedState, PublishTarget, SentFile } from '../../ports/index.ts';
import type { FolderEntry, ReleaseFile, ReleaseFolder } from '../../ports/release.ts';
import { readGguf } from '../inputs/inspect.ts';
import { runFaults } from '../shared/faults.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { encoded } from './digested-folder.ts';
import { evenPieces, hashPieces } from './hash-pieces.ts';
import { publishFaults } from './publish-faults.ts';
import { lintHead, refuseFaulty } from './release-card.ts';
import { asFinding, readSome } from './release-documents.ts';
import { missingOf, type RemoteFile, readRemoteOutputs } from './remote-outputs.ts';

export interface PublishPorts {
  readonly openRelease: (path: string) => Promise<ReleaseFolder>;
  readonly openPublishTarget: (repository: string, access: HubAccess) => PublishTarget;
  /** @throws Error with the problem of the text */
  readonly parseYaml: (text: string) => Promise<unknown>;
  readonly sha256: Sha256;
  readonly clock: Clock;
  /** The cluster's network; undefined if the daemon is not in a cluster. */
  readonly network: () => Pick<Network, 'pull' | 'peers'> | undefined;
}

const ATTRIBUTES_FILE = '.gitattributes';
// A line for each file of the largest repositories.
const ATTRIBUTES_BYTES_MAX: number = 4 * 1024 * 1024;
// What file managers, NAS boxes and editors leave behind in folders.
const CLUTTER =
  /(^|\/)((eh)?thumbs(_vista)?\.db|desktop\.ini|Icon\r|@eaDir|__MACOSX|\$RECYCLE\.BIN|#[^/]*|~\$[^/]*)(\/|$)|(~|\.(bak|swp|tmp|orig)|Zone\.Identifier)$/i;

/** @throws FaultError QD-63xx, or a fault of the hub; files that have arrived are not sent again */
export async function publish(
  request: PublishRequest,
  ports: PublishPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const publication = new Publication(request, ports, report, drain);
  try {
    await publication.run();
  } catch (error) {
    if (!drain.aborted) throw error;
    const why = 'no commit was made';
    throw new FaultError(runFaults.interrupted, { why }, { cause: error });
  } finally {
    await publication.close();
  }
}

class Publication {
  readonly #request: PublishRequest;
  readonly #ports: PublishPorts;
  readonly #report: Report;
  readonly #signal: AbortSignal;
  readonly #progress: Progress;
  readonly #target: PublishTarget;
  readonly #opened: ReleaseFile[] = [];

  constructor(request: PublishRequest, ports: PublishPorts, report: Report, signal: AbortSignal) {
    this.#request = request;
    this.#ports = ports;
    this.#report = report;
    this.#signal = signal;
    this.#progress = new Progress(ports.clock, report);
    this.#target = ports.openPublishTarget(request.repository, request.hub ?? {});
  }

  async run(): Promise<void> {
    const { clock, openRelease } = this.#ports;
    const { repository, confirmed, dryRun, preview, prune = false } = this.#request;
    const startMs = clock.now();
    if ((confirmed || preview) && this.#request.hub?.token === undefined) {
      throw new FaultError(publishFaults.noToken);
    }
    const folder = await openRelease(this.#request.folder);
    const network = this.#ports.network();
    const left = await readRemoteOutputs(folder, { network, clock });
    const entries = await folder.list();
    const sums = entries.some(({ file }) => file === SUMS_FILE)
      ? readSums(await readSome(folder, SUMS_FILE, SUMS_BYTES_MAX))
      : new Map<string, string>();
    const local = await this.#digested(
      folder,
      publishable(entries, sums),
      preview && !confirmed ? sums : new Map(),
    );
    const found = [...local, ...left.map(sentFrom)].sort((a, b) => (a.file < b.file ? -1 : 1));
    checkSums(found, sums);
    const lockBytes = await this.#small(found, LOCK_FILE, LOCK_BYTES_MAX);
    const lock = lockBytes && (await asFinding([], () => readLock(lockBytes)))?.lock;
    const { files, card } = await this.#withCard(found, lock);
    const listed = await this.#listed();
    const there = listed === 'unknown' ? undefined : listed;
    const planned = await this.#planned(files, there);
    // The hub keeps .gitattributes in every repository.
    const own = new Set([...files.map(({ file }) => file), ATTRIBUTES_FILE]);
    const stale = [...(there?.files.keys() ?? [])].filter((file) => !own.has(file)).sort();
    this.#report({
      type: 'publish',
      repository,
      hubUrl: this.#target.hubUrl,
      private: this.#request.private,
      ...(listed === 'unknown' ? {} : { exists: listed !== undefined }),
      files: planned,
      stale: { files: stale, prune },
      card,
    });
    refuseFaulty(CARD_FILE, card);
    await this.#checkTexts(files, lock);
    await this.#checkRemoteOutputs(left, planned);
    if (confirmed) await this.#send(files, planned, prune ? stale : [], listed === undefined);
    else if (!dryRun) throw new FaultError(publishFaults.notConfirmed);
    this.#report(doneEvent(clock, startMs));
  }

  async close(): Promise<void> {
    for (const file of this.#opened) await file.close();
  }

  /** @param trusted digests of files that need not be read */
  async #digested(
    folder: ReleaseFolder,
    entries: readonly FolderEntry[],
    trusted: ReadonlyMap<string, string>,
  ): Promise<SentFile[]> {
    const names = entries.map(({ file }) => file);
    if (!names.includes(LOCK_FILE)) {
      const text = `there is no ${LOCK_FILE}: nobody will be able to reproduce these files`;
      this.#report({ type: 'notice', text });
    }
    const total = entries.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#progress.begin('digest', total);
    const files: SentFile[] = [];
    for (const { file } of entries) {
      const opened = await folder.open(file);
      this.#opened.push(opened);
      const context = {
        onBytes: (bytes: number) => this.#progress.add(bytes),
        signal: this.#signal,
      };
      const sha256 =
        trusted.get(file) ?? hex(await hashPieces(opened, evenPieces(opened.bytes), context));
      files.push({ file, bytes: opened.bytes, sha256, read: opened.read });
    }
    return files;
  }

  /** Checked before the first byte is sent, since half a release helps nobody. */
  async #checkRemoteOutputs(
    left: readonly RemoteFile[],
    planned: readonly PublishFile[],
  ): Promise<void> {
    const isSent = new Set(planned.flatMap(({ file, state }) => (state === 'same' ? [] : [file])));
    const wanted = left.filter(({ output }) => isSent.has(output.file));
    const missing = await missingOf(wanted, this.#signal);
    if (missing === undefined) return;
    if (this.#request.confirmed) throw missing;
    const { file, why } = missing.detail;
    this.#report({ type: 'notice', text: `${file} could not be sent now: ${why}` });
  }

  /** Earlier versions put the user's texts into releases, and their names into all outputs. */
  async #checkTexts(files: readonly SentFile[], lock: PureLock | undefined): Promise<void> {
    if (this.#request.shareCalibration === true || lock?.options.shareCalibration === true) return;
    const file = files.find(isUsersText)?.file ?? (await this.#naming(files));
    if (file === undefined) return;
    const folder = this.#request.folder;
    const at = (name: string): string => `${folder}/${name}`;
    const out = folder.replace(/\/[^/]+$/, '');
    const again = lock && releaseCommand(lock, { at, out, isNamed: false });
    const where = again?.includes('$SOURCE') ? ' (SOURCE is the checkpoint)' : '';
    const hint = `to remove it and its name${where}: ${again ?? hidingCommand(at(file))}; or add --share-calibration to upload it`;
    const fault = new FaultError(publishFaults.privateText, { file, hint });
    if (!this.#request.dryRun) throw fault;
    this.#report({ type: 'notice', text: `${file}: ${publishFaults.privateText.what}; ${hint}` });
  }

  /** The first GGUF here that names a text; those on other machines name the same as the matrix. */
  async #naming(files: readonly SentFile[]): Promise<string | undefined> {
    const here = files.filter(({ file, machine }) => file.endsWith('.gguf') && !machine);
    for (const sent of here) {
      const gguf = await asFinding([], () => readGguf(sent, sent.file));
      if (gguf !== undefined && namedTexts(gguf.metadata).length > 0) return sent.file;
    }
    return undefined;
  }

  /** The repository's files; `unknown` if a dry run cannot reach the hub. */
  async #listed(): Promise<PublishedState | undefined | 'unknown'> {
    try {
      return await this.#target.list(this.#signal);
    } catch (error) {
      // It cannot be reached, or the user asked to stay offline.
      const isAway =
        error instanceof FaultError &&
        isOneOf(error.kind, [handledFaults.hubUnreachable, handledFaults.hubOffline]);
      if (this.#request.confirmed || !isAway) throw error;
      this.#report({
        type: 'notice',
        text: 'the hub was not reached, so the repository contents are unknown',
      });
      return 'unknown';
    }
  }

  async #planned(
    files: readonly SentFile[],
    listed: PublishedState | undefined,
  ): Promise<PublishFile[]> {
    const attributes = await this.#small(files, ATTRIBUTES_FILE, ATTRIBUTES_BYTES_MAX);
    const isLarge = largeFiles(new TextDecoder().decode(attributes));
    const planned: PublishFile[] = [];
    for (const sent of files) {
      const { file, bytes, sha256, machine } = sent;
      const there = listed?.files.get(file);
      const isSame = there !== undefined && (await this.#target.isSame(there, sent, this.#signal));
      const state = there === undefined ? 'new' : isSame ? 'same' : 'changed';
      // A file from another machine always goes to the storage, whatever the repository says of its name.
      const large = machine !== undefined || isLarge(file, bytes);
      planned.push({ file, bytes, sha256, isLarge: large, state, machine });
    }
    return planned;
  }

  /**
   * Checks the card, and fills in the repository. A card from an earlier version is signed as a whole, and is
   * left unchanged.
   */
  async #withCard(
    files: readonly SentFile[],
    lock: PureLock | undefined,
  ): Promise<{ readonly files: readonly SentFile[]; readonly card: readonly CardFinding[] }> {
    const found = await this.#small(files, CARD_FILE, CARD_BYTES_MAX);
    if (found === undefined) {
      return { files, card: [{ severity: 'fault', text: `there is no ${CARD_FILE}` }] };
    }
    const text = decodeCard(CARD_FILE, found);
    const findings = await lintHead(splitCard(text).head, this.#ports);
    const card = findings.map((finding) => withHint(finding, lock));
    if (lock?.card === undefined) return { files, card };
    const { sha256 } = this.#ports;
    checkSection(text, lock.card, sha256);
    const bytes = encoded(withRepository(text, this.#target.repository));
    const filled: SentFile = {
      file: CARD_FILE,
      bytes: bytes.length,
      sha256: hex(sha256(bytes)),
      read: async (offset, into) => into.set(bytes.subarray(offset, offset + into.length)),
    };
    return { files: files.map((sent) => (sent.file === CARD_FILE ? filled : sent)), card };
  }

  async #send(
    files: readonly SentFile[],
    planned: readonly PublishFile[],
    deleted: readonly string[],
    isNew: boolean,
  ): Promise<void> {
    const { repository } = this.#request;
    if (isNew) await this.#target.create(this.#request.private);
    const wanted = new Set(planned.filter(({ state }) => state !== 'same').map(({ file }) => file));
    const sent = files.filter(({ file }) => wanted.has(file));
    const bytes = sent.reduce((sum, file) => sum + file.bytes, 0);
    this.#progress.begin('publish', bytes);
    const made =
      sent.length + deleted.length === 0
        ? undefined
        : await this.#target.send(sent, {
            title: `Upload ${sent.length} files${deleted.length === 0 ? '' : ` and delete ${deleted.length}`} with quantd`,
            deleted,
            onBytes: (part) => this.#progress.add(part),
            onSkipped: (part) => this.#progress.addEarlier(part),
            notify: (text) => this.#report({ type: 'notice', text }),
            signal: this.#signal,
          });
    const { commit } = await this.#received(files, deleted);
    const url = made?.url ?? `${this.#target.hubUrl}/${repository}`;
    this.#report({
      type: 'published',
      repository,
      commit,
      url,
      files: sent.length,
      bytes,
      deleted: deleted.length,
    });
  }

  /** The files of the repository after the commit. */
  async #received(files: readonly SentFile[], deleted: readonly string[]): Promise<PublishedState> {
    const listed = await this.#target.list(this.#signal);
    if (listed === undefined) {
      throw new FaultError(publishFaults.notReceived, { why: 'the repository is not visible' });
    }
    for (const sent of files) {
      // The hub adds lines of its own to this file.
      if (sent.file === ATTRIBUTES_FILE) continue;
      const there = listed.files.get(sent.file);
      if (there !== undefined && (await this.#target.isSame(there, sent, this.#signal))) continue;
      const why =
        there === undefined ? 'it is missing' : `the repository has ${there.sha256 ?? there.blob}`;
      throw new FaultError(publishFaults.notReceived, { file: sent.file, why });
    }
    const file = deleted.find((each) => listed.files.has(each));
    if (file === undefined) return listed;
    throw new FaultError(publishFaults.notReceived, { file, why: 'it was not deleted' });
  }

  /** Reads one byte more than the limit, which shows that a file is too large. */
  async #small(
    files: readonly SentFile[],
    name: string,
    bytesMax: number,
  ): Promise<Uint8Array | undefined> {
    const found = files.find(({ file }) => file === name);
    if (found === undefined) return undefined;
    const bytes = new Uint8Array(Math.min(found.bytes, bytesMax + 1));
    await found.read(0, bytes, this.#signal);
    return bytes;
  }
}

function hidingCommand(path: string): string {
  const word = shellWord(path);
  return path.endsWith('-imatrix.gguf')
    ? `quantd imatrix --in-file ${word} --out ${word} --overwrite`
    : `quantd retouch ${word} --set quantize.imatrix.dataset=str:private`;
}

function sentFrom({ output, reader }: RemoteFile): SentFile {
  const { file, bytes, sha256, machine } = output;
  const unasked = new AbortController().signal;
  const read: SentFile['read'] = (offset, into, signal = unasked) =>
    reader.read(offset, into, signal);
  return { file, bytes, sha256, machine, read };
}

/**
 * The files of a finished folder. Hidden ones other than .gitattributes stay here, and so does the record
 * of outputs on other machines.
 */
function publishable(
  entries: readonly FolderEntry[],
  sums: ReadonlyMap<string, string>,
): FolderEntry[] {
  const isOwn = (file: string): boolean =>
    (/(^|\/)\./.test(file) && file !== ATTRIBUTES_FILE) || file === REMOTE_OUTPUTS_FILE;
  const files = entries.filter(
    ({ file }) => !isOwn(file) && (sums.has(file) || !CLUTTER.test(file)),
  );
  for (const { file, refused } of files) {
    if (file.endsWith('.part')) throw new FaultError(publishFaults.unfinished, { file });
    if (refused !== undefined)
      throw new FaultError(publishFaults.notRegular, { file, why: refused });
  }
  if (files.length === 0) throw new FaultError(publishFaults.empty);
  return files;
}

function checkSums(files: readonly SentFile[], sums: ReadonlyMap<string, string>): void {
  const found = new Map(files.map(({ file, sha256 }) => [file, sha256]));
  for (const [file, wanted] of sums) {
    const sha256 = found.get(file);
    if (sha256 === wanted) continue;
    if (sha256 === undefined) {
      const hint =
        'run quantd release again: it rebuilds the file, or drops its type if you no longer request it';
      throw new FaultError(publishFaults.otherSums, { file, why: 'it is missing', hint });
    }
    throw new FaultError(publishFaults.otherSums, {
      file,
      why: `${sha256}, expected ${wanted}`,
    });
  }
}
