/**
 * Downloads files of a repository to this machine's disk, several ranges at once.
 *
 *   HubRepository ──▶ fetchFiles ──▶ HubStore   (read next: hub-store.ts)
 *
 * Memory: one fragment for each connection, whatever the size of the files.
 */

import { setMaxListeners } from 'node:events';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import type { ConnectionLimit } from './connection/connection-limit.ts';
import type { HubFile } from './hub-file.ts';
import type { HubRange, HubRepository } from './hub-repository.ts';
import type { HubStore } from './hub-store.ts';

// Large enough to need few requests, small enough that the last ones end together.
export const RANGE_BYTES_MAX: number = 32 * FRAGMENT_BYTES;

export interface FetchOptions {
  /** Called with the number of new bytes on the disk. */
  readonly onBytes: (bytes: number) => void;
  readonly signal?: AbortSignal;
}

type Job = (signal: AbortSignal) => Promise<unknown>;

export interface Batch {
  /** Each request takes a connection. */
  readonly requests: readonly Job[];
  /** Runs when the requests of this batch and of all earlier ones have ended, while later ones continue. */
  readonly finish: Job;
}

/** @throws the first error, once all running jobs have ended */
export async function runBatches(
  batches: AsyncIterable<Batch>,
  connections: ConnectionLimit,
  signal?: AbortSignal,
): Promise<void> {
  const failed = new AbortController();
  const stop = signal ? AbortSignal.any([signal, failed.signal]) : failed.signal;
  // Each connection and each hashing listens to it.
  setMaxListeners(0, stop);
  const run = async (job: Job): Promise<void> => {
    if (!stop.aborted) await job(stop).catch((error: unknown) => failed.abort(error));
  };
  const requesting = new Set<Promise<unknown>>();
  const finishing: Promise<void>[] = [];
  await run(async () => {
    for await (const { requests, finish } of batches) {
      for (const request of requests) {
        const release = await connections.take(stop);
        const running: Promise<unknown> = run(request).then(() => {
          release();
          requesting.delete(running);
        });
        requesting.add(running);
      }
      finishing.push(Promise.all(requesting).then(() => run(finish)));
    }
  });
  await Promise.all([...requesting, ...finishing]);
  stop.throwIfAborted();
}

/**
 * Downloads the missing parts of the files, and verifies each while the next is downloaded.
 * @throws FaultError the first one; valid parts are kept
 */
export async function fetchFiles(
  repository: HubRepository,
  store: HubStore,
  files: readonly HubFile[],
  { onBytes, signal }: FetchOptions,
): Promise<void> {
  async function* listBatches(): AsyncGenerator<Batch> {
    for (const file of files) {
      if (await store.isWhole(file)) continue;
      const requests = (await listRequests(repository, store, file)).map((range): Job => {
        return (stop) => fetchRange(repository, store, file, range, { onBytes, signal: stop });
      });
      yield { requests, finish: (stop) => store.finish(file, stop) };
    }
  }
  await runBatches(listBatches(), repository.connections, signal);
}

async function listRequests(repository: HubRepository, store: HubStore, file: HubFile) {
  const ranges = await store.missing(file, RANGE_BYTES_MAX);
  const [first] = ranges;
  if (first === undefined || !repository.ignoresRanges) return ranges;
  // Every request would download the file from its start, so there is only one.
  return [{ offset: first.offset, bytes: file.bytes - first.offset }];
}

/** Downloads one range of whole fragments. */
export async function fetchRange(
  repository: HubRepository,
  store: HubStore,
  file: HubFile,
  range: HubRange,
  { onBytes, signal }: FetchOptions,
): Promise<void> {
  const sink = createFragmentSink(range, async (fragment, bytes) => {
    if (await store.hasFragment(file, fragment)) return;
    await store.writeFragment(file, fragment, bytes);
    onBytes(bytes.length);
  });
  await repository.read(file, range, sink, signal);
}

/** The sink takes the bytes of a range of whole fragments in order, and writes each fragment when it is complete. */
export function createFragmentSink(
  range: HubRange,
  write: (fragment: number, bytes: Uint8Array) => Promise<void>,
): (part: Uint8Array) => Promise<void> {
  const buffer = new Uint8Array(Math.min(FRAGMENT_BYTES, range.bytes));
  const end = range.offset + range.bytes;
  let start = range.offset;
  let filled = 0;
  return async (part) => {
    for (let taken = 0; taken < part.length;) {
      const fragmentBytes = Math.min(FRAGMENT_BYTES, end - start);
      const piece = part.subarray(taken, taken + fragmentBytes - filled);
      buffer.set(piece, filled);
      taken += piece.length;
      filled += piece.length;
      if (filled < fragmentBytes) continue;
      await write(start / FRAGMENT_BYTES, buffer.subarray(0, filled));
      start += filled;
      filled = 0;
    }
  };
}
