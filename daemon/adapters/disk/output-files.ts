/**
 * Manages the output directory of a run: partial files, journals and sealing.
 *
 *   DIR/<file>.part ──seal──▶ DIR/<file>      DIR/.quantd/<file>.runs  the journal, which stays
 *   DIR/<file>.next, written the same way ──succeed──▶ DIR/<file>, with its journal
 *
 * After every rename the directory is synced, so that a sealed file is still there after a power
 * cut.
 */

import { constants } from 'node:fs';
import { chmod, type FileHandle, open, stat, truncate } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import type {
  Kernels,
  OpenOptions,
  OutputDirectory,
  OutputFile,
  PieceDigests,
} from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { DirectFile, type PageMemory } from './direct-file.ts';
import type { FileHasher } from './direct-hash.ts';
import { hashDirect } from './direct-hash.ts';
import { closeQuietly, fill, ifThere } from './file-access.ts';
import { freeBytes } from './free-space.ts';
import { isAt, type Lock, type LockDescriptor, takeLock } from './lock-file.ts';
import { makeFolder } from './make-folder.ts';
import { diskFault, diskFaults } from './output-faults.ts';
import { replaceFile } from './whole-file.ts';

type Hasher = Pick<Kernels, 'sha256File'> &
  FileHasher &
  PageMemory & { readonly lockFile: LockDescriptor };

// The journal of a million extents; quantd never writes a larger one.
const JOURNAL_BYTES_MAX = 64 * 1024 * 1024;

/** Opens `path` (created if needed) for one run; throws `diskFaults.locked` if another process uses it. */
export async function openOutputDirectory(path: string, hasher: Hasher): Promise<OutputDirectory> {
  const state = join(path, '.quantd');
  let lock: Lock;
  try {
    await makeFolder(state);
    lock = await takeLock(join(state, 'lock'), hasher.lockFile);
  } catch (error) {
    throw diskFault(error, path);
  }
  const whileLocked = async (file: string, work: () => Promise<void>): Promise<void> => {
    await lock.check();
    await work().catch((error: unknown) => {
      throw diskFault(error, file);
    });
  };
  return {
    path,
    freeBytes: () => freeBytes(path),
    open: (file, bytes, options) =>
      DiskOutput.open({ path, lock, hasher }, file, bytes, options).catch((error: unknown) => {
        throw diskFault(error, file);
      }),
    succeed: (file) => whileLocked(file, () => succeed(path, file)),
    unseal: (file) => whileLocked(file, () => unseal(path, file)),
    close: () => lock.release(),
  };
}

/** The free space for `path`, which may not exist yet, and the space that its files take already. */
export async function outputFreeSpace(
  path: string,
  files: readonly string[],
): Promise<{ disk: string; freeBytes: number; allocatedBytes: number } | undefined> {
  const sizes = await Promise.all(
    files.flatMap((file) => [file, `${file}.part`]).map((file) => sizeOf(join(path, file))),
  ).catch((error: unknown) => {
    throw diskFault(error, path);
  });
  const allocatedBytes = sizes.reduce((sum, size) => sum + (size?.allocated ?? 0), 0);
  for (let place = path; ; place = dirname(place)) {
    try {
      const { dev } = await stat(place);
      return { disk: String(dev), freeBytes: await freeBytes(place), allocatedBytes };
    } catch {
      // The directory does not exist yet: its disk is that of the nearest one above it.
      if (dirname(place) === place) return undefined;
    }
  }
}

class DiskOutput implements OutputFile {
  readonly state: OutputFile['state'];
  readonly bytes: number;
  allocatedBytes: number;
  readonly #name: string;
  readonly #final: string;
  readonly #journalPath: string;
  readonly #bytes: number;
  readonly #hasher: Hasher;
  readonly #lock: Lock;
  /** The path of its bytes now. */
  #path: string;
  #part: FileHandle | undefined;
  /** The same file for direct access, if that is possible. */
  #direct: DirectFile | undefined;
  #journal: FileHandle | undefined;
  /** Other outputs may read this one while `seal` reopens it. */
  readonly #handles = new KeyedMutex();

  private constructor(
    { name, final, part, journal }: Paths,
    state: OutputFile['state'],
    found: Size,
    { bytes, hasher, lock }: Omit<Directory, 'path'> & { readonly bytes: number },
  ) {
    this.state = state;
    this.bytes = state === 'new' ? 0 : (found?.bytes ?? 0);
    this.allocatedBytes = found?.allocated ?? 0;
    this.#name = name;
    this.#final = final;
    this.#journalPath = journal;
    this.#bytes = bytes;
    this.#hasher = hasher;
    this.#lock = lock;
    this.#path = state === 'sealed' ? final : part;
  }

