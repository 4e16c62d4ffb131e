/**
 * Space for the sums of layers whose Gram matrices are too large for the offered memory.
 *
 *   a mapped file for the current group, and one for all groups so far ──▶ the system keeps in memory only what fits
 */

import { sumsBytes } from '../../core/importance/statistics.ts';
import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { PageOut } from '../../ports/index.ts';

// Of the offered memory, for each of the two copies.
const MEMORY_SHARE = 1 / 4;

/** The size of each copy; 0 if the sums stay in memory. */
export function pagedSumsBytes({ statistics }: MeasuredModel, memoryBytes: number): number {
  const largest = Math.max(...statistics.map(sumsBytes));
  return largest > MEMORY_SHARE * memoryBytes ? largest : 0;
}

export class PagedSums {
  readonly #bytes: number;
  readonly #pageOut: PageOut;
  /** Reused in every step, since only the garbage collector deletes such a file. */
  readonly #files = new Map<string, Promise<Float32Array>>();

  constructor(bytes: number, pageOut: PageOut) {
    this.#bytes = bytes;
    this.#pageOut = pageOut;
  }

  /** Valid until the same name is asked for again. */
  async zeros(name: string, bytes: number): Promise<Uint8Array> {
    const file =
      this.#files.get(name) ??
      this.#pageOut(new Float32Array(this.#bytes / Float32Array.BYTES_PER_ELEMENT));
    this.#files.set(name, file);
    return new Uint8Array((await file).buffer, 0, bytes).fill(0);
  }
}
