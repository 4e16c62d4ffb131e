/**
 * Presents a hub repository as a Source: a checkpoint, or the files of one GGUF in it.
 *
 *   org/name@revision ──▶ openHubSource ──▶ Source (index.ts) at one commit
 *
 * Small files are downloaded whole, and compared with their digest before use. Of tensor files only the
 * fragments with headers are downloaded at first; no digest covers a header, so it is downloaded twice and compared. When
 * there is a plan, `fetch` downloads the rest of the files that it needs, and compares each with its digest. An interruption
 * loses nothing. Read next: hub-store.ts, hub-repository.ts, and for
 * incomplete files hub-prefetch.ts and hub-segments.ts.
 */

import { dirname, join } from 'node:path';
import type { Notify } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { HubName } from '../../../proto/hub-name.ts';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import type { PartialFiles, RemoteFiles, Source, SourceEntry } from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import type { FileHasher } from '../disk/direct-hash.ts';
import { type HashOptions, PinnedFiles } from '../disk/source/pinned-files.ts';
import { isPartOf } from '../disk/source/source-directory.ts';
import { ConfirmedRanges } from './confirmed-ranges.ts';
import type { HubCache } from './hub-cache.ts';
import { hubFaults } from './hub-faults.ts';
import { type FetchOptions, fetchFiles, fetchRange } from './hub-fetch.ts';
import { checkStorable, type HubFile } from './hub-file.ts';
import { Outage } from './hub-outage.ts';
import { prefetchRanges } from './hub-prefetch.ts';
import { type HubRepository, readInto } from './hub-repository.ts';
import { HubSegments, type LocalCopy } from './hub-segments.ts';
import type { HubStore } from './hub-store.ts';
import { PlacedRanges } from './placed-ranges.ts';

// Of these files only the header is downloaded before there is a plan; all others are small, Dense modules too.
const TENSOR_FILE = /(?<!_Dense\/model)\.(safetensors|gguf|bin)$/;
// Deeper folders have the same model for other programs (onnx/, original/) or files of its training, except for
// what sentence-transformers does with it (1_Pooling/, 2_Dense/) and Qwen4's tokenizer; .gitattributes and the
// like belong to tools that manage a repository.
const CHECKPOINT_FILE =
  /^(?:(?:tokenizer-compat\/)?(?:additional_chat_templates\/)?[^./][^/]*|\d+_\w+\/config\.json|\d+_Dense\/model\.safetensors)$/;
const TOP_WEIGHTS = /^(?:[^/]+\.safetensors|(?:pytorch|adapter)_model[^/]*\.bin)$/;
const SAVED_FILE = /\/(?:(?:adapter_)?config\.json|[^/]+\.(?:safetensors|bin|gguf))$/;

export interface HubHashOptions extends HashOptions {
  readonly hashPieces: FileHasher['sha256Pieces'];
}

interface HubSourceOptions extends HubHashOptions {
  readonly name: HubName;
  /** Whether downloaded files stay for the next run. */
  readonly keep: boolean;
  /** The cache of Hugging Face's own tools, whose files are used in place. */
  readonly cache?: HubCache;
  /** Bounds the cache of sources; without it, a source is deleted after its run. */
  readonly trimCache?: () => Promise<unknown>;
  readonly cachedBytes?: () => Promise<number>;
  readonly dryRun?: boolean;
  /** Tells the user of a run that it is waiting for the hub. Without it, an outage ends the download. */
  readonly notify?: Notify;
  readonly signal?: AbortSignal;
  readonly onClosed?: () => void;
}

/**
 * @param store for the repository's commit; closed with the source
 * @throws FaultError QD-2515 if the named file does not exist
 */
