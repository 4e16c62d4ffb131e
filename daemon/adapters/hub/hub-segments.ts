/**
 * Stores each segment of a streamed source in a file of its own, so that freeing it needs no sparse files.
 *
 *   range of a file ──▶ segments/<file>/<offset>-<bytes>.part + .leaves ──▶ read, mapped, hashed ──▶ deleted
 */

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import type { PartialFiles } from '../../ports/index.ts';
import type { FileHasher } from '../disk/direct-hash.ts';
import { namesIn } from '../disk/file-access.ts';
import { rm } from '../system/files.ts';
import { type Batch, createFragmentSink, RANGE_BYTES_MAX, runBatches } from './hub-fetch.ts';
import type { HubFile } from './hub-file.ts';
import type { Downloads } from './hub-prefetch.ts';
import type { HubRange } from './hub-repository.ts';
import { PartFile, stored } from './part-file.ts';
import { type FileRange, readAt } from './placed-ranges.ts';

/** The complete or unfinished file on this machine, from which a segment can copy bytes. */
export interface LocalCopy {
  readonly path: string;
  readonly missing: readonly HubRange[];
}

interface SegmentParts extends Downloads {
  readonly hashPieces: FileHasher['sha256Pieces'];
  readonly findLocal: (file: HubFile) => Promise<LocalCopy>;
}

type Sink = (bytes: Uint8Array) => Promise<void>;
type RangeReader = (range: HubRange, sink: Sink, signal: AbortSignal) => Promise<void>;
type OpenReader = (file: HubFile) => Promise<RangeReader>;

const SEGMENT_NAME = /^(\d+)-(\d+)\.part$/;
// The addon hashes a list of pieces, each of a limited size.
const PIECE_BYTES = 64 * FRAGMENT_BYTES;
// Several ranges are copied at a time, each through a buffer of this size.
const COPY_BYTES = 16 * FRAGMENT_BYTES;
// Each open segment takes two file descriptors.
const SEGMENTS_AT_A_TIME = 32;

export class HubSegments {
  readonly #parts: SegmentParts;

  constructor(parts: SegmentParts) {
    this.#parts = parts;
  }

