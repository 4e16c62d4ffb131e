/**
 * Stores source bytes, activations and sums on this machine's disk, for the runs of other machines.
 *
 *   DIR/<run>/<key>      one file for each piece, complete or (after a crash) torn
 *
 * Nothing is synced: readers compare digests, and torn pieces are pulled again. When a run is sealed, its
 * pieces are deleted. Others are deleted when space is needed, starting with the least recently used run that is
 * not pinned.
 */

import { mkdir, open, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { exitCodes, FaultError, type FaultKind, reasonOf } from '../../../proto/fault.ts';
import { inTerminal, remedies } from '../../../proto/remedy.ts';
import { SourceTouched } from '../../../proto/source-changed.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import type { FragmentStore, OfferedDisk } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { rename, rm } from '../system/files.ts';
import { fill, sizeOf, writeAll } from './file-access.ts';
import { findDrive } from './free-space.ts';
import { findOwnFiles, removeResults } from './own-files.ts';
import { type FileWatch, watchFile } from './watch-file.ts';

const fragmentStoreFaults = {
  full: {
    code: 'QD-8302',
    areas: ['cluster'],
    exit: exitCodes.environment,
    what: 'the disk space that this machine offers to others is full',
    remedies: [
      inTerminal('free some space, or offer more disk: quantd limits --disk 200GiB'),
      remedies.freeSpace,
      remedies.clean,
      remedies.retry,
    ],
  },
} as const satisfies Record<string, FaultKind>;

interface KeptRun {
  bytes: number;
  usedMs: number;
  /** Of the pieces that have been mapped, by key. */
  watches?: Map<string, FileWatch>;
}

// Ids and keys are digests that quantd has made; nothing else may become part of a path.
const NAME = /^[0-9a-f]{32,64}$/;
const COMPARED_BYTES = 1024 ** 2;

/** Every layer that has mapped a changed piece must fail, also after the first one has deleted it. */
const changed = new WeakMap<FileWatch, 'touched' | 'changed'>();

export class DiskFragmentStore implements FragmentStore, OfferedDisk {
  readonly #directory: string;
  readonly #bytesMax: number;
  readonly #runs = new Map<string, KeptRun>();
  readonly #pins = new Set<{ readonly run: string }>();
  #temporary = 0;
  #reservedBytes = 0;

  private constructor(directory: string, bytesMax: number) {
    this.#directory = directory;
    this.#bytesMax = bytesMax;
  }

  /** Opens the store of an earlier process in `directory`, which is created if needed. */
  static async open(directory: string, bytesMax: number): Promise<DiskFragmentStore> {
    const store = new DiskFragmentStore(directory, bytesMax);
    await mkdir(directory, { recursive: true, mode: 0o700 });
    for (const run of await readdir(directory)) {
      const path = join(directory, run);
      if (!NAME.test(run)) continue;
      const kept = await measure(path);
      if (kept.bytes > 0) store.#runs.set(run, kept);
      else await removeResults(path);
    }
    return store;
  }

  get bytes(): number {
    let sum = 0;
    for (const { bytes } of this.#runs.values()) sum += bytes;
    return sum;
  }

  async read(run: string, key: string, into: Uint8Array): Promise<boolean> {
    return (await sizeOf(this.#path(run, key))) === into.length && this.readPart(run, key, 0, into);
  }

  async readPart(run: string, key: string, offset: number, into: Uint8Array): Promise<boolean> {
    const file = await open(this.#path(run, key), 'r').catch(() => undefined);
    if (file === undefined) return false;
    return await fill(file, offset, into)
      .then((bytes) => bytes === into.length)
      .finally(() => file.close());
  }

  async put(run: string, key: string, ...parts: readonly Uint8Array[]): Promise<void> {
    const path = this.#path(run, key);
    const bytes = parts.reduce((sum, { length }) => sum + length, 0);
    await this.#requireSpace(run, bytes);
    const kept = this.#runs.get(run) ?? { bytes: 0, usedMs: 0 };
    kept.usedMs = Date.now();
    this.#runs.set(run, kept);
    // Counted before the write, so that two pieces cannot both get the same space.
    kept.bytes += bytes;
    const partial = `${path}.${this.#temporary++}.part`;
    try {
      await mkdir(join(this.#directory, run), { recursive: true, mode: 0o700 });
      const file = await open(partial, 'w');
      await writeAll(file, parts).finally(() => file.close());
      const before = (await sizeOf(path)) ?? 0;
      // A pass may have mapped the same piece, and Windows cannot replace a mapped file.
      if (before > 0 && before === bytes && (await startsWith(path, parts))) await rm(partial);
      else {
        kept.watches?.delete(key);
        await rename(partial, path);
      }
      kept.bytes -= before;
    } catch (error) {
      kept.bytes -= bytes;
      await rm(partial, { force: true });
      const drive = await findDrive(this.#directory).catch(() => this.#directory);
      const why = `${reasonOf(error)}, on the drive ${drive}`;
      throw new FaultError(fragmentStoreFaults.full, { why }, { cause: error });
    }
  }

  async list(run: string): Promise<Map<string, number>> {
    const sizes = new Map<string, number>();
    for (const key of await readdir(this.#path(run)).catch(() => [])) {
      if (NAME.test(key)) sizes.set(key, (await sizeOf(this.#path(run, key))) ?? 0);
    }
    return sizes;
  }

  pin(run: string): () => void {
    const pin = { run };
    this.#pins.add(pin);
    return () => this.#pins.delete(pin);
  }

  isPinned(run: string): boolean {
    return [...this.#pins].some((pin) => pin.run === run);
  }

  path(run: string, key: string): string {
    return this.#path(run, key);
  }

  watch(run: string, key: string): () => Promise<void> {
    const kept = this.#runs.get(run) ?? { bytes: 0, usedMs: Date.now() };
    this.#runs.set(run, kept);
    kept.watches ??= new Map();
    const { watches } = kept;
    const look = watches.get(key) ?? watchFile(this.#path(run, key));
    watches.set(key, look);
    return async () => {
      if ((await look()) === 'unchanged') return;
      // One chmod touches many pieces, which should cost the run only one interruption.
      if (this.#runs.get(run)?.watches?.get(key) === look) await this.#removeChanged(run, watches);
      // Otherwise this store has replaced or deleted the file itself, which leaves mapped bytes as they are.
      const state = changed.get(look);
      if (state === 'touched') throw new SourceTouched(this.#path(run, key));
      const why = 'stored weights have changed on this disk since they were checked';
      if (state === 'changed') throw new FaultError(systemFaults.gone, { why });
    };
  }

  async #removeChanged(run: string, watches: ReadonlyMap<string, FileWatch>): Promise<void> {
    for (const [key, look] of [...watches]) {
      const state = await look();
      if (state === 'unchanged' || watches.get(key) !== look) continue;
      changed.set(look, state);
      await this.remove(run, key).catch(() => undefined);
    }
  }

  async remove(run: string, key: string): Promise<void> {
    this.#runs.get(run)?.watches?.delete(key);
    const path = this.#path(run, key);
    const bytes = (await sizeOf(path)) ?? 0;
    await rm(path, { force: true });
    const kept = this.#runs.get(run);
    if (kept !== undefined) kept.bytes -= bytes;
  }

  async drop(run: string): Promise<void> {
    this.#runs.delete(run);
    await removeResults(this.#path(run));
  }

  /** Deletes what is stored for runs that no call has open. */
  async dropUnpinned(): Promise<void> {
    for (const run of [...this.#runs.keys()]) if (!this.isPinned(run)) await this.drop(run);
  }

  reserve(bytes: number): void {
    this.#reservedBytes += bytes;
  }

  /** Deletes runs other than `run`, least recently used first, until there is space for this many bytes. */
  async makeSpace(run: string, bytes: number): Promise<boolean> {
    const fits = (): boolean => this.bytes + this.#reservedBytes + bytes <= this.#bytesMax;
    const others = [...this.#runs].filter(([other]) => other !== run && !this.isPinned(other));
    others.sort(([, a], [, b]) => a.usedMs - b.usedMs);
    for (const [other] of others) {
      if (fits()) return true;
      await this.drop(other);
    }
    return fits();
  }

  async #requireSpace(run: string, bytes: number): Promise<void> {
    if (await this.makeSpace(run, bytes)) return;
    throw new FaultError(fragmentStoreFaults.full, {
      why: `${this.#bytesMax} bytes are offered and ${this.bytes + this.#reservedBytes} of them are in use`,
    });
  }

  #path(run: string, ...key: string[]): string {
    for (const name of [run, ...key]) assert(NAME.test(name), `${name} is no name of the store`);
    return join(this.#directory, run, ...key);
  }
}

async function startsWith(path: string, parts: readonly Uint8Array[]): Promise<boolean> {
  const file = await open(path, 'r').catch(() => undefined);
  if (file === undefined) return false;
  try {
    let offset = 0;
    for (const part of parts) {
      for (let at = 0; at < part.length; at += COMPARED_BYTES) {
        const expected = part.subarray(at, at + COMPARED_BYTES);
        const found = Buffer.alloc(expected.length);
        offset += await fill(file, offset, found);
        if (!found.equals(expected)) return false;
      }
    }
    return true;
  } finally {
    await file.close();
  }
}

/** The size of a run on disk; deletes a file that a crash has left incomplete. */
async function measure(directory: string): Promise<KeptRun> {
  const { mtimeMs } = await stat(directory);
  let bytes = 0;
  for (const file of (await findOwnFiles(directory)).own) {
    const path = join(directory, file);
    if (NAME.test(file)) bytes += (await sizeOf(path)) ?? 0;
    else await rm(path, { force: true });
  }
  return { bytes, usedMs: mtimeMs };
}