export async function openHubSource(
  repository: HubRepository,
  store: HubStore,
  options: HubSourceOptions,
): Promise<Source> {
  const { cache, name } = options;
  if (name.file !== undefined) repository.file(name.file);
  const all = [...repository.files];
  const hasWeights = name.file !== undefined || all.some(([path]) => TOP_WEIGHTS.test(path));
  // Without a checkpoint at the top, the error names the folders that have one, or the GGUFs.
  const files = all.filter(
    ([path]) => isWanted(path, name.file) || (!hasWeights && SAVED_FILE.test(path)),
  );
  await admit(repository, store, files, cache);
  return new HubSource(repository, store, new Map(files), options);
}

async function admit(
  repository: HubRepository,
  store: HubStore,
  files: readonly (readonly [string, HubFile])[],
  cache: HubCache | undefined,
): Promise<void> {
  checkStorable(files.map(([path]) => path));
  for (const [, file] of cache === undefined ? [] : files) {
    const path = await cache?.pathOf({ ...file, file: repository.pathOf(file) }, repository.commit);
    if (path !== undefined) await store.borrow(file, path);
  }
}

/** Whether a file belongs to the checkpoint, or to the named GGUF. */
function isWanted(path: string, named: string | undefined): boolean {
  if (named === undefined) return CHECKPOINT_FILE.test(path);
  return path === named || (dirname(path) === dirname(named) && isPartOf(path, named));
}

class HubSource implements Source {
  readonly named?: string;
  readonly near: Source['near'];
  readonly remote: RemoteFiles;
  readonly partial: PartialFiles;
  readonly #repository: HubRepository;
  readonly #store: HubStore;
  readonly #files: ReadonlyMap<string, HubFile>;
  readonly #included = new Map<string, HubFile>();
  readonly #options: HubSourceOptions;
  /** The files that are complete here. */
  readonly #local: PinnedFiles;
  readonly #placed = new PlacedRanges();
  readonly #confirmed: ConfirmedRanges;
  #isClosed = false;
  readonly #verified = new Set<HubFile>();
  /** One download at a time, so that the next one uses its files. Reads of different files may overlap. */
  readonly #turns = new KeyedMutex();

