/**
 * Downloads a source that stays in the order in which a run needs it, so that computing can start early.
 *
 *   groups of ranges ──▶ their fragments, in parts/<file>.part ──▶ readable;  a complete part ──▶ hashed
 *
 * No file gets its name here, because Windows cannot rename a file that a pass has mapped.
 */

import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import {
  type Batch,
  type FetchOptions,
  fetchRange,
  RANGE_BYTES_MAX,
  runBatches,
} from './hub-fetch.ts';
import type { HubFile } from './hub-file.ts';
import type { HubRange, HubRepository } from './hub-repository.ts';
import type { HubStore } from './hub-store.ts';
import type { FileRange, PlacedRanges } from './placed-ranges.ts';

export interface Downloads {
  readonly repository: HubRepository;
  readonly store: HubStore;
  readonly placed: PlacedRanges;
}

/** Downloads the groups in order. None of their files may be complete. */
export async function prefetchRanges(
  { repository, store, placed }: Downloads,
  groups: readonly (readonly FileRange[])[],
  { onBytes, signal }: FetchOptions,
  onGroup: (index: number) => void,
): Promise<void> {
  /** The missing fragments of each file that no request covers yet. */
  const unrequested = new Map<string, Map<number, HubRange>>();

  async function* request(range: FileRange): AsyncGenerator<Batch> {
    const file = repository.file(range.file);
    const missing =
      unrequested.get(range.file) ?? byOffset(await store.missing(file, FRAGMENT_BYTES));
    unrequested.set(range.file, missing);
    const requests = takeFragments(missing, range).map((part) => (stop: AbortSignal) => {
      return fetchRange(repository, store, file, part, { onBytes, signal: stop });
    });
    const isLast = requests.length > 0 && missing.size === 0;
    yield { requests, finish: async (stop) => isLast && (await hash(file, stop)) };
  }

  async function hash(file: HubFile, stop: AbortSignal): Promise<void> {
    await placed.pin(file.file, await store.commitPart(file), () => store.remove(file));
    await store.hashPart(file, stop);
  }

  /** Bytes that are used must survive a crash, since those are the ones that have to be hashed. */
  async function publish(index: number): Promise<void> {
    for (const range of groups[index] ?? []) {
      const path = await store.commitPart(repository.file(range.file));
      placed.add(range, { path, offset: range.offset });
    }
    onGroup(index);
  }

  async function* listBatches(): AsyncGenerator<Batch> {
    for (const [index, ranges] of groups.entries()) {
      for (const range of ranges) yield* request(range);
      yield { requests: [], finish: () => publish(index) };
    }
  }

  await runBatches(listBatches(), repository.connections, signal);
}

function byOffset(fragments: readonly HubRange[]): Map<number, HubRange> {
  return new Map(fragments.map((fragment) => [fragment.offset, fragment]));
}

/** Removes the fragments that the range touches, and joins them into requests. */
function takeFragments(missing: Map<number, HubRange>, { offset, bytes }: HubRange): HubRange[] {
  const requests: { offset: number; bytes: number }[] = [];
  for (let at = offset - (offset % FRAGMENT_BYTES); at < offset + bytes; at += FRAGMENT_BYTES) {
    const fragment = missing.get(at);
    if (fragment === undefined) continue;
    missing.delete(at);
    const last = requests.at(-1);
    if (last && last.offset + last.bytes === at && last.bytes < RANGE_BYTES_MAX)
      last.bytes += fragment.bytes;
    else requests.push({ ...fragment });
  }
  return requests;
}