  fetch(segments: readonly FileRange[], signal: AbortSignal): Promise<void> {
    const { connections } = this.#parts.repository;
    // A layer may be all that is wanted at the moment, so each connection gets a part of it.
    const share = segments.reduce((sum, { bytes }) => sum + bytes, 0) / connections.limit;
    const rangeBytes = Math.min(
      RANGE_BYTES_MAX,
      FRAGMENT_BYTES * Math.ceil(share / FRAGMENT_BYTES),
    );
    return this.#fill(segments, rangeBytes, signal, async (file) => {
      const local = await this.#parts.findLocal(file);
      return (range, sink, stop) => this.#read(file, range, local, sink, stop);
    });
  }

  readonly copy: PartialFiles['copySegment'] = (segment, from, signal) =>
    this.#fill(
      [segment],
      RANGE_BYTES_MAX,
      signal,
      async ({ file }) =>
        async ({ offset, bytes }, sink, stop) => {
          for (let done = 0; done < bytes; done += COPY_BYTES) {
            const part = new Uint8Array(Math.min(COPY_BYTES, bytes - done));
            await from.read(file, offset + done, part, stop);
            await sink(part);
          }
        },
    );

  async #fill(
    segments: readonly FileRange[],
    rangeBytes: number,
    signal: AbortSignal,
    open: OpenReader,
  ): Promise<void> {
    const { placed, store, repository } = this.#parts;
    const missing = segments.filter((segment) => placed.locate(segment) === undefined);
    // An interrupted download must be there when its run resumes.
    if (missing.length > 0) await store.uncache();
    while (missing.length > 0) {
      const opened: PartFile[] = [];
      try {
        await runBatches(
          this.#listBatches(missing.splice(0, SEGMENTS_AT_A_TIME), rangeBytes, open, opened),
          repository.connections,
          signal,
        );
      } finally {
        for (const part of opened) await part.close();
      }
    }
  }

  readonly hash: PartialFiles['hashSegment'] = (segment, chain, signal) => {
    const pieces = Array.from({ length: Math.ceil(segment.bytes / PIECE_BYTES) }, (_, at) =>
      Math.min(PIECE_BYTES, segment.bytes - at * PIECE_BYTES),
    );
    // Only the chain is needed, and a checksum of each piece costs less than its digest.
    const sums = pieces.map(() => true);
    const job = { path: this.#paths(segment).path, offset: 0, pieces, sums, chain };
    return stored(segment.file, () => this.#parts.hashPieces(job, signal));
  };

  async delete(segment: FileRange): Promise<void> {
    await this.#parts.placed.remove(segment);
    await this.#deleteFiles(segment);
  }

  async #deleteFiles(segment: FileRange): Promise<void> {
    const { path, listPath } = this.#paths(segment);
    for (const each of [listPath, path])
      await stored(segment.file, () => rm(each, { force: true }));
  }

  async list(): ReturnType<PartialFiles['listSegments']> {
    const { repository, store } = this.#parts;
    const segments = [];
    for (const file of repository.files.keys()) {
      const folder = join(store.segmentsDirectory, file);
      for (const name of await namesIn(folder)) {
        const [, offset, bytes] = SEGMENT_NAME.exec(name)?.map(Number) ?? [];
        if (offset === undefined || bytes === undefined) continue;
        const { blocks } = await stored(file, () => stat(join(folder, name)));
        segments.push({ file, offset, bytes, allocatedBytes: 512 * blocks });
      }
    }
    return segments;
  }

  async *#listBatches(
    segments: readonly FileRange[],
    rangeBytes: number,
    open: OpenReader,
    opened: PartFile[],
  ): AsyncGenerator<Batch> {
    const { repository, placed } = this.#parts;
    for (const segment of segments) {
      const file = repository.file(segment.file);
      const { path, listPath } = this.#paths(segment);
      const read = await open(file);
      const own = { ...file, bytes: segment.bytes };
      const part = await stored(file.file, () => PartFile.open(own, path, listPath));
      opened.push(part);
      const requests = part.missing(rangeBytes).map((range) => (signal: AbortSignal) => {
        const sink = createFragmentSink(range, (fragment, bytes) => part.write(fragment, bytes));
        const inFile = { offset: segment.offset + range.offset, bytes: range.bytes };
        return read(inFile, sink, signal);
      });
      const finish = async (): Promise<void> => {
        await part.commit();
        await placed.pin(segment.file, path, () => this.#deleteFiles(segment));
        placed.add(segment, { path, offset: 0 });
      };
      yield { requests, finish };
    }
  }

  /** The header was read from the local copy, so those are the bytes that the hash has to see. */
  async #read(
    file: HubFile,
    { offset, bytes }: HubRange,
    { path, missing }: LocalCopy,
    sink: Sink,
    signal: AbortSignal,
  ): Promise<void> {
    const end = offset + bytes;
    for (let at = offset; at < end;) {
      const hole = missing.find((each) => each.offset + each.bytes > at);
      if (hole !== undefined && hole.offset <= at) {
        const range = { offset: at, bytes: Math.min(end, hole.offset + hole.bytes) - at };
        await this.#parts.repository.read(file, range, sink, signal);
        at += range.bytes;
      } else {
        const copy = new Uint8Array(Math.min(end, hole?.offset ?? end, at + FRAGMENT_BYTES) - at);
        await readAt(file.file, { path, offset: at }, copy, signal);
        await sink(copy);
        at += copy.length;
      }
    }
  }

  #paths({ file, offset, bytes }: FileRange) {
    const stem = join(this.#parts.store.segmentsDirectory, file, `${offset}-${bytes}`);
    return { path: `${stem}.part`, listPath: `${stem}.leaves` };
  }
}
