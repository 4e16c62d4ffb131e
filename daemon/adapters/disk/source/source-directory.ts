/**
 * Read-only access to a checkpoint or the files of a GGUF on a local disk.
 *
 *   path ──▶ openSource ──▶ Source (index.ts): list, read, digest, checkUnchanged
 *
 * Links to files are followed, because the Hugging Face cache keeps a snapshot as links into its
 * blobs; links to directories are not. Every file must stay as `list` saw it. Read next: pinned-files.ts.
 */

import { constants, type Dirent } from 'node:fs';
import { open, readdir, realpath, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import type { Notice } from '../../../../proto/events/notices.ts';
import { FaultError } from '../../../../proto/fault.ts';
import type { Source, SourceEntry } from '../../../ports/index.ts';
import { system } from '../../system/system.ts';
import { checkHfDownload, checkWeightsDigest } from './check-hf-download.ts';
import { type FileIdentity, identityOf, isOneFile } from './file-identity.ts';
import { type HfRecords, openHfRecords } from './hf-records.ts';
import { type HashOptions, PinnedFiles } from './pinned-files.ts';
import { sourceFaults } from './source-faults.ts';
import { faultsOf, readFully, statOf } from './source-io.ts';

// The largest checkpoints have 200 files; some also contain examples.
const FILES_MAX = 10_000;
// A Hub repository rarely nests more than 2 deep.
const DEPTH_MAX = 8;
// The files of a checkpoint or a GGUF.
const MODEL_FILE = /\.(safetensors|gguf|json|jinja|model|txt)$/;

interface SourceOptions extends HashOptions {
  /** Tells the user of a run about a file that differs from its download. */
  readonly notify?: ((text: string) => void) | undefined;
}

/**
 * Opens a directory as a checkpoint, or a file as a GGUF. A .safetensors file or pytorch_model.bin stands for
 * the checkpoint that it is in.
 * @param path as the user gave it
 * @throws FaultError if it is missing, or neither
 */
export async function openSource(path: string, options: SourceOptions): Promise<Source> {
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
  options: SourceOptions,
  isWanted: (file: string) => boolean = () => true,
): Promise<Source> {
  const found = await statOf(path, path, sourceFaults.sourceMissing);
  if (!found.isDirectory()) throw new FaultError(sourceFaults.sourceNotDirectory, { file: path });
  const root = await realpath(path);
  const files = new Map([...(await listFiles(root))].filter(([file]) => isWanted(file)));
  const notices: Notice[] = await checkDownloads(files.keys(), (file) => files.has(file));
  const [folder, records] = [basename(path), await openHfRecords(root)];
  if (records !== undefined)
    notices.push(
      ...(await checkHfDownload(root, records, files, placeOf(root, folder).repository)),
    );
  return new SourceDirectory({ root, files, notices, folder, records }, options);
}

async function openParts(path: string, options: SourceOptions): Promise<Source> {
  const root = await faultsOf(path, () => realpath(dirname(path)));
  const named = basename(path);
  const files = await listParts(root, named);
  const notices = await checkDownloads(files.keys(), (file) =>
    stat(join(root, file)).then(
      () => true,
      () => false,
    ),
  );
  const found = { root, files, notices, records: await openHfRecords(root) };
  return new SourceDirectory({ ...found, folder: basename(root), named }, options);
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
  readonly notices: readonly Notice[];
  readonly records: HfRecords | undefined;
  readonly folder: string;
  readonly named?: string;
}

class SourceDirectory implements Source {
  readonly named?: string;
  readonly near: Source['near'];
  readonly place: NonNullable<Source['place']>;
  readonly notices: readonly Notice[];
  readonly #root: string;
  readonly #files: ReadonlyMap<string, FileIdentity>;
  readonly #included = new Map<string, FileIdentity>();
  readonly #pinned: PinnedFiles;
  readonly #records: HfRecords | undefined;
  readonly #notify: SourceOptions['notify'];
  readonly #notified = new Set<string>();

  constructor({ root, files, notices, records, folder, named }: Found, options: SourceOptions) {
    if (named !== undefined) this.named = named;
    this.near =
      named === undefined
        ? undefined
        : { list: () => listNear(root, named), include: (file) => this.#include(file) };
    this.place = placeOf(root, folder);
    this.notices = notices;
    this.#root = root;
    this.#records = records;
    this.#notify = options.notify;
    this.#files = files;
    this.#pinned = new PinnedFiles(root, options, async (file) => {
      const identity = files.get(file) ?? this.#included.get(file);
      if (identity === undefined) throw new FaultError(sourceFaults.fileMissing, { file });
      return identity;
    });
  }

  async #include(file: string): Promise<SourceEntry> {
    const found = await statOf(join(this.#root, file), file, sourceFaults.brokenLink);
    if (!found.isFile()) throw new FaultError(sourceFaults.notRegular, { file });
    const identity = this.#included.get(file) ?? identityOf(found);
    this.#included.set(file, identity);
    return { file, bytes: identity.bytes };
  }

  async list(): Promise<readonly SourceEntry[]> {
    return [...this.#files].map(([file, { bytes }]) => ({ file, bytes }));
  }

  read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    return this.#pinned.read(file, offset, into, signal);
  }

  path(file: string): string {
    this.#pinned.noteMapped(file);
    return system.toPortablePath(join(this.#root, file));
  }

  async digest(
    file: string,
    signal?: AbortSignal,
    onDone?: (bytes: number) => void,
  ): Promise<string> {
    const digest = await this.#pinned.digest(file, signal, onDone);
    const identity = this.#files.get(file);
    const isWeights = WEIGHTS.test(file) || WEIGHTS_FILE.test(file);
    const recorded = isWeights ? await this.#records?.findDigest(file) : undefined;
    const notice = identity && recorded && checkWeightsDigest(file, identity, digest, recorded);
    if (notice !== undefined && !this.#notified.has(file)) {
      this.#notified.add(file);
      this.#notify?.(notice);
    }
    return digest;
  }

  async hasDigest(file: string): Promise<boolean> {
    return this.#files.has(file) && (await this.#pinned.hasDigest(file));
  }

  async isAt(path: string): Promise<boolean> {
    const found = await stat(path, { bigint: true }).catch(() => undefined);
    if (found === undefined) return false;
    const there = identityOf(found);
    const real = await realpath(path).catch(() => path);
    return [...this.#files, ...this.#included].some(([file, identity]) => {
      return join(this.#root, file) === real || isOneFile(identity, there);
    });
  }

  checkUnchanged(file?: string): Promise<void> {
    return this.#pinned.checkUnchanged(file);
  }

  close(): Promise<void> {
    return this.#pinned.close();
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

/** The parts of a split GGUF often have a folder of their own, below the other files of their model. */
async function listNear(root: string, named: string): Promise<string[]> {
  const folders = PART_PATTERN.test(named) ? ['', '../'] : [''];
  const lists = folders.map(async (folder) => {
    const names = await readdir(join(root, folder)).catch(() => []);
    return names.filter((name) => /^[^.].*\.gguf$/.test(name)).map((name) => folder + name);
  });
  return (await Promise.all(lists)).flat().sort();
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
