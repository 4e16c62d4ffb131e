/** Takes a calibration, the blocks of the outputs and the passes of later stages through the windows together. */

import type { Measured, Reused } from '../measure/measure.ts';
import { BlocksQueue } from './blocks-queue.ts';
import type { BadChunks, Calibrator } from './calibrator.ts';
import { type SweepContext, sweep, type WindowTask } from './sweep.ts';
import type { WindowBlocks } from './window-blocks.ts';
import type { OpenCalibration } from './windowed-calibrator.ts';
import { verifyWeights } from './windows.ts';

interface WindowWork {
  readonly calibrator?: Calibrator | undefined;
  readonly blocks?: WindowBlocks | undefined;
  /** The passes of later stages, which share this sweep. */
  readonly ahead: readonly WindowTask[];
}

/** The loop of every run. @returns the reason if it has to restart */
export async function runWindows(
  context: SweepContext,
  { calibrator, blocks, ahead }: WindowWork,
): Promise<BadChunks | undefined> {
  const firstRefined = context.windows.all.find((window) => blocks?.needsGram(window));
  const calibration = await calibrator?.createTask(firstRefined);
  const tasks = [calibration, blocks, ...ahead].filter((task) => task !== undefined);
  const queue = blocks && new BlocksQueue(blocks);
  try {
    for await (const { window, due } of sweep(context, tasks)) {
      const calibrating = calibration && due.includes(calibration) ? calibration : undefined;
      const bad = await calibrating?.run(window);
      if (bad !== undefined) return bad;
      const refining = await queue?.advance();
      await calibrating?.store(window, refining);
      if (blocks && due.includes(blocks)) queue?.add(window);
      if (!quantizesInBackground(context)) await queue?.finish();
      for (const task of ahead.filter((each) => due.includes(each))) await task.run(window);
    }
    await queue?.finish();
    return undefined;
  } finally {
    await queue?.settle();
  }
}

/** A worker that has joined since the start can only help before a window's homes end. */
function quantizesInBackground({ windows, homes }: SweepContext): boolean {
  return windows.overlaps === true && !homes.hasWorkers;
}

export async function calibrate(
  calibration: OpenCalibration,
  ahead: readonly WindowTask[],
): Promise<Measured | Reused> {
  const { calibrator, cached } = calibration;
  while (cached === undefined && !calibrator.isFinished) {
    const bad = await runWindows(calibration, { calibrator, ahead });
    if (bad !== undefined) await calibrator.restart(bad);
  }
  if (cached !== undefined) return cached;
  await verifyWeights(calibration.windows);
  return await calibrator.finish();
}
