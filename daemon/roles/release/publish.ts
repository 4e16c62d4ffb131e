/**
 * Publish: sends a finished folder to a repository of a hub, and checks that it arrived.
 *
 *   PublishRequest ──▶ files, digests, card ──▶ what is there ──▶ one commit ──▶ listed as sent
 *
 * Outputs on other machines are sent from there (left-outputs.ts).
 */

import type { Report } from '../../../proto/api.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { LEFT_FILE } from '../../../proto/left-record.ts';
import { LOCK_BYTES_MAX, LOCK_FILE } from '../../../proto/lockfile.ts';
import type { CardFinding, PublishFile } from '../../../proto/publish-plan.ts';
import type { PublishRequest } from '../../../proto/publish-request.ts';
import type { HubAccess } from '../../../proto/requests.ts';
import { shellWord } from '../../../proto/written-text.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { isUsersText, namedTexts } from '../../core/importance/text-names.ts';
import { readSums, SUMS_BYTES_MAX, SUMS_FILE } from '../../core/release/checksums.ts';
import { largeFiles } from '../../core/release/large-files.ts';
import { lintCard } from '../../core/release/lint-card.ts';
import { readLock } from '../../core/release/read-lock.ts';
import { releaseCommand } from '../../core/release/release-command.ts';
import { cardHead } from '../../core/release/source-card.ts';
import type { Clock, Network, PublishedState, PublishTarget, SentFile } from '../../ports.ts';
import type { FolderEntry, ReleaseFile, ReleaseFolder } from '../../release-ports.ts';
import { readGguf } from '../inputs/inspect.ts';
import { runFaults } from '../shared/faults.ts';
import { Progress } from '../shared/progress.ts';
import { evenPieces, hashPieces } from './hash-pieces.ts';
import { type LeftFile, missingOf, readLeftOutputs } from './left-outputs.ts';
import { publishFaults } from './publish-faults.ts';
import { asFinding } from './release-documents.ts';

export interface PublishPorts {
  readonly openRelease: (path: string) => Promise<ReleaseFolder>;
  readonly openPublishTarget: (repository: string, access: HubAccess) => PublishTarget;
  /** @throws Error with the problem of the text */
  readonly parseYaml: (text: string) => Promise<unknown>;
  readonly clock: Clock;
  /** The cluster's network; undefined if the daemon belongs to no cluster. */
  readonly network: () => Pick<Network, 'pull' | 'peers'> | undefined;
}

