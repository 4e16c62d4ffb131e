/** Opens, writes and seals the outputs of a run. output-paths.ts describes their files. */

import { constants } from 'node:fs';
import { type FileHandle, open, stat, truncate } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import type {
  DiskSpace,
  Kernels,
  OpenOptions,
  OutputDirectory,
  OutputFile,
  PeekedOutput,
  PieceDigests,
} from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { allEnded } from '../../util/task-group.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { DirectFile, type PageMemory } from './direct-file.ts';
import type { FileHasher } from './direct-hash.ts';
import { hashDirect } from './direct-hash.ts';
import { closeQuietly, fill, ifThere, writeAll } from './file-access.ts';
import { findDrive, freeBytes } from './free-space.ts';
import { isAt, type Lock, type LockDescriptor, takeLock } from './lock-file.ts';
import { makeFolder } from './make-folder.ts';
import { diskFault, diskFaults, outputFault } from './output-faults.ts';
import {
  checkName,
  copyMode,
  demandNoForeignPart,
  endSuccession,
  examine,
  type Found,
  markReplaced,
  type Paths,
  pathsOf,
  remove,
  removeSuccessor,
  sizeOf,
  succeed,
  successorOf,
  unseal,
} from './output-paths.ts';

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
      throw outputFault(error, file, path);
    });
  };
  return {
    path,
    freeBytes: () => freeBytes(path),
    open: (file, bytes, options) =>
      DiskOutput.open({ path, lock, hasher }, file, bytes, options).catch((error: unknown) => {
        throw outputFault(error, file, path);
      }),
    succeed: (file) => whileLocked(file, () => succeed(path, file)),
    unseal: (file) => whileLocked(file, () => unseal(path, file)),
    close: () => lock.release(),
  };
}

/** Needs no lock, and changes nothing. */
export async function peekOutput(directory: string, name: string): Promise<PeekedOutput> {
  checkName(name);
  const paths = pathsOf(directory, name);
  try {
    const { state, foreignPart, size, isFinished } = await examine(paths);
    const isOwn = state === 'partial' || state === 'sealed';
    const file = isOwn ? await ifThere(open(isFinished ? paths.final : paths.part)) : undefined;
    return {
      // The run that has the directory may have renamed the file meanwhile.
      state: isOwn && file === undefined ? 'new' : state,
      foreignPart,
      bytes: file === undefined ? 0 : (size?.bytes ?? 0),
      read: async (offset, into) => file && readFully(file, offset, into, name),
      readJournal: async () => (await ifThere(readJournal(paths))) ?? new Uint8Array(0),
      close: () => closeQuietly(file),
    };
  } catch (error) {
    throw diskFault(error, directory);
  }
}

/** The free space for `path`, which may not exist yet, and the space that its files take already. */
export async function outputFreeSpace(
  path: string,
  files: readonly string[],
): Promise<DiskSpace | undefined> {
  const sizes = await Promise.all(
    files.flatMap((file) => [file, `${file}.part`]).map((file) => sizeOf(join(path, file))),
  ).catch((error: unknown) => {
    throw diskFault(error, path);
  });
  const allocatedBytes = sizes.reduce((sum, size) => sum + (size?.allocated ?? 0), 0);
  for (let place = path; ; place = dirname(place)) {
    try {
      const { dev } = await stat(place);
      const drive = await findDrive(place);
      return { disk: String(dev), drive, freeBytes: await freeBytes(place), allocatedBytes };
    } catch {
      // The directory does not exist yet: its disk is that of the nearest one above it.
      if (dirname(place) === place) return undefined;
    }
  }
}

