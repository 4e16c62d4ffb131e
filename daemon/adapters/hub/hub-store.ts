/**
 * Stores the downloaded files of one commit on this machine's disk, fragment by fragment.
 *
 *   fragments ──▶ parts/<file>.part + parts/<file>.leaves ──▶ complete and verified ──▶ files/<file>
 *
 * A file moves to `files` only when its digest is that of the repository. Read next: part-file.ts, hub-source.ts.
 */

import { createReadStream, linkSync, unlinkSync } from 'node:fs';
import { copyFile, link, lstat, mkdir, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { sizeText } from '../../../proto/sizes.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { openDurableFiles } from '../disk/durable-files.ts';
import { sizeOf } from '../disk/file-access.ts';
import { releaseFolder, takeFolder } from '../disk/folders-in-use.ts';
import { freeBytes } from '../disk/free-space.ts';
import {
  CACHED_MARK,
  findDownloadedFiles,
  removeDownload,
  removeOwnFiles,
  TEMPORARY_MARK,
} from '../disk/own-files.ts';
import { changeLinks } from '../disk/source/own-links.ts';
import { temporaryPath } from '../disk/whole-file.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { hubFaults } from './hub-faults.ts';
import { computeDigest, digestOf, type HubFile } from './hub-file.ts';
import type { HubRange } from './hub-repository.ts';
import { listHead, PartFile, stored } from './part-file.ts';

// Space for the system and for journals, as core/estimate/fit.ts reserves it for outputs.
const RESERVE_BYTES = 64 << 20;

const RECORD = 'download';

type HashFile = (path: string, signal?: AbortSignal) => Promise<Uint8Array>;

export class HubStore {
  /** The directory of complete files. */
  readonly filesDirectory: string;
  /** The directory of a streamed source's segments. */
  readonly segmentsDirectory: string;
  readonly #records: DurableFiles;
  /** Whether there was nothing of the commit before. */
  readonly isNew: boolean;
  readonly directory: string;
  readonly hashFile: HashFile;
  readonly #parts = new Map<string, Promise<PartFile>>();
  /** The digests of complete parts, which wait for their names. */
  readonly #partDigests = new Map<string, string>();
  /** The hard links to the files of other stores, which a run may be using. */
  readonly #links: { readonly from: string; readonly to: string }[] = [];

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
    this.directory = directory;
    this.filesDirectory = join(directory, 'files');
    this.segmentsDirectory = join(directory, 'segments');
    this.#records = openDurableFiles(join(directory, 'records'));
    this.isNew = isNew;
    this.hashFile = hashFile;
  }

  /** The record of unverified bytes that have been used. It is deleted when those bytes can no longer be verified. */
  readRecord(): Promise<Uint8Array | undefined> {
    return this.#records.read(RECORD);
  }

  writeRecord(record: Uint8Array): Promise<void> {
    return stored('', () => this.#records.write(RECORD, record));
  }

  dropRecord(): Promise<void> {
    return this.#records.remove(RECORD);
  }

  /** Records on the disk whether the files stay after the run; an earlier record stays. */
  async mark(isKept: boolean): Promise<void> {
    const path = join(this.directory, TEMPORARY_MARK);
    if (isKept) await this.uncache();
    if (isKept) await stored('', () => rm(path, { force: true }));
    else if (this.isNew) await stored('', () => writeFile(path, ''));
  }

  /** Closes the store, and leaves its files to the next command. */
  async cache(): Promise<void> {
    const { own } = await findDownloadedFiles(this.directory);
    const segments = own.flatMap((path) => /^segments\/(.*)/s.exec(path)?.[1] ?? []);
    await stored('', () => removeOwnFiles(this.segmentsDirectory, segments));
    await stored('', () => this.dropRecord());
    for (const mark of [TEMPORARY_MARK, CACHED_MARK]) {
      await stored('', () => writeFile(join(this.directory, mark), ''));
    }
    await this.close();
  }

  /** Protects the files from eviction. */
  async uncache(): Promise<void> {
    await stored('', () => rm(join(this.directory, CACHED_MARK), { force: true }));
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
      await this.dropRecord();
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
    return join(this.directory, 'borrowed', file);
  }

  /**
   * Takes a complete file from another store, which may delete its own at any time. After a failure it is downloaded.
   * @param mayCopy whether to copy it on a disk without hard links
   */
  async linkFrom(other: HubStore, same: HubFile, file: HubFile, { mayCopy }: { mayCopy: boolean }) {
    const isThere = (await other.isWhole(same)) && !(await other.isBorrowed(same));
    if (!isThere || (await this.isWhole(file))) return;
    const [from, to] = [
      join(other.filesDirectory, same.file),
      join(this.filesDirectory, file.file),
    ];
    // Large files are hashed later, with progress.
    if (file.blob !== undefined && (await this.#hash(file, from).catch(() => '')) !== file.blob)
      return;
    await stored(file.file, () => mkdir(dirname(to), { recursive: true }));
    try {
      changeLinks(from, () => linkSync(from, to));
      this.#links.push({ from, to });
    } catch {
      if (!mayCopy) return;
      const copy = temporaryPath(this.directory);
      await copyFile(from, copy)
        .then(() => rename(copy, to))
        .catch(() => rm(copy, { force: true }));
    }
  }

  /** Takes an unfinished file from a store that is not in use, if more of it has arrived there. */
  async movePartFrom(other: HubStore, same: HubFile, file: HubFile): Promise<void> {
    const [[path, listPath], [from, fromList]] = [
      this.#partPaths(file.file),
      other.#partPaths(same.file),
    ];
    const isLonger = ((await sizeOf(fromList)) ?? 0) > ((await sizeOf(listPath)) ?? 0);
    if (!isLonger || (await this.isWhole(file))) return;
    await stored(file.file, async () => {
      // The records of both stores may describe the bytes of their parts.
      for (const store of [this, other]) await store.dropRecord();
      await mkdir(dirname(path), { recursive: true });
      await rm(listPath, { force: true });
      await rename(from, path);
      await rename(fromList, listPath);
    }).catch(() => undefined);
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

  /** Makes the fragments of an unfinished file durable. @returns its path */
  async commitPart(file: HubFile): Promise<string> {
    await (await this.#parts.get(file.file))?.commit();
    return this.#partPaths(file.file)[0];
  }

  /** Closes and hashes a file whose fragments are all here. It keeps its path, so it may be in use. */
  async hashPart(file: HubFile, signal?: AbortSignal): Promise<string> {
    const part = await this.#part(file);
    await part.commit();
    await this.release(file);
    const digest = this.#partDigests.get(file.file) ?? (await this.#hash(file, part.path, signal));
    this.#partDigests.set(file.file, digest);
    return digest;
  }

  /**
   * Verifies a file whose fragments are all here, and gives it its name.
   * @throws FaultError QD-2514 if it differs; then it is deleted
   */
  async finish(file: HubFile, signal?: AbortSignal): Promise<void> {
    const found = await this.hashPart(file, signal);
    this.#partDigests.delete(file.file);
    await this.#compare(file, found);
    const [partPath, listPath] = this.#partPaths(file.file);
    const path = join(this.filesDirectory, file.file);
    await stored(file.file, async () => {
      await mkdir(dirname(path), { recursive: true });
      await rename(partPath, path);
      await system.syncDirectory(dirname(path));
      await rm(listPath, { force: true });
    });
  }

  /**
   * Compares a file on disk with the repository's digest.
   * @throws FaultError QD-2514 if it differs; then it is deleted
   */
  async verify(file: HubFile, path: string, signal?: AbortSignal): Promise<void> {
    await this.#compare(file, await this.#hash(file, path, signal));
  }

  async #hash(file: HubFile, path: string, signal?: AbortSignal): Promise<string> {
    return file.sha256 === undefined
      ? await computeDigest(file, createReadStream(path, { signal, highWaterMark: FRAGMENT_BYTES }))
      : (await this.hashFile(path, signal)).toHex();
  }

  async #compare(file: HubFile, found: string): Promise<void> {
    if (found !== digestOf(file)) throw await this.refuse(file, found);
  }

  /** Deletes a file with a wrong digest, and returns the fault for it. */
  async refuse(file: HubFile, found: string): Promise<FaultError> {
    await this.remove(file);
    const kind = (file.sha256 && 'SHA-256') ?? (file.xetHash && 'Xet hash') ?? 'git object';
    const why = `${kind} ${found}, but the repository says ${digestOf(file)}`;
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
      await this.dropRecord();
      await rm(join(this.filesDirectory, file), { force: true });
      for (const path of [...this.#partPaths(file), this.#borrowedMark(file)])
        await rm(path, { force: true });
    });
  }

  /** Turns a file into a part that has only its header. A borrowed file stays. */
  async evict(file: HubFile, headerBytes: number): Promise<void> {
    if (await this.isBorrowed(file)) return;
    const fragments = Math.ceil(headerBytes / FRAGMENT_BYTES);
    if (!(await this.isWhole(file))) {
      await (await this.#part(file)).truncate(fragments);
      return await this.release(file);
    }
    const [path, listPath] = this.#partPaths(file.file);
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
    const free = await freeBytes(this.directory);
    if (bytes === 0 || bytes + RESERVE_BYTES <= free) return;
    const why = `${sizeText(bytes)} must be downloaded; free another ${sizeText(bytes + RESERVE_BYTES - free)}, since quantd keeps ${sizeText(RESERVE_BYTES)} in reserve`;
    throw new FaultError(hubFaults.noSpace, { file: this.directory, why });
  }

  async close(): Promise<void> {
    releaseFolder(this.directory);
    const parts = [...this.#parts.values()];
    this.#parts.clear();
    for (const part of await Promise.allSettled(parts)) {
      if (part.status === 'fulfilled') await part.value.close();
    }
  }

  /** Closes the store, and deletes everything of the commit. */
  async drop(): Promise<void> {
    await this.close();
    for (const { from, to } of this.#links.splice(0)) {
      try {
        changeLinks(from, () => unlinkSync(to));
      } catch {
        // It is gone, or the next call reports why it cannot be deleted.
      }
    }
    await stored('', () => removeDownload(this.directory));
  }

  #partPaths(file: string): [path: string, listPath: string] {
    const path = join(this.directory, 'parts', file);
    return [`${path}.part`, `${path}.leaves`];
  }

  #part(file: HubFile): Promise<PartFile> {
    return this.#parts.getOrInsertComputed(file.file, () =>
      stored(file.file, () => PartFile.open(file, ...this.#partPaths(file.file))),
    );
  }
}
