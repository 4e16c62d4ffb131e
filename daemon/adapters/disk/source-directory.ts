/**
 * Read-only access to a checkpoint or the files of a GGUF on a local disk.
 *
 *   path ──▶ openSource ──▶ Source (index.ts): list, read, digest, checkUnchanged
 *
 * Links to files are followed, because the Hugging Face cache keeps a snapshot as links into its
 * blobs; links to directories are not. Each file is compared with what `list` saw whenever it is
 * opened or hashed, so that a replaced file is noticed. Read next: file-identity.ts.
 */

import { type BigIntStats, constants, type Dirent } from 'node:fs';
import { type FileHandle, open, readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { codeOf, systemFault, systemFaults } from '../../../proto/system-faults.ts';
import type { Kernels, Source, SourceEntry } from '../../ports/index.ts';
import { system } from '../system/system.ts';
import { DigestCache } from './digest-cache.ts';
import { fill } from './file-access.ts';
import { type FileIdentity, identityOf, isOneFile, isUntouched } from './file-identity.ts';
import { OpenFiles } from './open-files.ts';
import { sourceFaults } from './source-faults.ts';

export interface SourceDirectoryOptions {
  /** SHA-256 of the file at an absolute path. */
  readonly hashFile: Kernels['sha256File'];
  /** The JSON file that remembers digests; without it nothing is remembered. */
  readonly digestCache?: string;
}

// The largest checkpoints have 200 files; some also contain examples.
const FILES_MAX = 10_000;
// A Hub repository rarely nests more than 2 deep.
const DEPTH_MAX = 8;
// Few enough for a process that may open 256 files and also has outputs and peers.
const OPEN_FILES_MAX = 32;
// The files of a checkpoint or a GGUF.
const MODEL_FILE = /\.(safetensors|gguf|json|jinja|model|txt)$/;
// Users may edit these while their model is being quantized; they are read in full beforehand.
const WORDS = /^(?:README\.md|LICENSE(?:\.\w+)?|COPYING)$/;

// Some file systems round mtime to 2 s: a second change within that time would not show.
const MTIME_GRAIN_MS = 2_000;

/**
 * Opens a directory as a checkpoint, or a file as a GGUF. A .safetensors file or pytorch_model.bin stands for
 * the checkpoint that it is in.
 * @param path as the user gave it
 * @throws FaultError if it is missing, or neither
 */
export async function openSource(path: string, options: SourceDirectoryOptions): Promise<Source> {
  const found = await statOf(path, path, sourceFaults.sourceMissing);
  if (!found.isFile()) return openSourceDirectory(path, options);
  if (!WEIGHTS.test(basename(path))) return openParts(path, options);
  const folder = await faultsOf(path, () => realpath(dirname(path)));
  return openSourceDirectory(folder, options, (file) => isBeside(file, basename(path)));
}

/**
 * @param path as the user gave it
 * @throws FaultError if it is missing, not a directory, or contains anything but files and folders
 */
export async function openSourceDirectory(
  path: string,
  options: SourceDirectoryOptions,
  isWanted: (file: string) => boolean = () => true,
): Promise<Source> {
  const found = await statOf(path, path, sourceFaults.sourceMissing);
  if (!found.isDirectory()) throw new FaultError(sourceFaults.sourceNotDirectory, { file: path });
  const root = await realpath(path);
  const files = new Map([...(await listFiles(root))].filter(([file]) => isWanted(file)));
  const notices = await checkDownloads(files.keys(), (file) => files.has(file));
  return new SourceDirectory({ root, files, notices, folder: basename(path) }, options);
}

async function openParts(path: string, options: SourceDirectoryOptions): Promise<Source> {
  const root = await faultsOf(path, () => realpath(dirname(path)));
  const named = basename(path);
  const files = await listParts(root, named);
  const notices = await checkDownloads(files.keys(), (file) =>
    stat(join(root, file)).then(
      () => true,
      () => false,
    ),
  );
  return new SourceDirectory({ root, files, notices, folder: basename(root), named }, options);
}

/** A single file for reading, such as a GGUF for `inspect`. */
interface SingleFile {
  readonly bytes: number;
  /** Fills `into` from `offset`; a fault if the file ends early. */
  read(offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void>;
  close(): Promise<void>;
}

/** @throws FaultError if there is no regular file at the path */
export async function openSourceFile(path: string): Promise<SingleFile> {
  const found = await statOf(path, path, sourceFaults.sourceMissing);
  if (!found.isFile()) throw new FaultError(sourceFaults.notFile, { file: path });
  const handle = await faultsOf(path, () => open(path, constants.O_RDONLY | constants.O_NONBLOCK));
  return {
    bytes: Number(found.size),
    read: (offset, into, signal) =>
      faultsOf(path, () => readFully(handle, { file: path, offset, into, signal })),
    close: () => handle.close(),
  };
}

/** A hub's cache keeps a repository as models--ORG--NAME/snapshots/COMMIT. */
function placeOf(root: string, folder: string): NonNullable<Source['place']> {
  const snapshot = /[/\\]models--([^/\\]+)[/\\]snapshots[/\\][^/\\]+$/.exec(root);
  const parent = system.toPortablePath(dirname(root));
  const isHome =
    parent === process.env['HOME'] || /^(?:[A-Z]:)?\/(?:home|Users)(?:\/[^/]+)?$/.test(parent);
  if (snapshot?.[1] === undefined)
    return { folder, ...(isHome ? {} : { parent: basename(parent) }) };
  return { folder, repository: snapshot[1].replace('--', '/') };
}

interface Found {
  readonly root: string;
  readonly files: ReadonlyMap<string, FileIdentity>;
  readonly notices: readonly string[];
  readonly folder: string;
  readonly named?: string;
}

class SourceDirectory implements Source {
  readonly named?: string;
  readonly place: NonNullable<Source['place']>;
  readonly notices: readonly string[];
  readonly #root: string;
  readonly #files: ReadonlyMap<string, FileIdentity>;
  readonly #hashFile: SourceDirectoryOptions['hashFile'];
  readonly #cache: DigestCache | undefined;
  readonly #open: OpenFiles;
  /** Files that were opened or hashed, not only listed. */
  readonly #used = new Set<string>();

  constructor(
    { root, files, notices, folder, named }: Found,
    { hashFile, digestCache }: SourceDirectoryOptions,
  ) {
    if (named !== undefined) this.named = named;
    this.place = placeOf(root, folder);
    this.notices = notices;
    this.#root = root;
    this.#files = files;
    this.#hashFile = hashFile;
    this.#cache = digestCache === undefined ? undefined : new DigestCache(digestCache);
    this.#open = new OpenFiles(OPEN_FILES_MAX, (file, handle) => this.#checkOpened(file, handle));
  }

  async list(): Promise<readonly SourceEntry[]> {
    return [...this.#files].map(([file, { bytes }]) => ({ file, bytes }));
  }

  async read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    const { bytes } = this.#use(file);
    if (offset + into.length > bytes) throw shorter(file, offset + into.length, bytes);
    await faultsOf(file, () =>
      this.#open.use(join(this.#root, file), (handle) =>
        readFully(handle, { file, offset, into, signal }),
      ),
    );
  }

  path(file: string): string {
    this.#used.add(file);
    return system.toPortablePath(join(this.#root, file));
  }

  async digest(
    file: string,
    signal?: AbortSignal,
    onDone?: (bytes: number) => void,
  ): Promise<string> {
    const identity = this.#use(file);
    const path = await faultsOf(file, () => realpath(join(this.#root, file)));
    await this.#checkFile(file);
    const known = await this.#cache?.find(path, identity);
    if (known !== undefined) return known;
    const hash = await faultsOf(file, () => this.#hashFile(path, signal, onDone));
    await this.#checkFile(file);
    const digest = Buffer.from(hash).toString('hex');
    if (isSettled(identity)) await this.#cache?.remember(path, identity, digest);
    return digest;
  }

  async hasDigest(file: string): Promise<boolean> {
    const identity = this.#files.get(file);
    if (identity === undefined) return false;
    const path = await faultsOf(file, () => realpath(join(this.#root, file)));
    return (await this.#cache?.find(path, identity)) !== undefined;
  }

  async isAt(path: string): Promise<boolean> {
    const found = await stat(path, { bigint: true }).catch(() => undefined);
    if (found === undefined) return false;
    const there = identityOf(found);
    const real = await realpath(path).catch(() => path);
    return [...this.#files].some(([file, identity]) => {
      return join(this.#root, file) === real || isOneFile(identity, there);
    });
  }

  async checkUnchanged(): Promise<void> {
    for (const file of this.#used) if (!WORDS.test(file)) await this.#checkFile(file);
  }

  async close(): Promise<void> {
    await this.#open.close();
  }

  #use(file: string): FileIdentity {
    const identity = this.#files.get(file);
    if (identity === undefined) throw new FaultError(sourceFaults.fileMissing, { file });
    this.#used.add(file);
    return identity;
  }

  async #checkFile(file: string): Promise<void> {
    const found = await statOf(join(this.#root, file), file, sourceFaults.sourceChanged);
    this.#compare(file, found);
  }

  async #checkOpened(path: string, handle: FileHandle): Promise<void> {
    this.#compare(
      system.toPortablePath(relative(this.#root, path)),
      await handle.stat({ bigint: true }),
    );
  }

  #compare(file: string, found: BigIntStats): void {
    const isUnchanged = found.isFile() && isUntouched(this.#use(file), identityOf(found));
    if (!isUnchanged) throw new FaultError(sourceFaults.sourceChanged, { file });
  }
}

/** Every regular file below `root`, sorted by name, without hidden ones. */
async function listFiles(root: string): Promise<ReadonlyMap<string, FileIdentity>> {
  const files: [string, FileIdentity][] = [];
  const folders = [{ folder: '', depth: 1 }];
  let entries = 0;
  for (const { folder, depth } of folders) {
    const found = await faultsOf(folder, () =>
      readdir(join(root, folder), { withFileTypes: true }),
    );
    entries += found.length;
    if (entries > FILES_MAX) throw tooMany();
    if (depth > DEPTH_MAX) {
      const why = `folders are nested more than ${DEPTH_MAX} deep`;
      throw new FaultError(sourceFaults.tooManyFiles, { file: folder, why });
    }
    // .git, .cache and .gitattributes belong to the tools that fetch a checkpoint.
    for (const entry of found.filter(({ name }) => !name.startsWith('.'))) {
      const file = folder === '' ? entry.name : `${folder}/${entry.name}`;
      if (entry.isDirectory()) folders.push({ folder: file, depth: depth + 1 });
      else files.push(...(await listFile(root, file, entry)));
    }
  }
  return new Map(files.sort(([a], [b]) => (a < b ? -1 : 1)));
}

function tooMany(): FaultError {
  return new FaultError(sourceFaults.tooManyFiles, { why: `it has more than ${FILES_MAX}` });
}

const WEIGHTS = /\.safetensors$|^pytorch_model[\w.-]*\.bin$/;
const SHARD_NUMBER = /-\d+(?=-of-\d+\.(?:safetensors|bin)$)/;

/** Whether a file can belong to the checkpoint of a named tensor file: any other, or one of its shards. */
export function isBeside(file: string, named: string): boolean {
  const shard = file.replace(SHARD_NUMBER, '');
  return !WEIGHTS.test(file) || shard === named.replace(SHARD_NUMBER, '');
}

// llama.cpp's names for the parts of a split GGUF: model-00001-of-00003.gguf.
const PART_PATTERN = /^(.*)-\d{5}-(of-\d{5}\.gguf)$/;

/** Whether both names belong to parts of the same split GGUF. */
export function isPartOf(file: string, named: string): boolean {
  const [, stem, ending] = PART_PATTERN.exec(named) ?? [];
  const [, otherStem, otherEnding] = PART_PATTERN.exec(file) ?? [];
  return stem !== undefined && otherStem === stem && otherEnding === ending;
}

/** The named file and, if it has the name of a part, the files with names of the other parts. */
async function listParts(root: string, named: string): Promise<ReadonlyMap<string, FileIdentity>> {
  const entries = PART_PATTERN.test(named)
    ? await faultsOf(named, () => readdir(root, { withFileTypes: true }))
    : [];
  const parts = entries.filter(({ name }) => name !== named && isPartOf(name, named));
  if (parts.length > FILES_MAX) throw tooMany();
  const first = identityOf(await statOf(join(root, named), named, sourceFaults.sourceMissing));
  const files: [string, FileIdentity][] = [[named, first]];
  for (const entry of parts) files.push(...(await listFile(root, entry.name, entry)));
  return new Map(files.sort(([a], [b]) => (a < b ? -1 : 1)));
}

async function listFile(
  root: string,
  file: string,
  entry: Dirent,
): Promise<[string, FileIdentity][]> {
  const reading = statOf(join(root, file), file, sourceFaults.brokenLink);
  // Notes, sockets of editors and the like do not matter.
  const found = await (MODEL_FILE.test(file) ? reading : reading.catch(() => undefined));
  if (found === undefined) return [];
  if (found.isFile()) return [[file, identityOf(found)]];
  if (!MODEL_FILE.test(file) || (entry.isSymbolicLink() && found.isDirectory())) return [];
  throw new FaultError(sourceFaults.notRegular, { file });
}

function isSettled({ mtimeNs }: FileIdentity): boolean {
  return Date.now() - Number(mtimeNs / 1_000_000n) > MTIME_GRAIN_MS;
}

interface ReadPlace {
  readonly file: string;
  readonly offset: number;
  readonly into: Uint8Array;
  readonly signal: AbortSignal | undefined;
}

async function readFully(
  handle: FileHandle,
  { file, offset, into, signal }: ReadPlace,
): Promise<void> {
  const end = offset + (await fill(handle, offset, into, signal));
  if (end < offset + into.length) throw shorter(file, offset + into.length, end);
}

function shorter(file: string, wanted: number, bytes: number): FaultError {
  const why = `it ends at byte ${bytes}, expected at least ${wanted}`;
  return new FaultError(sourceFaults.fileShorter, { file, why });
}

/** Follows links. `absent` is the fault if nothing is there. */
async function statOf(path: string, file: string, absent: FaultKind): Promise<BigIntStats> {
  try {
    return await stat(path, { bigint: true });
  } catch (error) {
    const code = codeOf(error);
    const isAbsent = code === 'ENOENT' || code === 'ELOOP' || code === 'ENOTDIR';
    const kind = isAbsent ? absent : sourceFaults.readFailed;
    throw new FaultError(kind, { file, why: code }, { cause: error });
  }
}

/** Turns the system's errors for a file into faults; everything else passes unchanged. */
async function faultsOf<Result>(file: string, action: () => Promise<Result>): Promise<Result> {
  try {
    return await action();
  } catch (error) {
    const code = codeOf(error);
    if (code === 'ENOENT') throw new FaultError(sourceFaults.sourceChanged, { file });
    if (!/^E[A-Z0-9]+$/.test(code)) throw error;
    const known = systemFault(error, { file });
    // This fault is about the process, not about SOURCE.
    if (known?.kind === systemFaults.tooManyFiles) throw known;
    throw new FaultError(sourceFaults.readFailed, { file, why: code }, { cause: error });
  }
}

// Finds the files that downloaders leave beside an incomplete file.

// For aria2, axel and lftp: the list of finished parts, beside a file that has its name and size already.
const PROGRESS_MARKS = ['.aria2', '.st', '.lftp-pget-status'];
// For browsers, the hub's programs and others: the content itself, under this name until it is complete.
const CONTENT_MARKS = [
  ...['.part', '.partial', '.filepart', '.crdownload', '.download', '.incomplete'],
  ...['.!qB', '.!ut'],
];
const WEIGHTS_FILE = /\.(safetensors|gguf)$/;

/**
 * @param has whether there is a file of that name
 * @returns a sentence for each file that may be outdated
 */
async function checkDownloads(
  files: Iterable<string>,
  has: (file: string) => boolean | Promise<boolean>,
): Promise<string[]> {
  const notices: string[] = [];
  const all = [...files];
  // PyTorch files are not read beside safetensors.
  const read = all.some((file) => file.endsWith('.safetensors'))
    ? []
    : all.filter((file) => WEIGHTS.test(file));
  for (const file of [...read, ...all.filter((each) => WEIGHTS_FILE.test(each))]) {
    for (const mark of PROGRESS_MARKS) {
      if (await has(file + mark))
        throw new FaultError(sourceFaults.unfinished, { file: file + mark });
    }
    for (const mark of CONTENT_MARKS) {
      if (!(await has(file + mark))) continue;
      notices.push(`${file}${mark} is beside ${file}: is its download incomplete?`);
    }
  }
  return notices;
}
