/** Computes the `quantd plan` estimate, which is a real run's initial time remaining. */

import { estimating, wholeSeconds } from '../../core/estimate/estimate-run.ts';
import { runWorkOf, taskSeconds } from '../../core/estimate/request.ts';
import { type ExpectedStage, stagesOfRun } from '../../core/estimate/time-left.ts';
import type { Passes } from '../../core/run/passes.ts';
import { describedWork } from '../../core/run/run-work.ts';
import type { RunWork } from '../../core/schedule/homes.ts';
import { inTurns } from '../../util/in-turns.ts';
import { benchmarkRun, planExpected } from './estimate.ts';
import type { Run } from './open-run.ts';

// Benchmarking the machine takes longer than quantizing a smaller source.
const SOURCE_BYTES_MIN = 32 * 1024 * 1024;
// With this much calibration text, a small source takes long too.
const TOKENS_MIN = 8192;

/** @param passes those that are still to run. @returns the work that layers are placed for */
export async function forecast(run: Run, passes: Passes): Promise<RunWork | undefined> {
  const { spec, described, windows, ports } = run;
  const { watch, clock } = ports;
  const sourceBytes = described.files.reduce((sum, { bytes }) => sum + bytes, 0);
  // Each download of a stream has a time remaining of its own.
  if (windows.deletesFiles) return undefined;
  const untimed = describedWork(spec, passes);
  if (watch === undefined || watch.forecast !== undefined) return untimed;
  if (sourceBytes < SOURCE_BYTES_MIN && (passes.calibration?.tokens ?? 0) < TOKENS_MIN)
    return untimed;
  const planned = await planExpected(run, { order: 'source' });
  // Benchmarking needs a file. A full disk only loses the time remaining; the run continues.
  const timed = await benchmarkRun(run, planned, passes).catch(() => undefined);
  if (timed === undefined) return untimed;
  const { request, crowding } = timed;
  const estimate = await inTurns(estimating(request), clock);
  watch.expect({
    estimate,
    stages: stagesOfRun(inRunOrder(run, estimate.stages), spec.isRelease),
    secondsOf: (task) => taskSeconds(task, request.costs),
    crowding: Math.max(1, crowding),
  });
  return runWorkOf(request);
}

/** A search comes first, and several windows quantize while they calibrate. */
export function inRunOrder({ windows }: Run, stages: readonly ExpectedStage[]): ExpectedStage[] {
  const named = (name: string): ExpectedStage[] => stages.filter(({ stage }) => stage === name);
  const [measure] = named('measure');
  if (measure === undefined) return [...stages];
  const joined = [measure, ...(windows.all.length > 1 ? named('quantize') : [])];
  const moved = [...named('search'), ...joined];
  const measuring = { stage: measure.stage, seconds: wholeSeconds(joined) };
  return stages.flatMap((stage) => {
    if (stage === measure) return [...named('search'), measuring];
    return moved.includes(stage) ? [] : stage;
  });
}
