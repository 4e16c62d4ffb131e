/**
 * Keeps a measurement's finished Gram matrices in the data directory until its outputs are sealed.
 *
 *   sums of each layer ──▶ GramWriter ──▶ a file for each input, then the index ──▶ GramStore ──▶ tasks
 *
 * A file is named by its SHA-256, and is checked whenever a task of this machine reads it. Those that have stayed
 * at the homes of their layers have no file until remote-gram.ts fetches them.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { GRAM_INDEX, GRAM_KEPT } from '../../../proto/reports/held-data.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { runId, type Sha256 } from '../../core/ids/unit-id.ts';
import { type GramSpan, REFINING, splitGram } from '../../core/importance/gram.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import type { MeasuredLayer } from '../../core/importance/measured.ts';
import { type VisitedLayers, visitsOf } from '../../core/models/forward/visits.ts';
import type { Clock, DurableFiles, DurableFolders, Kernels } from '../../ports/index.ts';
import { borrowBuffer, returnBuffer } from '../../util/buffer-pool.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import type { HeldBuffers } from '../../util/held-buffers.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { readBytes } from '../inputs/read-file.ts';
import type { OpenFile } from '../inputs/read-given-file.ts';
import { finishSpans, spansBytes } from '../shared/finish-spans.ts';
import { GramCache } from '../shared/gram-cache.ts';
import { every } from '../shared/interval.ts';
import { LostGram } from '../shared/provenance.ts';
import type { RemoteGram } from '../shared/remote-gram.ts';
import { isGramIntact, noteGram } from './gram-checksums.ts';
import type { SumsStore } from './sums-store.ts';

export interface GramPorts {
  readonly measurements: DurableFolders;
  readonly openFile: OpenFile;
  readonly kernels: Pick<Kernels, 'info' | 'sha256' | 'checksum' | 'finishGram'>;
  /** Set if matrices stay in memory, by digest, and only a checkpoint writes their files. */
  readonly heldGram?: HeldBuffers | undefined;
}

export interface GramStore {
  readonly entries: readonly LockedGram[];
  readonly cache: GramCache;
  /** The other machine that has measured a matrix and keeps it, if any. @throws LostGram */
  readonly homeOf: (digest: string) => PeerId | undefined;
  /** Copies such a matrix to this machine. @throws LostGram */
  readonly fetch: (digest: string, signal: AbortSignal) => Promise<void>;
  /** A part of a file, for another machine; undefined if there is none of this digest. */
  readonly read: (digest: string, offset: number, bytes: number) => Promise<Uint8Array | undefined>;
  /** Deletes them, unless this run or an earlier one was asked to keep them. */
  readonly forget: (isKept: boolean) => Promise<void>;
}

/** The folder of the Gram matrices that go with a finished matrix. */
export function gramId(sha256: Sha256, matrix: string): string {
  return runId(sha256, ['moments', REFINING.version, matrix]);
}

interface EarlySums {
  readonly store: Pick<SumsStore, 'files' | 'sums'>;
  readonly model: VisitedLayers;
  /** How many a complete layer has. */
  readonly groups: number;
}

const LOOK_MS = 500;
// Limits the finished matrices in memory. A larger one is finished alone.
const FINISHING_BYTES_MAX = 64 * 1024 * 1024;

export class GramWriter {
  readonly #id: string;
  readonly #ports: GramPorts;
  readonly #drain: AbortSignal;
  /** By layer: what `writeEarly` has written, unless the layer's sums have changed since. */
  readonly #early = new Map<number, () => readonly LockedGram[] | undefined>();
  readonly entries: LockedGram[] = [];

  constructor(id: string, ports: GramPorts, drain: AbortSignal) {
    this.#id = id;
    this.#drain = drain;
    this.#ports = ports;
  }

  /** In the order of the layers. */
  async add(measured: MeasuredLayer, layer = -1): Promise<void> {
    this.entries.push(...(this.#early.get(layer)?.() ?? (await this.#write(measured))));
  }

  /** Lets `add` take these entries for a layer, whose matrices are at its home. */
  expect(layer: number, entries: readonly LockedGram[]): void {
    this.#early.set(layer, () => entries);
  }

  /**
   * Writes those of each layer that runs once and has all groups, while later stages still compute.
   * @returns the function that stops it
   */
  writeEarly(of: EarlySums, clock: Pick<Clock, 'after'>): () => Promise<void> {
    let writing: Promise<void> | undefined;
    const stop = new AbortController();
    const stopLooking = every(clock, LOOK_MS, () => {
      // If an error matters, `add` hits it again.
      writing ??= this.#writeComplete(of, stop.signal).then(() => {
        writing = undefined;
      }, stopLooking);
    });
    return async () => {
      stopLooking();
      stop.abort();
      await writing;
    };
  }

  async #writeComplete({ store, model, groups }: EarlySums, stop: AbortSignal): Promise<void> {
    for (const [layer, own] of model.statistics.entries()) {
      if (visitsOf(model.layers, layer).length > 1) continue;
      const filesNow = () => store.files.filter((file) => file.layer === layer);
      const stored = filesNow().flatMap((file) => (file.home ? [] : file.groups));
      if (stop.aborted || this.#early.has(layer) || stored.length !== groups) continue;
      // A file is named by its digest.
      const namesNow = (): string => String(filesNow().map(({ name }) => name));
      const names = namesNow();
      const bytes = await store.sums(layer, groupSet(stored));
      const entries = await this.#write({ statistics: own, bytes });
      this.#early.set(layer, () => (namesNow() === names ? entries : undefined));
    }
  }

