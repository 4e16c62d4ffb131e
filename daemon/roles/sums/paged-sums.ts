/**
 * Adds up the sums of a window as its groups finish, in mapped files if they are too large for the offered memory.
 *
 *   a mapped file for the current group, and one for all groups so far ──▶ the system keeps in memory only what fits
 *
 * They are not durable, so a crash costs the window in progress.
 */

import type { MeasuredModel } from '../../core/models/forward/measured-model.ts';
import type { Kernels, PageOut } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { returnBuffer, takeOverBuffer } from '../../util/buffer-pool.ts';
import { Deferred } from '../../util/deferred.ts';
import { Mutex } from '../../util/mutex.ts';
import { addSums } from '../shared/add-sums.ts';

export class PagedSums {
  readonly #statistics: MeasuredModel['statistics'];
  readonly #kernels: Pick<Kernels, 'addGram'>;
  readonly #bytes: number;
  readonly #pageOut: PageOut | undefined;
  /** Reused in every window, since only the garbage collector deletes such a file. */
  readonly #files = new Map<string, Promise<Float32Array>>();
  readonly #totals = new Map<number, Uint8Array>();
  readonly #lastGroups = new Map<number, Uint8Array>();
  readonly #turns = new Mutex();
  #firstLayer = 0;

  /** @param bytes of the largest layer's sums; 0 to keep them in memory */
  constructor(
    { statistics }: MeasuredModel,
    bytes: number,
    pageOut: PageOut | undefined,
    kernels: Pick<Kernels, 'addGram'>,
  ) {
    this.#kernels = kernels;
    this.#statistics = statistics;
    this.#bytes = bytes;
    this.#pageOut = bytes > 0 ? pageOut : undefined;
  }

  /** Starts a window; the sums of the previous one become invalid. */
  start(firstLayer: number): void {
    this.#firstLayer = firstLayer;
    for (const total of this.#totals.values()) returnBuffer(total);
    this.#totals.clear();
    this.#lastGroups.clear();
  }

  /** Gives zeros for the sums of one group; undefined if those count against the offered memory. */
  get allocate(): ((layer: number, bytes: number) => Promise<Uint8Array>) | undefined {
    const pageOut = this.#pageOut;
    return (
      pageOut && (async (layer, bytes) => (await this.#map(pageOut, 'group', layer, bytes)).fill(0))
    );
  }

  /** Gram matrices are added in the order of the groups, so each group computes when the one before has ended. */
  queueGroup(): { readonly begun: Promise<void>; readonly end: () => void } {
    const [begun, ended] = [new Deferred<void>(), new Deferred<void>()];
    void this.#turns.run(() => {
      begun.resolve();
      return ended.promise;
    });
    return { begun: begun.promise, end: ended.resolve };
  }

  /** In the order of the groups. The first group's sums become the total, and are not copied. */
  async add(layer: number, sums: Uint8Array): Promise<void> {
    const total = this.#totals.get(layer);
    if (total !== undefined)
      return addSums(this.#statistics[layer] ?? [], total, sums, this.#kernels);
    const copy = this.#pageOut && (await this.#map(this.#pageOut, 'total', layer, sums.length));
    copy?.set(sums);
    this.#totals.set(layer, copy ?? takeOverBuffer(sums));
  }

  /** The last group is added only by `total`, so that the pass can end and other work can start. */
  addLast(layer: number, sums: Uint8Array): void {
    this.#lastGroups.set(layer, takeOverBuffer(sums));
  }

  async total(layer: number): Promise<Uint8Array> {
    const last = this.#lastGroups.get(layer);
    this.#lastGroups.delete(layer);
    if (last !== undefined) {
      await this.add(layer, last);
      returnBuffer(last);
    }
    const total = this.#totals.get(layer);
    assert(total !== undefined, `layer ${layer} has been measured`);
    return total;
  }

  async #map(pageOut: PageOut, copy: string, layer: number, bytes: number): Promise<Uint8Array> {
    const name = `${copy} ${layer - this.#firstLayer}`;
    const file =
      this.#files.get(name) ??
      pageOut(new Float32Array(this.#bytes / Float32Array.BYTES_PER_ELEMENT));
    this.#files.set(name, file);
    return new Uint8Array((await file).buffer, 0, bytes);
  }
}
