/** Defines work that goes through the windows of a run in order. */

import type { LayerWindow } from '../../core/run/windows.ts';
import type { RunWork } from '../../core/schedule/homes.ts';
import type { Load } from '../../core/schedule/task-costs.ts';
import type { Homes } from '../measure/homes.ts';

/** Each task records how far it has got, so a crash costs only the window in progress. */
export interface WindowTask {
  /** The tokens that it sends through each layer, which decide the layers' homes. */
  readonly tokens: number;
  /** The cost of quantizing a window, which also affects the layers' homes. */
  estimateBlocks?(window: LayerWindow): Pick<Load, 'work' | 'returnedBytes'>;
  /** False for a pass through finished files. */
  readonly readsSource: boolean;
  /** Whether it has yet to run this window. */
  needs(window: LayerWindow): boolean;
  /** Whether it has yet to refine anything there. */
  needsGram?(window: LayerWindow): boolean;
  run(window: LayerWindow): Promise<void>;
}

/** Work of later stages that needs the source. It is asked for only if it has to start early. */
export type LaterTasks = () => Promise<readonly WindowTask[]>;

export interface WindowWork {
  readonly window: LayerWindow;
  readonly tasks: readonly WindowTask[];
}

export interface WindowHomes {
  readonly homes: Homes;
  /** Those of the run's longest pass; none if it has no pass. */
  readonly layers: Pick<RunWork, 'layers' | 'mayCut'>;
}

/** The windows in which some task has work. */
export function findWork(
  windows: readonly LayerWindow[],
  tasks: readonly WindowTask[],
): WindowWork[] {
  return windows.flatMap((window) => {
    const own = tasks.filter((task) => task.needs(window));
    return own.length === 0 ? [] : { window, tasks: own };
  });
}

export async function runWindow(
  { window, tasks }: WindowWork,
  { homes, layers: all }: WindowHomes,
): Promise<void> {
  const tokens = tasks.reduce((sum, task) => sum + task.tokens, 0);
  const [blocks] = tasks.flatMap((task) => task.estimateBlocks?.(window) ?? []);
  const layers = all.layers.slice(0, window.to);
  await homes.inWindow({ ...all, layers, firstLayer: window.from, tokens, blocks }, async () => {
    for (const task of tasks) await task.run(window);
  });
}
