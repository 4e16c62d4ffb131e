/**
 * Lets one process at a time use a directory, from whatever container or machine.
 *
 *   path ──▶ a lock of the kernel, and its last owner ──▶ Lock: check, release
 *
 * The kernel releases a lock when its owner dies, in any container. But some network drives keep locks local to
 * each machine. There the file also has the owner's name, which the owner rewrites every few seconds as a
 * heartbeat: a process that finds another machine's name waits to see whether the heartbeat continues. On SMB
 * only the owner can read a locked file, and only through the handle that has the lock; for all others its name
 * is also in a second file. Read next: lock-owner.ts.
 */

import { constants } from 'node:fs';
import { type FileHandle, open, readFile, stat, writeFile } from 'node:fs/promises';
import { constants as osConstants } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { FaultError } from '../../../proto/fault.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import { rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { closeQuietly } from './file-access.ts';
import { isAlive, type LockOwner, nameOf, readOwner, spell, whoWeAre } from './lock-owner.ts';
import { diskFault, diskFaults } from './output-faults.ts';

export interface Lock {
  /** @throws FaultError if another process has the directory now */
  check(): Promise<void>;
  release(): Promise<void>;
}

/** Locks an open file until it is closed or its process ends; returns 0 or the error's number. */
export type LockDescriptor = (descriptor: number) => number;

export interface LockOptions {
  /** The owner; by default this process. */
  readonly self?: LockOwner;
  readonly beatMs?: number;
}

const BEAT_MS = 5_000;
// Longer than any owner: names of machines have at most 255 characters.
const OWNER_BYTES_MAX = 1024;
// A drive may be busy with other files for this long.
const BEATS_MISSED_MAX = 3;

// The second is what Linux returns for a file on SMB.
const LOCKED: ReadonlySet<number> = new Set([osConstants.errno.EAGAIN, osConstants.errno.EACCES]);

/** Takes the lock at `path`, whose directory exists. Throws `diskFaults.locked` if another process has it. */
export async function takeLock(
  path: string,
  lockDescriptor: LockDescriptor,
  { self = whoWeAre(), beatMs = BEAT_MS }: LockOptions = {},
): Promise<Lock> {
  try {
    for (;;) {
      const { file, isNew } = await openFile(path);
      const lock = new FileLock(path, file, self, beatMs);
      // The last owner has deleted the file meanwhile.
      if (await lock.take(isNew, lockDescriptor)) return lock;
    }
  } catch (error) {
    throw diskFault(error, path);
  }
}

/** If two machines try at once, only one creates the file, on any drive. */
async function openFile(path: string): Promise<{ file: FileHandle; isNew: boolean }> {
  try {
    return { file: await open(path, 'wx+', 0o600), isNew: true };
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw error;
    const flags = constants.O_RDWR | constants.O_CREAT;
    return { file: await open(path, flags, 0o600), isNew: false };
  }
}

class FileLock implements Lock {
  readonly #path: string;
  readonly #file: FileHandle;
  readonly #self: LockOwner;
  readonly #beatMs: number;
  #beats = 0;
  #beating: NodeJS.Timeout | undefined;

  constructor(path: string, file: FileHandle, self: LockOwner, beatMs: number) {
    this.#path = path;
    this.#file = file;
    this.#self = self;
    this.#beatMs = beatMs;
  }

