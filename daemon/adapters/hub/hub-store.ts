/**
 * Stores the downloaded files of one commit on this machine's disk, fragment by fragment.
 *
 *   fragments ──▶ parts/<file>.part + parts/<file>.leaves ──▶ complete and verified ──▶ files/<file>
 *
 * A file moves to `files` only when its digest is that of the repository. The list of finished
 * fragments has one number a line, and is written after the fragments are synced: if a crash tears its
 * end off, those fragments are downloaded again. Read next: hub-source.ts.
 */

import { createReadStream } from 'node:fs';
import {
  type FileHandle,
  link,
  lstat,
  mkdir,
  open,
  readFile,
  rmdir,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { codeOf, systemFault, systemFaults } from '../../../proto/system-faults.ts';
import { Mutex } from '../../util/mutex.ts';
import { fill, freeBytes, sizeOf } from '../disk/file-access.ts';
import { releaseFolder, takeFolder } from '../disk/folders-in-use.ts';
import { CACHED_MARK, TEMPORARY_MARK } from '../disk/held-data.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { blobName } from './blob-name.ts';
import { hubFaults } from './hub-faults.ts';
import type { HubFile } from './hub-file.ts';
import type { HubRange } from './hub-repository.ts';

// The most fragments that are downloaded again after a crash, and the longest time.
const COMMIT_FRAGMENTS = 64;
const COMMIT_MS = 2_000;
// The limit of a list of fragments: that of a file of 16 TiB, one number a line.
const LIST_BYTES_MAX = 256 << 20;
// Space for the system and for journals, as core/estimate/fit.ts reserves it for outputs.
const RESERVE_BYTES = 64 << 20;

type HashFile = (path: string, signal?: AbortSignal) => Promise<Uint8Array>;

export class HubStore {
  /** The directory of complete files. */
  readonly filesDirectory: string;
  /** Whether there was nothing of the commit before. */
  readonly isNew: boolean;
  readonly #directory: string;
  readonly #hashFile: HashFile;
  readonly #parts = new Map<string, Promise<PartFile>>();

  /** @throws FaultError QD-2521 if another run of this process uses it, QD-2520 */
  static async open(directory: string, hashFile: HashFile): Promise<HubStore> {
    if (!takeFolder(directory)) throw new FaultError(hubFaults.inUse);
    try {
      const isNew = (await sizeOf(directory)) === undefined;
      await stored(directory, () => mkdir(join(directory, 'files'), { recursive: true }));
      return new HubStore(directory, isNew, hashFile);
    } catch (error) {
      releaseFolder(directory);
      throw error;
    }
  }

  constructor(directory: string, isNew: boolean, hashFile: HashFile) {
    this.#directory = directory;
    this.filesDirectory = join(directory, 'files');
    this.isNew = isNew;
    this.#hashFile = hashFile;
  }

  /** Records on the disk whether the files stay after the run; an earlier record stays. */
  async mark(isKept: boolean): Promise<void> {
    const path = join(this.#directory, TEMPORARY_MARK);
    if (isKept) await this.uncache();
    if (isKept) await stored('', () => rm(path, { force: true }));
    else if (this.isNew) await stored('', () => writeFile(path, ''));
  }

  /** Closes the store, and leaves its files to the next command. */
  async cache(): Promise<void> {
    for (const mark of [TEMPORARY_MARK, CACHED_MARK]) {
      await stored('', () => writeFile(join(this.#directory, mark), ''));
    }
    await this.close();
  }

  /** Protects the files from eviction. */
  async uncache(): Promise<void> {
    await stored('', () => rm(join(this.#directory, CACHED_MARK), { force: true }));
  }

  /** Whether the complete, verified file is here. */
  async isWhole({ file, bytes }: HubFile): Promise<boolean> {
    return (await sizeOf(join(this.filesDirectory, file))) === bytes;
  }

  /** Makes a file at another path, `target`, count as complete. If it cannot be linked, it is downloaded. */
  async borrow(file: HubFile, target: string): Promise<void> {
    if (await this.isWhole(file)) return;
    const path = join(this.filesDirectory, file.file);
    await stored(file.file, async () => {
      await mkdir(dirname(path), { recursive: true });
      await rm(path, { force: true });
      // On Windows a symlink needs a privilege, and Wine only pretends to make one.
      await symlink(target, path).catch(() => undefined);
      if (await this.isWhole(file)) return;
      const mark = this.#borrowedMark(file.file);
      await mkdir(dirname(mark), { recursive: true });
      await writeFile(mark, '');
      await link(target, path).catch(() => rm(mark));
    });
  }

  /** An empty file that tells a borrowed hard link from a download. */
  #borrowedMark(file: string): string {
    return join(this.#directory, 'borrowed', file);
  }

  /** As `borrow`, for a file that its owner may delete at any time. If the link fails, the file is downloaded. */
  async hardLink({ file }: HubFile, target: string): Promise<void> {
    const path = join(this.filesDirectory, file);
    await stored(file, () => mkdir(dirname(path), { recursive: true }));
    await link(target, path).catch(() => undefined);
  }

  async isBorrowed({ file }: HubFile): Promise<boolean> {
    const found = await lstat(join(this.filesDirectory, file)).catch(() => undefined);
    return (
      found?.isSymbolicLink() === true || (await sizeOf(this.#borrowedMark(file))) !== undefined
    );
  }

  /** The missing parts of a file, in ranges of whole fragments. */
  async missing(file: HubFile, bytesMax: number): Promise<HubRange[]> {
    return (await this.isWhole(file)) ? [] : (await this.#part(file)).missing(bytesMax);
  }

  async hasFragment(file: HubFile, fragment: number): Promise<boolean> {
    return (await this.#part(file)).has(fragment);
  }

  /** @param bytes of one fragment; the buffer is free again when the promise has resolved */
  async writeFragment(file: HubFile, fragment: number, bytes: Uint8Array): Promise<void> {
    await (await this.#part(file)).write(fragment, bytes);
  }

  /** Reads bytes of stored fragments. */
  async readPart(file: HubFile, offset: number, into: Uint8Array): Promise<void> {
    await (await this.#part(file)).read(offset, into);
  }

  /**
   * Verifies a file whose fragments are all here, and gives it its name.
   * @throws FaultError QD-2514 if it differs; then it is deleted
   */
  async finish(file: HubFile, signal?: AbortSignal): Promise<void> {
    const part = await this.#part(file);
    await part.commit();
    this.#parts.delete(file.file);
    await part.close();
    await this.verify(file, part.path, signal);
    const path = join(this.filesDirectory, file.file);
    await stored(file.file, async () => {
      await mkdir(dirname(path), { recursive: true });
      await rename(part.path, path);
      await system.syncDirectory(dirname(path));
      await rm(part.listPath, { force: true });
    });
  }

  /**
   * Compares a file on disk with the repository's digest.
   * @throws FaultError QD-2514 if it differs; then it is deleted
   */
  async verify(file: HubFile, path: string, signal?: AbortSignal): Promise<void> {
    const found =
      file.sha256 === undefined
        ? await blobName(file.bytes, createReadStream(path, { signal }), file.blob)
        : Buffer.from(await this.#hashFile(path, signal)).toString('hex');
    if (found !== (file.sha256 ?? file.blob)) throw await this.refuse(file, found);
  }

  /** Deletes a file with a wrong digest, and returns the fault for it. */
  async refuse(file: HubFile, found: string): Promise<FaultError> {
    await this.remove(file);
    const kind = file.sha256 === undefined ? 'git object' : 'SHA-256';
    const wanted = file.sha256 ?? file.blob;
    const why = `${kind} ${found}, but the repository says ${wanted}`;
    return new FaultError(hubFaults.digestMismatch, { file: file.file, why });
  }

  /** Closes an unfinished file, which stays. */
  async release({ file }: HubFile): Promise<void> {
    const part = this.#parts.get(file);
    this.#parts.delete(file);
    await (await part)?.close();
  }

  /** Deletes a file, finished or not. */
  async remove({ file }: HubFile): Promise<void> {
    await stored(file, async () => {
      await rm(join(this.filesDirectory, file), { force: true });
      for (const path of [...this.#partPaths(file), this.#borrowedMark(file)])
        await rm(path, { force: true });
    });
  }

  /** Turns a complete file back into a part that has only its header. A borrowed file stays. */
  async evict(file: HubFile, headerBytes: number): Promise<void> {
    if (!(await this.isWhole(file)) || (await this.isBorrowed(file))) return;
    const [path, listPath] = this.#partPaths(file.file);
    const fragments = Math.ceil(headerBytes / FRAGMENT_BYTES);
    const headerEnd = fragments * FRAGMENT_BYTES;
    const whole = join(this.filesDirectory, file.file);
    const lines = Array.from({ length: fragments }, (_, fragment) => `${fragment}\n`);
    await this.release(file);
    await stored(file.file, async () => {
      await mkdir(dirname(path), { recursive: true });
      // Copied, because truncating would also cut the hard link of a dry run.
      const header = fragments === 0 ? '' : createReadStream(whole, { end: headerEnd - 1 });
      await writeFile(path, header, { mode: 0o600, flush: true });
      await writeFile(listPath, listHead(file) + lines.join(''), { mode: 0o600 });
      await rm(whole);
    });
  }

  /** @throws FaultError QD-2519 */
  async checkSpace(bytes: number): Promise<void> {
    const free = await freeBytes(this.#directory);
    if (bytes === 0 || bytes + RESERVE_BYTES <= free) return;
    const mib = (count: number): string => `${Math.ceil(count / 2 ** 20)} MiB`;
    const why = `${mib(bytes)} must be downloaded; free another ${mib(bytes + RESERVE_BYTES - free)}, since quantd keeps ${mib(RESERVE_BYTES)} in reserve`;
    throw new FaultError(hubFaults.noSpace, { file: this.#directory, why });
  }

  async close(): Promise<void> {
    releaseFolder(this.#directory);
    const parts = [...this.#parts.values()];
    this.#parts.clear();
    for (const part of await Promise.allSettled(parts)) {
      if (part.status === 'fulfilled') await part.value.close();
    }
  }

  /** Closes the store, and deletes everything of the commit. */
  async drop(): Promise<void> {
    await this.close();
    await stored('', () => rm(this.#directory, { recursive: true, force: true }));
    // The repository's folder, if this was its only commit here.
    await rmdir(dirname(this.#directory)).catch(() => undefined);
  }

  #partPaths(file: string): [path: string, listPath: string] {
    const path = join(this.#directory, 'parts', file);
    return [`${path}.part`, `${path}.leaves`];
  }

  #part(file: HubFile): Promise<PartFile> {
    const known = this.#parts.get(file.file);
    if (known !== undefined) return known;
    const opened = stored(file.file, () => PartFile.open(file, ...this.#partPaths(file.file)));
    this.#parts.set(file.file, opened);
    return opened;
  }
}

class PartFile {
  readonly path: string;
  readonly listPath: string;
  readonly #file: HubFile;
  readonly #data: FileHandle;
  readonly #list: FileHandle;
  readonly #fragments: Set<number>;
  #listBytes: number;
  #unsaid: number[] = [];
  #committedMs: number = performance.now();
  readonly #commits = new Mutex();

  static async open(file: HubFile, path: string, listPath: string): Promise<PartFile> {
    await mkdir(dirname(path), { recursive: true });
    const head = listHead(file);
    const text = (await sizeOf(path)) === undefined ? '' : await readList(listPath);
    const isSame = text.startsWith(head);
    // A line without an end was torn by a crash.
    const whole = isSame ? text.slice(0, text.lastIndexOf('\n') + 1) : head;
    const data = await open(path, isSame ? 'r+' : 'w+', 0o600);
    system.makeSparse(data.fd);
    const list = await open(listPath, isSame ? 'r+' : 'w+', 0o600);
    await list.truncate(whole.length);
    if (!isSame) await list.write(head, 0);
    const fragmentCount = Math.ceil(file.bytes / FRAGMENT_BYTES);
    const numbers = whole.slice(head.length).split('\n').filter(Boolean).map(Number);
    const fragments = new Set(
      numbers.filter((fragment) => Number.isInteger(fragment) && fragment < fragmentCount),
    );
    const { size } = await data.stat();
    const isThere = (fragment: number): boolean => fragmentEnd(file, fragment) <= size;
    const opened = { path, listPath, data, list, listBytes: whole.length };
    return new PartFile(file, opened, new Set([...fragments].filter(isThere)));
  }

  constructor(
    file: HubFile,
    opened: {
      readonly path: string;
      readonly listPath: string;
      readonly data: FileHandle;
      readonly list: FileHandle;
      readonly listBytes: number;
    },
    fragments: Set<number>,
  ) {
    this.#file = file;
    this.path = opened.path;
    this.listPath = opened.listPath;
    this.#data = opened.data;
    this.#list = opened.list;
    this.#listBytes = opened.listBytes;
    this.#fragments = fragments;
  }

  has(fragment: number): boolean {
    return this.#fragments.has(fragment);
  }

  missing(bytesMax: number): HubRange[] {
    const ranges: HubRange[] = [];
    for (let offset = 0; offset < this.#file.bytes; offset += FRAGMENT_BYTES) {
      const fragment = offset / FRAGMENT_BYTES;
      if (this.#fragments.has(fragment)) continue;
      const bytes = fragmentEnd(this.#file, fragment) - offset;
      const last = ranges.at(-1);
      if (
        last !== undefined &&
        last.offset + last.bytes === offset &&
        last.bytes + bytes <= bytesMax
      ) {
        ranges[ranges.length - 1] = { offset: last.offset, bytes: last.bytes + bytes };
      } else ranges.push({ offset, bytes });
    }
    return ranges;
  }

  async write(fragment: number, bytes: Uint8Array): Promise<void> {
    await stored(this.#file.file, async () => {
      await this.#data.write(bytes, 0, bytes.length, fragment * FRAGMENT_BYTES);
    });
    this.#fragments.add(fragment);
    this.#unsaid.push(fragment);
    const isDue = performance.now() - this.#committedMs >= COMMIT_MS;
    if (isDue || this.#unsaid.length >= COMMIT_FRAGMENTS) await this.commit();
  }

  async read(offset: number, into: Uint8Array): Promise<void> {
    if ((await fill(this.#data, offset, into)) === into.length) return;
    throw new FaultError(hubFaults.storeFailed, { file: this.#file.file, why: 'it ends early' });
  }

  /** Makes the written fragments durable, then lists them. */
  commit(): Promise<void> {
    return this.#commits.run(() => this.#commit());
  }

  async #commit(): Promise<void> {
    const fragments = this.#unsaid;
    if (fragments.length === 0) return;
    this.#unsaid = [];
    this.#committedMs = performance.now();
    await stored(this.#file.file, async () => {
      await this.#data.datasync();
      const lines = `${fragments.join('\n')}\n`;
      await this.#list.write(lines, this.#listBytes);
      this.#listBytes += lines.length;
      await this.#list.datasync();
    });
  }

  async close(): Promise<void> {
    await this.commit().catch(() => undefined);
    await this.#data.close();
    await this.#list.close();
  }
}

function listHead({ bytes, sha256, blob }: HubFile): string {
  return `${bytes} ${sha256 ?? blob}\n`;
}

function fragmentEnd({ bytes }: HubFile, fragment: number): number {
  return Math.min(bytes, (fragment + 1) * FRAGMENT_BYTES);
}

async function readList(path: string): Promise<string> {
  const bytes = await sizeOf(path);
  return bytes === undefined || bytes > LIST_BYTES_MAX ? '' : readFile(path, 'utf8');
}

/** Turns the system's errors into faults; everything else passes unchanged. */
async function stored<Result>(file: string, work: () => Promise<Result>): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    const code = codeOf(error);
    if (!/^E[A-Z0-9]+$/.test(code)) throw error;
    const known = systemFault(error);
    if (known?.kind === systemFaults.tooManyFiles) throw known;
    const kind = code === 'ENOSPC' || code === 'EDQUOT' ? hubFaults.noSpace : hubFaults.storeFailed;
    throw new FaultError(kind, { ...(file === '' ? {} : { file }), why: code }, { cause: error });
  }
}
