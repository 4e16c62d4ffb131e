/**
 * Takes a calibration, the blocks of the outputs and the passes of later stages through the windows together.
 *
 * A single machine quantizes one window behind its calibration, so that the cores have work while that stores and reads:
 *
 *   calibration:  compute 1 │ store 1, read 2 │ compute 2 │ store 2, read 3 │ compute 3
 *   blocks:                 │ window 0             │      │ window 1             │
 */

import type { Measured } from '../pass/measure.ts';
import { BadChunks, type Calibrator } from './calibrator.ts';
import {
  endWindow,
  type OpenWindow,
  runTask,
  type SweepContext,
  sweep,
  type WindowTask,
} from './sweep.ts';
import type { WindowBlocks } from './window-blocks.ts';
import { verifyWeights } from './windows.ts';

interface WindowWork {
  readonly calibrator?: Calibrator | undefined;
  readonly blocks?: WindowBlocks | undefined;
  /** The passes of later stages, which share this sweep. */
  readonly ahead?: readonly WindowTask[];
}

// One is being quantized, one waits for that with its Gram matrices, and one is being calibrated.
const STAGGERED_WINDOWS = 3;

/** The loop of every run. @returns the reason if it has to restart */
export async function runWindows(
  context: SweepContext,
  { calibrator, blocks, ahead = [] }: WindowWork,
): Promise<BadChunks | undefined> {
  const firstRefined = context.windows.all.find((window) => blocks?.needsGram(window));
  const calibration = await calibrator?.createTask(firstRefined);
  const tasks = [calibration?.compute, calibration?.store, ...ahead, blocks].filter(
    (task) => task !== undefined,
  );
  const isStaggered = blocks !== undefined && context.windows.overlap === 'blocks';
  let passes = Promise.resolve();
  let computing: Promise<void> | undefined;
  let last: OpenWindow | undefined;

  const runPasses = async (open: OpenWindow, previous: OpenWindow | undefined): Promise<void> => {
    for (const task of open.due.filter((each) => each !== blocks)) {
      // The disk has space for the Gram matrices of two windows.
      if (task === calibration?.store) await previous?.earlier;
      const running = runTask(task, open);
      if (task === calibration?.compute) computing = running;
      await running;
    }
  };

  const runWindow = async (open: OpenWindow): Promise<void> => {
    const { window, homes, due, earlier } = open;
    const previous = last;
    last = open;
    passes = isStaggered ? passes.then(() => runPasses(open, previous)) : runPasses(open, previous);
    await passes;
    const planned = blocks && due.includes(blocks) ? await blocks.plan(window) : undefined;
    await earlier;
    if (isStaggered) await Promise.allSettled([computing]);
    if (planned) await blocks?.make(planned, homes);
    await endWindow(open);
    await calibration?.onQuantized(window);
  };

  try {
    await sweep(context, tasks, runWindow, isStaggered ? STAGGERED_WINDOWS : undefined);
    return undefined;
  } catch (error) {
    if (error instanceof BadChunks) return error;
    // If that fails too, the next run repeats the windows since the last checkpoint.
    await calibration?.checkpoint().catch(() => undefined);
    throw error;
  }
}

/** @param sweepOnce runs the calibrator's windows, with any work that shares them */
export async function calibrate(
  calibrator: Calibrator,
  sweepOnce = () => runWindows(calibrator, { calibrator }),
): Promise<Measured> {
  if (calibrator.cached !== undefined) return calibrator.cached;
  while (!calibrator.isFinished) {
    const bad = await sweepOnce();
    if (bad !== undefined) await calibrator.restart(bad);
  }
  await verifyWeights(calibrator.windows);
  return await calibrator.finish();
}