  async #write(measured: MeasuredLayer): Promise<LockedGram[]> {
    const files = await this.#ports.measurements.open(this.#id);
    return await writeGram(measured, files, this.#ports, this.#drain);
  }

  async end(remote?: RemoteGram): Promise<GramStore> {
    const files = await this.#ports.measurements.open(this.#id);
    // The index tells later runs that all matrices are here.
    if (remote === undefined)
      await files.write(GRAM_INDEX, new TextEncoder().encode(JSON.stringify(this.entries)));
    return gramStoreOf(this.#id, files, this.entries, this.#ports, remote);
  }
}

/** Finishes the Gram matrices of a layer in parallel, and writes each under its digest. */
export async function writeGram(
  { statistics, bytes }: MeasuredLayer,
  files: Pick<DurableFiles, 'write'>,
  { kernels, heldGram }: Pick<GramPorts, 'kernels' | 'heldGram'>,
  signal: AbortSignal,
): Promise<LockedGram[]> {
  const inputs = splitGram(statistics, bytes);
  const memory = new Semaphore(FINISHING_BYTES_MAX);
  const written = new Set<string>();
  const write = async (spans: readonly GramSpan[]): Promise<string | null> => {
    if (spans.length === 0) return null;
    const release = await memory.take(spansBytes(spans));
    try {
      signal.throwIfAborted();
      const squares = await finishSpans(spans, kernels);
      const digest = (await kernels.sha256(squares)).toHex();
      if (heldGram !== undefined) {
        heldGram.add(digest, squares);
        return digest;
      }
      // Equal matrices would collide in one temporary file.
      if (!written.has(digest)) {
        written.add(digest);
        await files.write(digest, squares);
        await noteGram(digest, squares, kernels);
      }
      returnBuffer(squares);
      return digest;
    } finally {
      release();
    }
  };
  const all = inputs.flatMap(({ matrices }) => matrices);
  const digests = await mapConcurrently(all, kernels.info.threads, write);
  return inputs.map(({ matrices, ...entry }) => ({
    ...entry,
    digests: digests.splice(0, matrices.length),
  }));
}

export async function findGram(id: string, ports: GramPorts): Promise<GramStore | undefined> {
  const files = await ports.measurements.open(id);
  try {
    const index = new TextDecoder().decode(await files.read(GRAM_INDEX));
    return gramStoreOf(id, files, JSON.parse(index), ports);
  } catch {
    // There is no index, or the disk has damaged it.
    return undefined;
  }
}

/** The Gram matrices that a lockfile names, if some run has kept them here. */
export async function findLocked(
  entries: readonly LockedGram[],
  ports: GramPorts,
): Promise<GramStore | undefined> {
  const digestsOf = (all: typeof entries): string => all.map(({ digests }) => digests).join();
  for (const id of await ports.measurements.list()) {
    const found = await findGram(id, ports);
    if (found !== undefined && digestsOf(found.entries) === digestsOf(entries)) return found;
  }
  return undefined;
}

export function gramStoreOf(
  id: string,
  files: DurableFiles,
  entries: readonly LockedGram[],
  { measurements, openFile, kernels, heldGram }: GramPorts,
  remote?: RemoteGram,
): GramStore {
  const names = new Set(entries.flatMap(({ digests }) => digests));
  const forgotten = new AbortController();
  const fetch: GramStore['fetch'] = async (digest, signal) =>
    await remote?.fetch(digest, (bytes) => files.write(digest, bytes), signal);
  const read = async (name: string, into: Uint8Array): Promise<boolean> => {
    await measurements.readInto(id, name, into);
    return await isGramIntact(name, into, kernels);
  };
  const load = async (digest: Uint8Array, bytes: number): Promise<Uint8Array> => {
    const values = borrowBuffer(bytes);
    if (await read(digest.toHex(), values).catch(() => false)) return values;
    // So the same command measures them again.
    await files.remove(GRAM_INDEX);
    await files.remove(digest.toHex());
    throw new FaultError(systemFaults.gone, {
      why: 'the stored Gram matrices are missing or damaged',
    });
  };
  return {
    entries,
    cache: new GramCache(load, heldGram),
    homeOf: (digest) => remote?.homeOf(digest),
    fetch,
    read: async (digest, offset, bytes) => {
      if (!names.has(digest)) return undefined;
      const held = heldGram?.get(digest);
      if (held !== undefined) return held.slice(offset, offset + bytes);
      try {
        // Even a home may ask, if its own copy is damaged.
        await fetch(digest, forgotten.signal);
      } catch (error) {
        // The asking machine's lease fails, and the next one restarts the run.
        if (error instanceof LostGram) return undefined;
        throw error;
      }
      const file = await openFile(measurements.path(id, digest));
      return await readBytes(file, offset, bytes).finally(() => file.close());
    },
    forget: async (isKept) => {
      forgotten.abort();
      if (isKept) await files.write(GRAM_KEPT, new Uint8Array(0));
      else if ((await files.read(GRAM_KEPT)) === undefined) await files.drop();
    },
  };
}
