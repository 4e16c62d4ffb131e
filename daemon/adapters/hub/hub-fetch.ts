/**
 * Downloads files of a repository to this machine's disk, several ranges at once.
 *
 *   HubRepository ──▶ fetchFiles ──▶ HubStore   (read next: hub-store.ts)
 *
 * Memory: one fragment for each connection, whatever the size of the files.
 */

import { setMaxListeners } from 'node:events';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import type { HubFile } from './hub-file.ts';
import type { HubRange, HubRepository } from './hub-repository.ts';
import type { HubStore } from './hub-store.ts';

// One connection rarely fills a fast line, and hubs refuse many.
const CONNECTIONS = 6;
// Large enough to need few requests, small enough that the last ones end together.
const RANGE_BYTES_MAX: number = 32 * FRAGMENT_BYTES;

export interface FetchOptions {
  /** Called with the number of new bytes on the disk. */
  readonly onBytes: (bytes: number) => void;
  /** Called when a downloaded file is verified. */
  readonly onFile?: ((file: string) => void | Promise<void>) | undefined;
  readonly signal?: AbortSignal;
}

/**
 * Downloads the missing parts of the files and verifies each; files that are verified already
 * stay.
 * @throws FaultError the first one; valid parts are kept
 */
export async function fetchFiles(
  repository: HubRepository,
  store: HubStore,
  files: readonly HubFile[],
  { onBytes, onFile, signal }: FetchOptions,
): Promise<void> {
  const stop = new AbortController();
  // Each connection and each hashing listens to it.
  setMaxListeners(0, stop.signal);
  const failures: unknown[] = [];
  const fail = (error: unknown): void => {
    failures.push(error);
    stop.abort();
  };
  const onAbort = (): void => fail(signal?.reason);
  if (signal?.aborted) onAbort();
  signal?.addEventListener('abort', onAbort);
  const finishing: Promise<void>[] = [];
  const queue = rangesOf(store, files);
  const work = async (): Promise<void> => {
    for (;;) {
      const next = stop.signal.aborted ? undefined : await queue.next();
      if (next === undefined) return;
      const { file, range } = next;
      if (range !== undefined) {
        await fetchRange(repository, store, file, range, { onBytes, signal: stop.signal });
      }
      if (!next.done()) continue;
      finishing.push(
        store
          .finish(file, stop.signal)
          .then(() => onFile?.(file.file))
          .catch(fail),
      );
    }
  };
  try {
    await Promise.all(Array.from({ length: CONNECTIONS }, () => work().catch(fail)));
    await Promise.all(finishing);
  } finally {
    signal?.removeEventListener('abort', onAbort);
  }
  if (failures.length > 0) throw failures[0];
}

/** Downloads one range of whole fragments. */
export async function fetchRange(
  repository: HubRepository,
  store: HubStore,
  file: HubFile,
  range: HubRange,
  { onBytes, signal }: FetchOptions,
): Promise<void> {
  const buffer = new Uint8Array(Math.min(FRAGMENT_BYTES, range.bytes));
  const end = range.offset + range.bytes;
  let start = range.offset;
  let filled = 0;
  const take = async (part: Uint8Array): Promise<void> => {
    for (let taken = 0; taken < part.length; ) {
      const fragmentBytes = Math.min(FRAGMENT_BYTES, end - start);
      const piece = part.subarray(taken, taken + fragmentBytes - filled);
      buffer.set(piece, filled);
      taken += piece.length;
      filled += piece.length;
      if (filled < fragmentBytes) continue;
      await store.writeFragment(file, start / FRAGMENT_BYTES, buffer.subarray(0, filled));
      onBytes(filled);
      start += filled;
      filled = 0;
    }
  };
  await repository.read(file, range, take, signal);
}

interface QueuedRange {
  readonly file: HubFile;
  /** Undefined if the file only lacks its name. */
  readonly range: HubRange | undefined;
  /** Marks this range as complete; true if it was the file's last. */
  readonly done: () => boolean;
}

/** File by file, so that one is verified while the next is downloaded. */
function rangesOf(
  store: HubStore,
  files: readonly HubFile[],
): { next(): Promise<QueuedRange | undefined> } {
  async function* all(): AsyncGenerator<QueuedRange, undefined> {
    for (const file of files) {
      if (await store.isWhole(file)) continue;
      const ranges = await store.missing(file, RANGE_BYTES_MAX);
      let left = Math.max(1, ranges.length);
      const done = (): boolean => --left === 0;
      if (ranges.length === 0) yield { file, range: undefined, done };
      for (const range of ranges) yield { file, range, done };
    }
    return undefined;
  }
  const ranges = all();
  // The lanes share one generator, which answers them in order.
  return { next: async () => (await ranges.next()).value };
}
