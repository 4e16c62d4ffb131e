/**
 * Creates, replaces and removes the installer's files. A path is the installer's only if a receipt lists it.
 *
 *   receipts ──▶ open ──▶ stage, commit, remove ──▶ close ──▶ one receipt with all that is left
 */

import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, sep } from 'node:path';
import { rename, rm } from '../system/files.ts';
import { isInUse } from './in-use.ts';
import { isNpmCommand } from './other-installations.ts';
import { isPlainFile, isPlainFolder, isPresent } from './path-kinds.ts';
import {
  type Entry,
  isDiskFull,
  OpenReceipt,
  type Receipt,
  randomName,
  readReceipts,
} from './receipts.ts';

export const sha256Of = (bytes: string | Uint8Array): string =>
  createHash('sha256').update(bytes).digest('hex');

const isWithin = (folder: string, path: string): boolean =>
  path === folder || path.startsWith(folder + sep);

function inTheWay(path: string): Error {
  return new Error(
    `${path} is in the way: the installer did not write it, or it has been changed. Move it elsewhere, and try again.`,
  );
}

export class OwnFiles {
  readonly #receipt: OpenReceipt;
  readonly #earlier: readonly Receipt[];
  /** The entries of earlier installers. */
  readonly #inherited: Entry[];
  readonly #added: Entry[] = [];
  readonly #staged = new Map<string, string>();

  private constructor(receipt: OpenReceipt, earlier: readonly Receipt[]) {
    this.#receipt = receipt;
    this.#earlier = earlier;
    this.#inherited = earlier.flatMap(({ entries }) => entries);
  }

  /** Waits until no other installer is at work in the folder. */
  static async open(folder: string): Promise<OwnFiles> {
    const receipt = await OpenReceipt.takeTurn(folder);
    const isEarlier = ({ path, writer }: Receipt) => path !== receipt.path && writer === undefined;
    return new OwnFiles(receipt, readReceipts(folder).filter(isEarlier));
  }

  get #entries(): Entry[] {
    return [...this.#inherited, ...this.#added];
  }

  owns(path: string): boolean {
    return this.#entries.some((entry) => entry.path === path && isIntact(entry));
  }

  mayWrite(path: string): boolean {
    return !isPresent(path) || this.owns(path);
  }

  /** The paths directly in a folder that a receipt lists. */
  listIn(folder: string): string[] {
    const paths = this.#entries.map(({ path }) => path);
    return [...new Set(paths.filter((path) => dirname(path) === folder))];
  }

  /** Takes over files that have no receipt. */
  adopt(entries: readonly Entry[]): void {
    this.#inherited.push(...entries);
    // Uninstalling must work on a full disk.
    ignoreFullDisk(() => this.#receipt.add(entries));
  }

  /** Call this before creating the entries. */
  record(entries: readonly Entry[]): void {
    this.#receipt.add(entries);
    this.#added.push(...entries);
  }

  makeFolder(path: string): void {
    if (existsSync(path)) return;
    this.makeFolder(dirname(path));
    if (isPresent(path)) throw inTheWay(path);
    this.record([{ kind: 'folder', path }]);
    mkdirSync(path);
  }

  /** @returns a temporary path beside this one */
  reserveScratch(beside: string): string {
    const path = `${beside}.${randomName()}.new`;
    this.makeFolder(dirname(path));
    this.record([{ kind: 'scratch', path }]);
    return path;
  }

  /** Writes a file under a temporary name, so that a full disk changes nothing. It may replace npm's link to quantd. */
  stage(path: string, bytes: string | Uint8Array, mode = 0o644): void {
    if (!this.mayWrite(path) && !isNpmCommand(path)) throw inTheWay(path);
    const scratch = this.reserveScratch(path);
    this.record([{ kind: 'file', path, sha256: sha256Of(bytes) }]);
    writeFileSync(scratch, bytes, { mode, flag: 'wx', flush: true });
    this.#staged.set(path, scratch);
  }

  /** Gives the staged files their names, in the order in which they were staged. */
  async commit(): Promise<void> {
    const staged = [...this.#staged];
    this.#staged.clear();
    for (const [path, scratch] of staged) {
      // Windows lets a running program be renamed, but not replaced.
      if (path.endsWith('.exe') && existsSync(path)) await rename(path, this.reserveScratch(path));
      await rename(scratch, path);
    }
  }

  /** Removes the installer's files at and below a path, and the folders that this leaves empty. */
  async remove(path: string): Promise<void> {
    await removeEntries(this.#entries.filter((entry) => isWithin(path, entry.path)));
  }

  /** Removes the temporary files of this installer, and of any that was killed. */
  async removeScratch(): Promise<void> {
    for (const entry of this.#entries.filter(({ kind }) => kind === 'scratch')) {
      if (!isInUse(entry.path)) await removeEntries([entry]);
    }
  }

  /** Undoes a failed installation. A file that has replaced an earlier one stays. */
  async rollBack(): Promise<void> {
    const inherited = new Set(this.#inherited.map(({ path }) => path));
    const isNew = ({ path }: Entry) => !inherited.has(path);
    await removeEntries(this.#added.filter(isNew));
  }

  /** Removes every file and receipt. A folder that holds other files stays. */
  async removeAll(): Promise<void> {
    await removeEntries(this.#entries);
    for (const { path } of this.#earlier) rmSync(path, { force: true });
    this.#receipt.remove();
  }

  /** Lets the next installer start. If this one has left any file, its receipt replaces the earlier ones. */
  close(): void {
    if (!this.#added.some(isIntact)) {
      this.#receipt.remove();
      return;
    }
    const distinct = new Map(this.#inherited.map((entry) => [JSON.stringify(entry), entry]));
    // On a full disk the earlier receipts stay, so nothing is forgotten.
    ignoreFullDisk(() => {
      this.#receipt.add([...distinct.values()].filter(isLive));
      for (const { path } of this.#earlier) rmSync(path, { force: true });
      this.#receipt.end();
    });
  }
}

function ignoreFullDisk(write: () => void): void {
  try {
    write();
  } catch (error) {
    if (!isDiskFull(error)) throw error;
  }
}

/** quantd may still create a build folder. */
const isLive = (entry: Entry): boolean =>
  entry.kind === 'build' ? existsSync(dirname(entry.path)) : isIntact(entry);

function isIntact(entry: Entry): boolean {
  const { path } = entry;
  if (entry.kind === 'file')
    return isPlainFile(path) && sha256Of(readFileSync(path)) === entry.sha256;
  return entry.kind === 'scratch' ? isPresent(path) : isPlainFolder(path);
}

async function removeEntries(entries: readonly Entry[]): Promise<void> {
  // The contents of a folder have longer paths than the folder.
  for (const entry of entries.toSorted((a, b) => b.path.length - a.path.length)) {
    if (!isIntact(entry)) continue;
    if (entry.kind !== 'folder') await rm(entry.path, { recursive: true, force: true });
    else if (readdirSync(entry.path).length === 0) rmdirSync(entry.path);
  }
}
