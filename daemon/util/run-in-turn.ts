/**
 * Loads and runs items in order, with a bound on how many are loaded and how many run at a time.
 *
 *   load 0 ──▶ run 0 ──┐ frees the space
 *   load 1 ──▶ run 1   └─▶ load 2 ──▶ run 2
 */

export interface Turns<Item> {
  /** How many items may be loading, loaded or running. */
  readonly loadedMax: number;
  readonly runningMax: number;
  /** It is called in order, but does not wait for the load before. Its error waits until its item is due. */
  load?(item: Item, signal: AbortSignal, index: number): Promise<void>;
  /** No later item starts before this has finished. */
  begin?(index: number): Promise<void>;
  /** @param earlier settles when the items before it have ended, and rejects if one of them has failed */
  run(item: Item, earlier: Promise<void>, index: number): Promise<void>;
}

/** Settles only when nothing loads or runs any more. @throws the error of the first item that failed */
export async function runInTurn<Item>(
  items: readonly Item[],
  { loadedMax, runningMax, load, begin, run }: Turns<Item>,
  drain?: AbortSignal,
): Promise<void> {
  const stop = new AbortController();
  const signal = AbortSignal.any(drain ? [drain, stop.signal] : [stop.signal]);
  const loads: Promise<void>[] = [];
  const ends: Promise<void>[] = [];
  const loadNext = (): void => {
    const item = items[loads.length];
    if (item === undefined || signal.aborted) return;
    const loading = load?.(item, signal, loads.length) ?? Promise.resolve();
    loading.catch(() => undefined);
    loads.push(loading);
  };
  const start = async (item: Item, index: number): Promise<void> => {
    const earlier = ends.at(-1) ?? Promise.resolve();
    try {
      await run(item, earlier, index);
    } catch (error) {
      stop.abort(error);
      throw error;
    } finally {
      await earlier;
    }
    loadNext();
  };
  try {
    for (const _ of items.slice(0, loadedMax)) loadNext();
    for (const [index, item] of items.entries()) {
      await ends[index - Math.min(runningMax, loadedMax)];
      await loads[index];
      signal.throwIfAborted();
      await begin?.(index);
      const ended = start(item, index);
      ended.catch(() => undefined);
      ends.push(ended);
    }
  } finally {
    stop.abort();
    await Promise.allSettled(loads);
    await ends.at(-1);
  }
}