  static async open(
    { path: directory, lock, hasher }: Directory,
    name: string,
    bytes: number,
    { overwrite, successor = false }: OpenOptions,
  ): Promise<DiskOutput> {
    checkName(name);
    const paths = pathsOf(directory, successor ? successorOf(name) : name);
    const rest = { bytes, hasher, lock };
    if (overwrite) {
      // A finished file stays until its successor takes its name.
      if (!successor) await remove(pathsOf(directory, successorOf(name)), true);
      await remove(paths, successor);
    } else if (!successor) await endSuccession(directory, name);
    const [sealed, part, log] = await sizesOf(paths);
    if (part !== undefined && log !== undefined) {
      const output = new DiskOutput(paths, 'partial', part, rest);
      await output.#openParts(paths.part, constants.O_RDWR);
      output.#journal = await open(paths.journal, 'a');
      return output;
    }
    if (sealed === undefined || overwrite) return new DiskOutput(paths, 'new', part, rest);
    const state = log === undefined ? 'foreign' : 'sealed';
    const output = new DiskOutput(paths, state, sealed, rest);
    await output.#openParts(paths.final, constants.O_RDONLY);
    return output;
  }

  async readJournal(): Promise<Uint8Array> {
    const file = await open(this.#journalPath, 'r');
    try {
      const { size } = await file.stat();
      const bytes = new Uint8Array(Math.min(size, JOURNAL_BYTES_MAX));
      await readFully(file, 0, bytes, this.#name);
      return bytes;
    } finally {
      await file.close();
    }
  }

  async resume(journalBytes: number): Promise<void> {
    if (this.state !== 'partial') return;
    await this.#guard(async () => {
      // Windows cannot truncate through a handle that appends.
      await truncate(this.#journalPath, journalBytes);
      await this.#open().truncate(this.#bytes);
      // The process that started the journal may have been killed before its name was durable.
      await system.syncDirectory(dirname(this.#journalPath));
      await system.syncDirectory(dirname(this.#final));
    });
  }

  async shorten(bytes: number): Promise<void> {
    await this.#guard(() => this.#open().truncate(bytes));
  }

  async restart(journal: Uint8Array, header: Uint8Array): Promise<void> {
    await this.#guard(async () => {
      const part = await this.#openPart();
      await copyMode(this.#final, this.#path);
      system.makeSparse(part.fd);
      await part.truncate(this.#bytes);
      await this.#write(0, header);
      await part.sync();
      await system.syncDirectory(dirname(this.#final));
      // It appears with its whole header: a torn one might be taken for the journal of another run.
      await replaceFile(this.#journalPath, journal, { partial: `${this.#journalPath}.new` });
      this.#journal = await open(this.#journalPath, 'a');
    });
  }

  async #openPart(): Promise<FileHandle> {
    await this.close();
    // The journal goes first: an unfinished file without a journal starts again.
    await rm(this.#journalPath, { force: true });
    await makeFolder(dirname(this.#journalPath));
    await makeFolder(dirname(this.#final));
    this.allocatedBytes = 0;
    // A process that still has the old file open must not write into the new one.
    await rm(this.#path, { force: true });
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC;
    return await this.#openParts(this.#path, flags);
  }

  async #openParts(path: string, flags: number): Promise<FileHandle> {
    this.#part = await open(path, flags);
    const access = flags & constants.O_RDWR;
    this.#direct = await DirectFile.open(path, access, this.#hasher);
    return this.#part;
  }

  async write(offset: number, bytes: Uint8Array): Promise<void> {
    await this.#guard(() => this.#write(offset, bytes));
  }

  async #write(offset: number, bytes: Uint8Array): Promise<void> {
    const direct = await this.#direct?.write(offset, bytes);
    const { from, to } = direct ?? { from: offset, to: offset };
    await writeFully(this.#open(), offset, bytes.subarray(0, from - offset));
    await writeFully(this.#open(), to, bytes.subarray(to - offset));
  }

  async read(offset: number, into: Uint8Array): Promise<void> {
    const read = () => readFully(this.#open(), offset, into, this.#name);
    await this.#guard(() => this.#handles.take(String(offset), read));
  }

  async hash(
    offset: number,
    pieces: readonly number[],
    chain?: Uint8Array,
    signal?: AbortSignal,
    sums?: readonly boolean[],
  ): Promise<PieceDigests> {
    const wanted = { pieces, chain, sums };
    const { sha256Step } = this.#hasher;
    return await this.#guard(async () => {
      try {
        const direct = this.#direct;
        const found =
          direct && sha256Step
            ? await hashDirect(direct, offset, wanted, { sha256Step }, signal)
            : undefined;
        const part = { path: this.#path, offset, ...wanted };
        return found ?? (await this.#hasher.sha256Pieces(part, signal));
      } catch (error) {
        if (codeOf(error) !== 'ENODATA') throw error;
        throw new FaultError(diskFaults.endsEarly, { file: this.#name }, { cause: error });
      }
    }, signal);
  }

  async commit(journal: Uint8Array): Promise<void> {
    await this.#guard(async () => {
      await this.#open().datasync();
      if (this.#journal === undefined) throw new Error(`${this.#name} has no journal`);
      await this.#lock.check();
      await this.#journal.appendFile(journal);
      await this.#journal.datasync();
    });
  }

  async seal(): Promise<void> {
    await this.#guard(async () => {
      const part = this.#open();
      await part.sync();
      await this.#lock.check();
      if (!(await isAt(this.#path, part))) {
        const why = 'the file that this run wrote no longer exists';
        throw new FaultError(diskFaults.takenOver, { file: this.#path, why });
      }
      await this.#handles.takeAll(async () => {
        // Windows may refuse to rename an open file.
        await this.close();
        await rename(this.#path, this.#final);
        this.#path = this.#final;
        await this.#openParts(this.#final, constants.O_RDONLY);
      });
      await system.syncDirectory(dirname(this.#final));
    });
  }

  async digest(): Promise<string> {
    return Buffer.from(await this.#hasher.sha256File(this.#final)).toString('hex');
  }

  async close(): Promise<void> {
    for (const file of [this.#direct, this.#part, this.#journal]) await closeQuietly(file);
    this.#direct = undefined;
    this.#part = undefined;
    this.#journal = undefined;
  }

  #open(): FileHandle {
    if (this.#part === undefined) throw new Error(`${this.#name} is not open`);
    return this.#part;
  }

  async #guard<T>(work: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    try {
      return await work();
    } catch (error) {
      signal?.throwIfAborted();
      throw diskFault(error, this.#name);
    }
  }
}

interface Directory {
  readonly path: string;
  readonly lock: Lock;
  readonly hasher: Hasher;
}

interface Paths {
  readonly name: string;
  readonly final: string;
  readonly part: string;
  readonly journal: string;
}

function pathsOf(directory: string, name: string): Paths {
  const final = join(directory, name);
  const journal = join(directory, '.quantd', `${basename(name)}.runs`);
  return { name, final, part: `${final}.part`, journal };
}

/** A name may come from a peer or a lockfile. */
function checkName(file: string): void {
  if (system.isValidPath(file)) return;
  const why = 'this system does not allow that file name';
  throw new FaultError(diskFaults.cannotWrite, {
    file,
    why,
    hint: 'choose another with --name or --out',
  });
}

function successorOf(name: string): string {
  return `${name}.next`;
}

type Size = Awaited<ReturnType<typeof sizeOf>>;

async function sizesOf({
  final,
  part,
  journal,
}: Paths): Promise<[final: Size, part: Size, log: Size]> {
  return await Promise.all([sizeOf(final), sizeOf(part), sizeOf(journal)]);
}

/** The journal goes first: one without a file means that a succession was interrupted. */
async function remove(paths: Paths, isWhole: boolean): Promise<void> {
  const { final, part, journal } = paths;
  const [, , log] = await sizesOf(paths);
  await rm(journal, { force: true });
  if (log !== undefined) await system.syncDirectory(dirname(journal));
  for (const path of isWhole ? [part, final] : [part]) await rm(path, { force: true });
}

async function succeed(directory: string, name: string): Promise<void> {
  const [own, next] = [pathsOf(directory, name), pathsOf(directory, successorOf(name))];
  const [sealed] = await sizesOf(next);
  if (sealed === undefined) await rename(next.part, own.part);
  else {
    await rm(own.part, { force: true });
    await copyMode(own.final, next.final);
    await rename(next.final, own.final);
  }
  await system.syncDirectory(dirname(own.final));
  await endSuccession(directory, name);
}

/** A new file gets the permissions of the one that it replaces, unless its share has fixed ones. */
async function copyMode(from: string, to: string): Promise<void> {
  const replaced = await sizeOf(from);
  if (replaced !== undefined) await chmod(to, replaced.mode & 0o777).catch(() => undefined);
}

async function unseal(directory: string, name: string): Promise<void> {
  const { final, part } = pathsOf(directory, name);
  await rename(final, part);
  await system.syncDirectory(dirname(final));
}

/** The file has its name already; its journal follows here. */
async function endSuccession(directory: string, name: string): Promise<void> {
  const [own, next] = [pathsOf(directory, name), pathsOf(directory, successorOf(name))];
  const [sealed, part, log] = await sizesOf(next);
  if (log === undefined || sealed !== undefined || part !== undefined) return;
  await rename(next.journal, own.journal);
  await system.syncDirectory(dirname(own.journal));
}

async function sizeOf(
  path: string,
): Promise<{ bytes: number; allocated: number; mode: number } | undefined> {
  const found = await ifThere(stat(path));
  return found && { bytes: found.size, allocated: found.blocks * 512, mode: found.mode };
}

async function readFully(
  file: FileHandle,
  offset: number,
  into: Uint8Array,
  name: string,
): Promise<void> {
  const byte = offset + (await fill(file, offset, into));
  if (byte < offset + into.length) throw new FaultError(diskFaults.endsEarly, { file: name, byte });
}

async function writeFully(file: FileHandle, offset: number, bytes: Uint8Array): Promise<void> {
  for (let done = 0; done < bytes.length; ) {
    const { bytesWritten } = await file.write(bytes, done, bytes.length - done, offset + done);
    done += bytesWritten;
  }
}
