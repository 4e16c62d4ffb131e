/**
 * Goes through the windows in which some task has work: fetches the weights of each, and gives its layers homes.
 *
 * Where the strategy allows it, a cluster runs two windows at once. Each pass then takes a chunk into the later window as
 * soon as the chunk has left the earlier one:
 *
 *   window 1:  calibrate ──▶ quantize
 *   window 2:     calibrate ──────▶ quantize
 *   window 3:                        calibrate ──▶ quantize
 */

import { ALL_LAYERS, type LayerWindow } from '../../core/run/windows.ts';
import { type Load, noLoad } from '../../core/schedule/task-costs.ts';
import type { Homes } from '../pass/homes.ts';
import { singleWindow, type WindowRunner, type Windows } from './windows.ts';

/** Each task records its progress, so a crash costs only the windows that are running. */
export interface WindowTask {
  /** The tokens that it sends through each layer, which decide the layers' homes. */
  readonly tokens: number;
  /** The cost of quantizing a window, which also affects the layers' homes. */
  estimateBlocks?(window: LayerWindow): Pick<Load, 'work' | 'returnedBytes'>;
  /** A pass through finished files does not read the source. */
  readonly readsSource: boolean;
  /** Whether it has yet to run this window. */
  needs(window: LayerWindow): boolean;
  /** @param homes the homes of this window's layers */
  run(window: LayerWindow, homes: Homes): Promise<void>;
  /** Records that the window is done. It is called in the order of the windows. */
  commit?(window: LayerWindow): Promise<void>;
}

export interface SweepContext {
  readonly windows: Windows;
  readonly homes: Homes;
  /** Whether these tasks need each window to end before the next one starts. */
  readonly isSerial?: boolean;
}

export interface OpenWindow {
  readonly window: LayerWindow;
  readonly homes: Homes;
  readonly due: readonly WindowTask[];
  /** Resolves when the windows before it have ended. */
  readonly earlier: Promise<void>;
}

/** Once a home has been lost with its Gram matrices, the coordinator copies them, and has space for one window of them. */
function isPipelined({ windows, homes, isSerial }: SweepContext): boolean {
  return windows.overlap === 'all' && !isSerial && !homes.provenance.hasLostGram;
}

/** Calls `run` for each window that has work. Its weights can be read, and its homes last, until that call ends. */
export async function sweep(
  context: SweepContext,
  tasks: readonly WindowTask[],
  run: (open: OpenWindow) => Promise<void>,
  runningMax = isPipelined(context) ? 2 : 1,
): Promise<void> {
  const { windows, homes } = context;
  if (windows.early) await sweep({ windows: windows.early, homes }, tasks, run, runningMax);
  const work = new Map(windows.all.map((each) => [each, tasks.filter((task) => task.needs(each))]));
  const wanted = windows.all.filter((window) => work.get(window)?.length);
  const readsSource = [...work.values()].flat().some((task) => task.readsSource);
  const isPipeline = isPipelined(context);
  const purpose = tasks.some((task) => task.estimateBlocks) ? 'outputs' : 'search';
  const runWindow: WindowRunner['run'] = async (window, earlier) => {
    const due = work.get(window) ?? [];
    // A single window keeps the homes of the whole run.
    if (window === ALL_LAYERS) return await run({ window, homes, due, earlier });
    const passes = {
      layers: windows.pass?.layers.slice(0, window.to) ?? [],
      mayCut: (boundary: number) => windows.pass?.model.boundaries[boundary] !== undefined,
      firstLayer: window.from,
      scoreTokens: due.reduce((sum, task) => sum + task.tokens, 0),
    };
    const [blocks = noLoad()] = due.flatMap((task) => task.estimateBlocks?.(window) ?? []);
    if (window === wanted[0]) homes.close(true);
    const own = homes.openWindow(passes, blocks, isPipeline ? earlier : undefined);
    await run({ window, homes: own, due, earlier });
    own.close(true);
  };
  const fetching = readsSource ? windows : singleWindow;
  await fetching.fetch(wanted, purpose, { run: runWindow, runningMax });
  // An interrupted run may have left no window to fetch.
  await windows.verify?.();
}

/** Within a window, the tasks run in the given order. @throws FaultError; the same tasks resume */
export async function runTasks(context: SweepContext, tasks: readonly WindowTask[]): Promise<void> {
  await sweep(context, tasks, async (open) => {
    for (const task of open.due) await runTask(task, open);
    await endWindow(open);
  });
}

/** A pipelined window commits its tasks when it ends, because they may have results at homes that can still be lost. */
export async function runTask(
  task: WindowTask,
  { window, homes }: Pick<OpenWindow, 'window' | 'homes'>,
): Promise<void> {
  await task.run(window, homes);
  if (homes.earlierWindow === undefined) await task.commit?.(window);
}

export async function endWindow({ window, homes, due, earlier }: OpenWindow): Promise<void> {
  await earlier;
  if (homes.earlierWindow !== undefined) for (const task of due) await task.commit?.(window);
}
