/** Estimates how many weights stay in the page cache. */

import { totalBytes } from './byte-ranges.ts';
import type { LayerWindow } from './windows.ts';

/** When a window is downloaded or read: piece by piece as it is used, as a whole first, or while the one before it runs. */
export type Loading = 'on-demand' | 'before-use' | 'ahead';

// The share of the memory in which the page cache can be expected to keep weights.
const CACHE_SHARE = 1 / 2;
// Windows that wait for their turn get less, since sums, activations and blocks pass through the cache meanwhile.
const WAITING_SHARE = 1 / 4;

export function fitsInCache(bytes: number, totalMemoryBytes: number): boolean {
  return bytes <= CACHE_SHARE * totalMemoryBytes;
}

export function chooseLoading(windows: readonly LayerWindow[], totalMemoryBytes: number): Loading {
  if (countCachedWindows(windows, totalMemoryBytes) >= 2) return 'ahead';
  return fitsInCache(medianWindowBytes(windows), totalMemoryBytes) ? 'before-use' : 'on-demand';
}

export function countCachedWindows(
  windows: readonly LayerWindow[],
  totalMemoryBytes: number,
): number {
  return Math.floor((WAITING_SHARE * totalMemoryBytes) / medianWindowBytes(windows));
}

/** The first window is larger, since it also has the embeddings. */
function medianWindowBytes(windows: readonly LayerWindow[]): number {
  const sizes = windows.map(({ ranges }) => totalBytes(ranges)).sort((a, b) => a - b);
  return sizes[Math.floor(sizes.length / 2)] ?? 0;
}