  constructor(
    repository: HubRepository,
    store: HubStore,
    files: ReadonlyMap<string, HubFile>,
    options: HubSourceOptions,
  ) {
    if (options.name.file !== undefined) this.named = options.name.file;
    this.near = {
      list: async () => [...repository.files.keys()].filter((path) => path.endsWith('.gguf')),
      include: async (path) => {
        const file = repository.file(path);
        await admit(repository, store, [[path, file]], options.cache);
        this.#included.set(path, file);
        return { file: path, bytes: file.bytes };
      },
    };
    this.#repository = repository;
    this.#store = store;
    this.#files = files;
    this.#options = options;
    this.#local = new PinnedFiles(store.filesDirectory, options);
    this.#confirmed = new ConfirmedRanges(repository);
    const { notify, dryRun, signal } = options;
    const outage = notify && !dryRun ? new Outage(notify, signal) : undefined;
    // Not while headers are read: a storage that a firewall blocks is reported at once.
    const beginDownload = (): void => outage && repository.waitOut(outage);
    this.remote = {
      repository: repository.repository,
      commit: repository.commit,
      hubUrl: repository.hubUrl,
      folder: repository.folder,
      get notices() {
        return repository.notices;
      },
      get ignoresRanges() {
        return repository.ignoresRanges;
      },
      missingBytes: (wanted) => this.#turns.takeAll(() => this.#missingBytes(wanted)),
      fetch: (wanted, onBytes, signal) => {
        const files = wanted.map((name) => this.#file(name));
        beginDownload();
        return this.#bring(files, { onBytes, signal });
      },
      read: async (file, offset, into, signal) => {
        beginDownload();
        await this.#readRange(file, offset, into, signal);
        if (!(await store.isWhole(this.#file(file))))
          await this.#confirmed.confirm(this.#file(file), offset, into, signal);
      },
      readUnverified: (file, offset, into, signal) => {
        beginDownload();
        return this.#readRange(file, offset, into, signal);
      },
      cachedBytes: async () => (await options.cachedBytes?.()) ?? 0,
      forget: (isDry) => this.#forget(isDry),
    };
    this.partial = this.#openPartial(beginDownload);
  }

  #openPartial(beginDownload: () => void): PartialFiles {
    const store = this.#store;
    const downloads = { repository: this.#repository, store, placed: this.#placed };
    const segments = new HubSegments({
      ...downloads,
      hashPieces: this.#options.hashPieces,
      findLocal: (file) => this.#turns.take(file.file, () => this.#findLocal(file)),
    });
    return {
      prefetch: async (groups, onBytes, signal, onGroup) => {
        beginDownload();
        const names = new Set(groups.flat().map(({ file }) => file));
        const whole: HubFile[] = [];
        for (const name of names)
          if (this.#repository.ignoresRanges || (await store.isWhole(this.#file(name))))
            whole.push(this.#file(name));
        await this.#bring(whole, { onBytes, signal });
        for (const { file } of whole) names.delete(file);
        const rest = groups.map((ranges) => ranges.filter(({ file }) => names.has(file)));
        await this.#turns.takeAll(async () => {
          await this.#reserveSpace([...names]);
          await prefetchRanges(downloads, rest, { onBytes, signal }, onGroup);
        });
      },
      fetchSegments: (wanted, signal) => {
        beginDownload();
        return segments.fetch(wanted, signal);
      },
      copySegment: segments.copy,
      hashSegment: segments.hash,
      deleteSegment: (segment) => segments.delete(segment),
      listSegments: () => segments.list(),
      locate: (range) => this.#placed.locate(range),
      evict: (name, headerBytes) => this.#delete(name, (file) => store.evict(file, headerBytes)),
      discard: (name) => this.#delete(name, (file) => store.remove(file)),
      readRecord: () => store.readRecord(),
      writeRecord: (record) => store.writeRecord(record),
    };
  }

  async #findLocal(file: HubFile): Promise<LocalCopy> {
    if (await this.#store.isWhole(file)) return { path: this.#pathOf(file.file), missing: [] };
    const missing = await this.#store.missing(file, Infinity);
    await this.#store.release(file);
    return { path: await this.#store.commitPart(file), missing };
  }

  async list(): Promise<readonly SourceEntry[]> {
    const entries = [...this.#files.values()].map(({ file, bytes }) => ({ file, bytes }));
    return entries.sort((a, b) => (a.file < b.file ? -1 : 1));
  }

  read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    return this.#read({ file, offset }, into, 'confirmed', signal);
  }

  readAhead(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    return this.#read({ file, offset }, into, 'once', signal);
  }

  async #read(
    { file, offset }: { readonly file: string; readonly offset: number },
    into: Uint8Array,
    download: 'confirmed' | 'once',
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const entry = this.#file(file);
    if (offset + into.length > entry.bytes) {
      const why = `it has ${entry.bytes} bytes, expected at least ${offset + into.length}`;
      throw new FaultError(hubFaults.wrongLength, { file, why });
    }
    if (await this.#placed.read(file, offset, into, signal)) return;
    // Headers are read before there is a plan; the plan's download compares the whole file.
    const isTensorFile = TENSOR_FILE.test(file);
    if (isTensorFile && !(await this.#store.isWhole(entry))) {
      const isRead = await this.#turns.take(file, async () => {
        // A download may have finished the file meanwhile.
        if (await this.#store.isWhole(entry)) return false;
        await this.#readFragments(entry, offset, into, signal);
        if (download === 'confirmed') await this.#confirmStored(entry, offset, into, signal);
        return true;
      });
      if (isRead) return;
    }
    if (!isTensorFile && !this.#verified.has(entry)) {
      await this.#bring([entry], { onBytes: () => undefined, signal });
    }
    await this.#local.read(file, offset, into, signal);
  }

  /** Reads a range, and stores nothing that is not here already. */
  async #readRange(
    file: string,
    offset: number,
    into: Uint8Array,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const entry = this.#file(file);
    if (await this.#store.isWhole(entry)) {
      await this.#local.read(file, offset, into, signal);
      return;
    }
    const first = Math.floor(offset / FRAGMENT_BYTES);
    const last = Math.ceil((offset + into.length) / FRAGMENT_BYTES) - 1;
    const isKept = await this.#turns.take(file, async () => {
      let isHere = true;
      for (let fragment = first; isHere && fragment <= last; fragment++) {
        isHere = await this.#store.hasFragment(entry, fragment);
      }
      if (isHere) await this.#store.readPart(entry, offset, into);
      await this.#store.release(entry);
      return isHere;
    });
    if (!isKept) await readInto(this.#repository, entry, offset, into, signal);
  }

  path(file: string): string {
    this.#local.noteMapped(file);
    return this.#pathOf(file);
  }

  #pathOf(file: string): string {
    return join(this.#store.filesDirectory, file);
  }

  async digest(file: string, signal?: AbortSignal): Promise<string> {
    const entry = this.#file(file);
    if (entry.sha256 !== undefined) return entry.sha256;
    await this.#bring([entry], { onBytes: () => undefined, signal });
    return this.#local.digest(file, signal);
  }

  checkUnchanged(file?: string): Promise<void> {
    return this.#local.checkUnchanged(file);
  }

  async close(): Promise<void> {
    try {
      // A command that only looked, and failed, leaves nothing behind.
      if (!this.#isClosed && this.#options.dryRun === true) await this.#forget(true);
      if (this.#isClosed) return;
      this.#isClosed = true;
      await this.#local.close();
      await this.#store.close();
    } finally {
      this.#options.onClosed?.();
    }
  }

  #file(file: string): HubFile {
    const found = this.#files.get(file) ?? this.#included.get(file);
    if (found === undefined) throw new FaultError(hubFaults.fileMissing, { file });
    return found;
  }

  /** Downloads the needed fragments of an incomplete tensor file, and stores them. */
  async #readFragments(
    file: HubFile,
    offset: number,
    into: Uint8Array,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    const first = Math.floor(offset / FRAGMENT_BYTES);
    const end = Math.ceil((offset + into.length) / FRAGMENT_BYTES);
    try {
      for (let fragment = first; fragment < end; fragment++) {
        const offset = fragment * FRAGMENT_BYTES;
        while (fragment < end && !(await this.#store.hasFragment(file, fragment))) fragment++;
        // One request for each run of consecutive missing fragments.
        const bytes = Math.min(fragment * FRAGMENT_BYTES, file.bytes) - offset;
        const options = { onBytes: () => undefined, signal };
        if (bytes > 0) {
          await fetchRange(this.#repository, this.#store, file, { offset, bytes }, options);
        }
      }
      await this.#store.readPart(file, offset, into);
    } finally {
      await this.#store.release(file);
    }
  }

  /** @throws FaultError QD-2514 if the stored bytes are wrong; then all of the file is deleted */
  async #confirmStored(
    file: HubFile,
    offset: number,
    bytes: Uint8Array,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    try {
      await this.#confirmed.confirm(file, offset, bytes, signal);
    } catch (error) {
      const isWrong = error instanceof FaultError && error.kind === hubFaults.digestMismatch;
      if (isWrong) await this.#store.remove(file);
      throw error;
    }
  }

  async #missingBytes(wanted: readonly string[]): Promise<number> {
    let bytes = 0;
    for (const file of wanted.map((name) => this.#file(name))) {
      const ranges = await this.#store.missing(file, FRAGMENT_BYTES);
      bytes += ranges.reduce((sum, range) => sum + range.bytes, 0);
      await this.#store.release(file);
    }
    return bytes;
  }

  /** Downloads the files, and compares them with the repository's digests. */
  async #bring(files: readonly HubFile[], options: FetchOptions): Promise<void> {
    await this.#turns.takeAll(async () => {
      const unsure = files.filter((file) => !this.#verified.has(file));
      if (unsure.length === 0) return;
      const replaced = await this.#findWrong(unsure, options.signal);
      await this.#reserveSpace(unsure.map(({ file }) => file));
      // Its header has been read already, and may have been wrong.
      const read = replaced.find((file) => TENSOR_FILE.test(file));
      for (const file of unsure) await this.#placed.checkUnchanged(file.file);
      for (const file of unsure) await this.#placed.remove({ ...file, offset: 0 });
      await fetchFiles(this.#repository, this.#store, unsure, options).catch((error: unknown) => {
        throw this.#explainOffline(error, replaced);
      });
      // From here on, the files must stay as they were verified.
      for (const { file } of unsure) await this.#local.checkUnchanged(file);
      for (const file of unsure) this.#verified.add(file);
      if (read !== undefined) throw new FaultError(hubFaults.cacheDiffers, { file: read });
    });
  }

  /** @param damaged the files that Hugging Face's cache has with another digest */
  #explainOffline(error: unknown, [damaged]: readonly string[]): unknown {
    const kind = error instanceof FaultError ? error.kind : undefined;
    if (damaged === undefined || (kind !== hubFaults.offline && kind !== hubFaults.unreachable))
      return error;
    const download = `hf download ${this.#repository.repository} ${damaged} --force-download`;
    return new FaultError(kind, {
      file: damaged,
      why: "the copy in the hub's cache on this machine is damaged",
      hint: `with a connection: ${download}`,
      remedies: [
        { kind: 'command', purpose: 'to replace it, run this with a connection', line: download },
      ],
    });
  }

  async #reserveSpace(files: readonly string[]): Promise<void> {
    const missing = await this.#missingBytes(files);
    await this.#store.checkSpace(missing);
    // An interrupted download must be there when its run resumes.
    if (missing > 0 && this.#options.dryRun !== true) await this.#store.uncache();
  }

  async #findWrong(files: readonly HubFile[], signal: AbortSignal | undefined): Promise<string[]> {
    const wrong: string[] = [];
    for (const file of files) if (!(await this.#isRight(file, signal))) wrong.push(file.file);
    return wrong;
  }

  /**
   * Whether the local file may stay. A wrong file in another program's cache stays there.
   * @throws FaultError QD-2514 for a file that an earlier run has downloaded
   */
  async #isRight(file: HubFile, signal: AbortSignal | undefined): Promise<boolean> {
    const isBorrowed = await this.#store.isBorrowed(file);
    try {
      await this.#checkKept(file, signal);
      return true;
    } catch (error) {
      const isOther = error instanceof FaultError && error.kind === hubFaults.digestMismatch;
      if (isOther) await this.#local.unpin(file.file);
      if (isBorrowed && isOther) return false;
      throw error;
    }
  }

  /** Verifies a file of an earlier run again, if it has changed since. */
  async #checkKept(file: HubFile, signal: AbortSignal | undefined): Promise<void> {
    if (!(await this.#store.isWhole(file))) return;
    if (file.sha256 === undefined) {
      await this.#store.verify(file, this.#pathOf(file.file), signal);
      return;
    }
    const found = await this.#local.digest(file.file, signal);
    if (found !== file.sha256) throw await this.#store.refuse(file, found);
  }

  #delete(name: string, remove: (file: HubFile) => Promise<void>): Promise<void> {
    return this.#turns.take(name, async () => {
      const file = this.#file(name);
      this.#verified.delete(file);
      // The space of a file is free only once it is closed.
      await this.#local.unpin(name);
      await remove(file);
    });
  }

  async #forget(isDry: boolean): Promise<void> {
    if (this.#options.keep || (isDry && !this.#store.isNew)) return;
    this.#isClosed = true;
    await this.#local.close();
    const { trimCache } = this.#options;
    if (isDry || trimCache === undefined) await this.#store.drop();
    else await this.#store.cache().then(trimCache);
  }
}