const CARD_FILE = 'README.md';
const ATTRIBUTES_FILE = '.gitattributes';
// The longest model cards have some 50 000 characters.
const TEXT_BYTES_MAX: number = 4 * 1024 * 1024;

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
    const { repository, confirmed, dryRun } = this.#request;
    const startMs = clock.now();
    if (confirmed && this.#request.hub?.token === undefined) {
      throw new FaultError(publishFaults.noToken);
    }
    const folder = await openRelease(this.#request.folder);
    const network = this.#ports.network();
    const left = await readLeftOutputs(folder, { network, clock });
    const local = await this.#digested(folder, publishable(await folder.list()));
    const files = [...local, ...left.map(sentFrom)].sort((a, b) => (a.file < b.file ? -1 : 1));
    await this.#checkSums(files);
    const listed = await this.#listed();
    const there = listed === 'unknown' ? undefined : listed;
    const planned = await this.#planned(files, there);
    for (const file of there?.files.keys() ?? []) {
      if (!file.startsWith('calibration/') || files.some((sent) => sent.file === file)) continue;
      const text = `${file} stays in the repository, where nothing is deleted: do that on its page`;
      this.#report({ type: 'notice', text });
    }
    const card = await this.#lintCard(files);
    this.#report({
      type: 'publish',
      repository,
      hubUrl: this.#target.hubUrl,
      private: this.#request.private,
      ...(listed === 'unknown' ? {} : { exists: listed !== undefined }),
      files: planned,
      card,
    });
    refuseFaulty(card);
    await this.#checkTexts(files);
    await this.#checkLeft(left, planned);
    if (confirmed) await this.#send(files, planned, listed === undefined);
    else if (!dryRun) throw new FaultError(publishFaults.notConfirmed);
    this.#report({
      type: 'done',
      seconds: (clock.now() - startMs) / 1000,
      sourceBytes: 0,
      sourceBytesRead: 0,
      unitsMade: 0,
      outputs: 0,
      peers: [],
    });
  }

  async close(): Promise<void> {
    for (const file of this.#opened) await file.close();
  }

  async #digested(folder: ReleaseFolder, entries: readonly FolderEntry[]): Promise<SentFile[]> {
    const names = entries.map(({ file }) => file);
    if (!names.includes(LOCK_FILE)) {
      const text = `there is no ${LOCK_FILE}: nobody can make this again from it`;
      this.#report({ type: 'notice', text });
    }
    const total = entries.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#progress.begin('digest', total);
    const files: SentFile[] = [];
    for (const { file } of entries) {
      const opened = await folder.open(file);
      this.#opened.push(opened);
      const digest = await hashPieces(opened, evenPieces(opened.bytes), {
        onBytes: (bytes) => this.#progress.add(bytes),
        signal: this.#signal,
      });
      files.push({ file, bytes: opened.bytes, sha256: hex(digest), read: opened.read });
    }
    return files;
  }

  /** Checked before the first byte is sent, since half a release helps nobody. */
  async #checkLeft(left: readonly LeftFile[], planned: readonly PublishFile[]): Promise<void> {
    const isSent = new Set(planned.flatMap(({ file, state }) => (state === 'same' ? [] : [file])));
    const wanted = left.filter(({ output }) => isSent.has(output.file));
    const missing = await missingOf(wanted, this.#signal);
    if (missing === undefined) return;
    if (this.#request.confirmed) throw missing;
    const { file, why } = missing.detail;
    this.#report({ type: 'notice', text: `${file} could not be sent now: ${why}` });
  }

  /** Earlier versions put the user's texts into releases, and their names into all outputs. */
  async #checkTexts(files: readonly SentFile[]): Promise<void> {
    const bytes = await this.#small(files, LOCK_FILE, LOCK_BYTES_MAX);
    const lock = bytes && (await asFinding([], () => readLock(bytes)))?.lock;
    if (this.#request.shareCalibration === true || lock?.wishes.shareCalibration === true) return;
    const file = files.find(isUsersText)?.file ?? (await this.#naming(files));
    if (file === undefined) return;
    const folder = this.#request.folder;
    const at = (name: string): string => `${folder}/${name}`;
    const out = folder.replace(/\/[^/]+$/, '');
    const again = lock && releaseCommand(lock, { at, out, isNamed: false });
    const where = again?.includes('$SOURCE') ? ' (SOURCE is the checkpoint)' : '';
    const hint = `this takes it and its name out${where}: ${again ?? hidingCommand(at(file))}; --share-calibration sends it`;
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

  async #checkSums(files: readonly SentFile[]): Promise<void> {
    const sums = await this.#small(files, SUMS_FILE, SUMS_BYTES_MAX);
    if (sums === undefined) return;
    const found = new Map(files.map(({ file, sha256 }) => [file, sha256]));
    for (const [file, wanted] of readSums(sums)) {
      const sha256 = found.get(file);
      if (sha256 === wanted) continue;
      const why = sha256 === undefined ? 'it is not there' : `${sha256}, where it says ${wanted}`;
      throw new FaultError(publishFaults.otherSums, { file, why });
    }
  }

  /** The repository's files; `unknown` if a dry run cannot reach the hub. */
  async #listed(): Promise<PublishedState | undefined | 'unknown'> {
    try {
      return await this.#target.list(this.#signal);
    } catch (error) {
      // It cannot be reached, or the user wants no connection.
      const isAway = error instanceof FaultError && /^QD-25(07|26)$/.test(error.kind.code);
      if (this.#request.confirmed || !isAway) throw error;
      this.#report({ type: 'notice', text: 'the hub was not reached: what it has is not known' });
      return 'unknown';
    }
  }

  async #planned(
    files: readonly SentFile[],
    listed: PublishedState | undefined,
  ): Promise<PublishFile[]> {
    const attributes = await this.#small(files, ATTRIBUTES_FILE, TEXT_BYTES_MAX);
    const isLarge = largeFiles(new TextDecoder().decode(attributes));
    const planned: PublishFile[] = [];
    for (const sent of files) {
      const { file, bytes, sha256, machine } = sent;
      const there = listed?.files.get(file);
      const isSame = there !== undefined && (await this.#target.isSame(there, sent, this.#signal));
      const state = there === undefined ? 'new' : isSame ? 'same' : 'changed';
      // A file from another machine always goes to the storage, whatever the repository says of its name.
      const large = machine !== undefined || isLarge(file, bytes);
      const where = machine === undefined ? {} : { machine };
      planned.push({ file, bytes, sha256, isLarge: large, state, ...where });
    }
    return planned;
  }

  async #lintCard(files: readonly SentFile[]): Promise<CardFinding[]> {
    const card = await this.#small(files, CARD_FILE, TEXT_BYTES_MAX);
    if (card === undefined) return [{ severity: 'fault', text: `there is no ${CARD_FILE}` }];
    const head = cardHead(new TextDecoder().decode(card));
    try {
      return lintCard(head === undefined ? undefined : await this.#ports.parseYaml(head), head);
    } catch (error) {
      const text = reasonOf(error).split('\n')[0];
      return [{ severity: 'fault', text: `its head is no YAML: ${text}` }];
    }
  }

  async #send(
    files: readonly SentFile[],
    planned: readonly PublishFile[],
    isNew: boolean,
  ): Promise<void> {
    const { repository } = this.#request;
    if (isNew) await this.#target.create(this.#request.private);
    const wanted = new Set(planned.filter(({ state }) => state !== 'same').map(({ file }) => file));
    const sent = files.filter(({ file }) => wanted.has(file));
    const bytes = sent.reduce((sum, file) => sum + file.bytes, 0);
    this.#progress.begin('publish', bytes);
    const made =
      sent.length === 0
        ? undefined
        : await this.#target.send(sent, {
            title: `Upload ${sent.length} files with quantd`,
            onBytes: (part) => this.#progress.add(part),
            signal: this.#signal,
          });
    const { commit } = await this.#received(files);
    const url = made?.url ?? `${this.#target.hubUrl}/${repository}`;
    this.#report({ type: 'published', repository, commit, url, files: sent.length, bytes });
  }

  /** The files of the repository after the commit. */
  async #received(files: readonly SentFile[]): Promise<PublishedState> {
    const listed = await this.#target.list(this.#signal);
    if (listed === undefined) {
      throw new FaultError(publishFaults.notReceived, { why: 'the repository cannot be seen' });
    }
    for (const sent of files) {
      // The hub adds lines of its own to this file.
      if (sent.file === ATTRIBUTES_FILE) continue;
      const there = listed.files.get(sent.file);
      if (there !== undefined && (await this.#target.isSame(there, sent, this.#signal))) continue;
      const why =
        there === undefined ? 'it is not there' : `${there.sha256 ?? there.blob} is there`;
      throw new FaultError(publishFaults.notReceived, { file: sent.file, why });
    }
    return listed;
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

function sentFrom({ output, reader }: LeftFile): SentFile {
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
function publishable(entries: readonly FolderEntry[]): FolderEntry[] {
  const isOwn = (file: string): boolean =>
    (/(^|\/)\./.test(file) && file !== ATTRIBUTES_FILE) || file === LEFT_FILE;
  const files = entries.filter(({ file }) => !isOwn(file));
  for (const { file, refused } of files) {
    if (file.endsWith('.part')) throw new FaultError(publishFaults.unfinished, { file });
    if (refused !== undefined)
      throw new FaultError(publishFaults.notRegular, { file, why: refused });
  }
  if (files.length === 0) throw new FaultError(publishFaults.empty);
  return files;
}

function refuseFaulty(card: readonly CardFinding[]): void {
  const faults = card.filter(({ severity }) => severity === 'fault');
  if (faults.length === 0) return;
  const why = faults.map(({ key, text }) => (key === undefined ? text : `${key} ${text}`));
  throw new FaultError(publishFaults.badCard, { file: CARD_FILE, why: why.join('; ') });
}