  /** False if the path leads to another file by now. */
  async take(isNew: boolean, lockDescriptor: LockDescriptor): Promise<boolean> {
    try {
      const failed = lockDescriptor(this.#file.fd);
      if (LOCKED.has(failed)) throw await this.#refusal();
      const isThere = await isAt(this.#path, this.#file);
      if (isThere) await this.#settle(isNew, failed === 0);
      else await this.#file.close();
      return isThere;
    } catch (error) {
      clearInterval(this.#beating);
      await this.#file.close();
      throw error;
    }
  }

  async #settle(isNew: boolean, isLocked: boolean): Promise<void> {
    const isCertain = isLocked && (await system.isLocalDisk(this.#path));
    const hasWaited = !isNew && (await this.#outwait(isLocked, isCertain));
    // On a full disk the kernel's lock is enough; otherwise nobody could delete anything.
    await this.#write().catch((error: unknown) => {
      if (!isCertain || diskFault(error, this.#path).kind !== diskFaults.diskFull) throw error;
    });
    if (!isCertain) {
      this.#beating = setInterval(() => this.#beat(), this.#beatMs).unref();
      // Only a name for the user.
      await writeFile(this.#second, spell(this.#self)).catch(() => undefined);
    }
    if (!hasWaited) return;
    // Two processes may have waited; the last name in the file wins.
    await pause(this.#beatMs);
    await this.check();
  }

  /**
   * Returns when the owner in the file is gone, and whether that took waiting.
   * @param isCertain whether the kernel's lock counts for all machines
   */
  async #outwait(isLocked: boolean, isCertain: boolean): Promise<boolean> {
    const text = await this.#read();
    const owner = readOwner(text);
    if (!isLocked && owner !== undefined && this.#isNear(owner)) {
      if (isAlive(owner)) throw await this.#refusal();
      return false;
    }
    if (isCertain || (isLocked && owner?.boot === this.#self.boot)) return false;
    await pause(BEATS_MISSED_MAX * this.#beatMs);
    if ((await this.#read()) !== text) throw await this.#refusal();
    return true;
  }

  /** Whether its process id can be looked up here. */
  #isNear({ boot, namespace }: LockOwner): boolean {
    return boot === this.#self.boot && namespace === this.#self.namespace;
  }

  async #refusal(): Promise<FaultError> {
    const read = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '');
    const owner = readOwner(await read(this.#path)) ?? readOwner(await read(this.#second));
    const why = owner === undefined ? {} : { why: nameOf(owner) };
    return new FaultError(diskFaults.locked, { file: this.#path, ...why });
  }

  /** The file with the owner's name for machines that cannot read the first. */
  get #second(): string {
    return `${this.#path}-owner`;
  }

  /** By the path, which queries the drive again; through the handle if the path cannot be opened. */
  async #read(): Promise<string> {
    try {
      return await readFile(this.#path, 'utf8');
    } catch (error) {
      if (codeOf(error) !== 'EACCES') throw error;
      const { buffer, bytesRead } = await this.#file.read(Buffer.alloc(OWNER_BYTES_MAX), {
        position: 0,
      });
      return buffer.toString('utf8', 0, bytesRead);
    }
  }

  async #write(): Promise<void> {
    const text = `${spell(this.#self)} ${this.#beats++}\n`;
    await this.#file.write(text, 0);
    await this.#file.truncate(Buffer.byteLength(text));
    await this.#file.datasync();
  }

  /** Ignores a failure to write, which the run will also hit at its outputs. */
  #beat(): void {
    this.check()
      .then(() => this.#write())
      .catch(() => undefined);
  }

  async check(): Promise<void> {
    const owner = readOwner(await this.#read().catch(() => ''));
    if (owner === undefined || spell(owner) === spell(this.#self)) return;
    throw new FaultError(diskFaults.takenOver, { file: this.#path, why: nameOf(owner) });
  }

  async release(): Promise<void> {
    clearInterval(this.#beating);
    if (this.#file.fd < 0) return;
    // A lock file that stays does no harm, and an error here would hide the one that ended the run.
    await this.#remove().catch(() => undefined);
    await closeQuietly(this.#file);
  }

  async #remove(): Promise<void> {
    if (!(await isAt(this.#path, this.#file))) return;
    await rm(this.#second, { force: true });
    await rm(this.#path, { force: true });
  }
}

/** Whether the path leads to the open file. */
export async function isAt(path: string, file: FileHandle): Promise<boolean> {
  const [there, own] = await Promise.all([
    stat(path, { bigint: true }).catch(() => undefined),
    file.stat({ bigint: true }),
  ]);
  return there !== undefined && system.isSameFile(there, own);
}