class DiskOutput implements OutputFile {
  readonly state: OutputFile['state'];
  readonly bytes: number;
  readonly foreignPart: string | undefined;
  allocatedBytes: number;
  readonly #paths: Paths;
  /** The size of the finished file that this one may replace. */
  readonly #replacedBytes: number | undefined;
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
    paths: Paths,
    { state, size: found, isFinished, foreignPart, replacedBytes }: Found,
    { bytes, hasher, lock }: Omit<Directory, 'path'> & { readonly bytes: number },
  ) {
    const { name, final, part, journal } = paths;
    this.state = state;
    this.foreignPart = foreignPart;
    this.#paths = paths;
    this.#replacedBytes = replacedBytes;
    this.bytes = state === 'new' ? 0 : (found?.bytes ?? 0);
    this.allocatedBytes = found?.allocated ?? 0;
    this.#name = name;
    this.#final = final;
    this.#journalPath = journal;
    this.#bytes = bytes;
    this.#hasher = hasher;
    this.#lock = lock;
    this.#path = isFinished ? final : part;
  }

  static async open(
    { path: directory, lock, hasher }: Directory,
    name: string,
    bytes: number,
    { overwrite, successor = false }: OpenOptions,
  ): Promise<DiskOutput> {
    checkName(name);
    const paths = pathsOf(directory, successor ? successorOf(name) : name);
    if (overwrite) {
      await removeSuccessor(pathsOf(directory, successorOf(name)));
      // A finished file stays until the new one takes its name.
      await remove(paths, [paths.part]);
    } else if (!successor) await endSuccession(directory, name);
    const found = await examine(paths, overwrite);
    const output = new DiskOutput(paths, found, { bytes, hasher, lock });
    await using onFailure = new AsyncDisposableStack();
    onFailure.defer(() => output.close());
    if (found.state === 'partial') {
      await output.#openParts(paths.part, constants.O_RDWR);
      output.#journal = await open(paths.journal, 'a');
    } else if (found.state !== 'new') await output.#openParts(output.#path, constants.O_RDONLY);
    onFailure.move();
    return output;
  }

  readJournal(): Promise<Uint8Array> {
    return readJournal(this.#paths);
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

  async replaceJournal(journal: Uint8Array): Promise<void> {
    await this.#guard(async () => {
      // Windows may refuse to replace an open file.
      await this.close();
      await this.#lock.check();
      await this.#writeClaim(journal);
      await rename(this.#paths.claim, this.#journalPath);
      await system.syncDirectory(dirname(this.#journalPath));
    });
  }

  async shorten(bytes: number): Promise<void> {
    await this.#guard(() => this.#open().truncate(bytes));
  }

  async restart(journal: Uint8Array, header: Uint8Array): Promise<void> {
    await this.#guard(async () => {
      const part = await this.#openPart(journal);
      await copyMode(this.#final, this.#path);
      system.makeSparse(part.fd);
      await part.truncate(this.#bytes);
      await this.#write(0, header);
      await part.sync();
      await system.syncDirectory(dirname(this.#final));
      // It appears with its whole header: a torn one might be taken for the journal of another run.
      await rename(this.#paths.claim, this.#journalPath);
      await system.syncDirectory(dirname(this.#journalPath));
      this.#journal = await open(this.#journalPath, 'a');
    });
  }

  async #openPart(journal: Uint8Array): Promise<FileHandle> {
    await this.close();
    await makeFolder(dirname(this.#journalPath));
    await makeFolder(dirname(this.#final));
    await demandNoForeignPart(this.#paths);
    await this.#writeClaim(journal);
    // The journal goes first: an unfinished file without a journal starts again.
    await rm(this.#journalPath, { force: true });
    await markReplaced(this.#paths, this.#replacedBytes);
    this.allocatedBytes = 0;
    // A process that still has the old file open must not write into the new one.
    await rm(this.#path, { force: true });
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_TRUNC;
    return await this.#openParts(this.#path, flags);
  }

  async #writeClaim(journal: Uint8Array): Promise<void> {
    const claim = await open(this.#paths.claim, 'w');
    await writeAll(claim, [journal])
      .then(() => claim.sync())
      .finally(() => claim.close());
    await system.syncDirectory(dirname(this.#journalPath));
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
    await allEnded([
      writeFully(this.#open(), offset, bytes.subarray(0, from - offset)),
      writeFully(this.#open(), to, bytes.subarray(to - offset)),
    ]);
  }

  async read(offset: number, into: Uint8Array): Promise<void> {
    const read = () => readFully(this.#open(), offset, into, this.#name);
    await this.#guard(() => this.#handles.take(String(offset), read));
  }

  async hash(
    offset: number,
    pieces: readonly number[],
    chain?: Uint8Array | null,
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
        if ((await sizeOf(this.#path)) === undefined)
          throw new FaultError(diskFaults.deleted, { file: this.#path });
        const why = 'the file that this run wrote has been replaced';
        throw new FaultError(diskFaults.takenOver, { file: this.#path, why });
      }
      const there = await sizeOf(this.#final);
      if (there !== undefined && there.bytes !== this.#replacedBytes)
        throw new FaultError(diskFaults.inTheWay, { file: this.#final });
      await this.#handles.takeAll(async () => {
        // Windows may refuse to rename an open file.
        await this.close();
        await rename(this.#path, this.#final);
        this.#path = this.#final;
        await this.#openParts(this.#final, constants.O_RDONLY);
      });
      await system.syncDirectory(dirname(this.#final));
      await markReplaced(this.#paths, undefined);
    });
  }

  async digest(): Promise<string> {
    return (await this.#hasher.sha256File(this.#path)).toHex();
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
      throw outputFault(error, this.#name, dirname(this.#path));
    }
  }
}

interface Directory {
  readonly path: string;
  readonly lock: Lock;
  readonly hasher: Hasher;
}

async function readJournal({ journal, name }: Paths): Promise<Uint8Array> {
  const file = await open(journal, 'r');
  try {
    const { size } = await file.stat();
    const bytes = new Uint8Array(Math.min(size, JOURNAL_BYTES_MAX));
    await readFully(file, 0, bytes, name);
    return bytes;
  } finally {
    await file.close();
  }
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
  for (let done = 0; done < bytes.length;) {
    const { bytesWritten } = await file.write(bytes, done, bytes.length - done, offset + done);
    done += bytesWritten;
  }
}
