/** Goes through the windows in which some task has work: fetches the weights of each, and gives its layers homes. */

import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import type { Load } from '../../core/schedule/task-costs.ts';
import type { Homes } from '../measure/homes.ts';
import type { Windows } from './windows.ts';

/** Each task records its progress, so a crash costs only the current window. */
export interface WindowTask<Result = void> {
  /** The tokens that it sends through each layer, which decide the layers' homes. */
  readonly tokens: number;
  /** The cost of quantizing a window, which also affects the layers' homes. */
  estimateBlocks?(window: LayerWindow): Pick<Load, 'work' | 'returnedBytes'>;
  /** A pass through finished files does not read the source. */
  readonly readsSource: boolean;
  /** Whether it has yet to run this window. */
  needs(window: LayerWindow): boolean;
  run(window: LayerWindow): Promise<Result>;
}

export interface SweepContext {
  readonly windows: Windows;
  readonly homes: Homes;
}

/** Yields each window with the tasks that are due there. Its weights can be read until the next one is requested. */
export async function* sweep<Task extends WindowTask<unknown>>(
  { windows, homes }: SweepContext,
  tasks: readonly Task[],
): AsyncGenerator<{ readonly window: LayerWindow; readonly due: readonly Task[] }> {
  if (windows.early !== undefined) yield* sweep({ windows: windows.early, homes }, tasks);
  const work = new Map(windows.all.map((each) => [each, tasks.filter((task) => task.needs(each))]));
  const wanted = windows.all.filter((window) => work.get(window)?.length);
  const readsSource = [...work.values()].flat().some((task) => task.readsSource);
  const purpose = tasks.some((task) => task.estimateBlocks) ? 'outputs' : 'search';
  for await (const window of readsSource ? windows.fetch(wanted, purpose) : wanted) {
    const due = work.get(window) ?? [];
    // A single window keeps the homes of the whole run.
    if (window === ALL_LAYERS) return yield { window, due };
    homes.enterWindow({
      layers: windows.layers.layers.slice(0, window.to),
      mayCut: windows.layers.mayCut,
      firstLayer: window.from,
      tokens: due.reduce((sum, task) => sum + task.tokens, 0),
      blocks: due.flatMap((task) => task.estimateBlocks?.(window) ?? [])[0],
    });
    try {
      yield { window, due };
      homes.close(true);
    } finally {
      homes.leaveWindow();
    }
  }
  // An interrupted run may have left no window to fetch.
  await windows.verify?.();
}

/** Within a window, the tasks run in the given order. @throws FaultError; the same tasks resume */
export async function runTasks(context: SweepContext, tasks: readonly WindowTask[]): Promise<void> {
  for await (const { window, due } of sweep(context, tasks)) {
    for (const task of due) await task.run(window);
  }
}
