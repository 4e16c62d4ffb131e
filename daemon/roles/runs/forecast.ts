/** Computes the `quantd plan` estimate, which is a real run's initial time remaining. */

import { estimating } from '../../core/estimate/estimate-run.ts';
import { runWorkOf, taskSeconds } from '../../core/estimate/request.ts';
import { stagesOfRun } from '../../core/estimate/time-left.ts';
import { gramOf } from '../../core/importance/gram.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { planning } from '../../core/plan/plan.ts';
import { inTurns } from '../../util/in-turns.ts';
import { modelRead } from '../inputs/describe-source.ts';
import { plannedGram } from '../measure/measure-source.ts';
import { type EstimatedRun, estimateRequest } from './estimate.ts';
import { mixesOf } from './preflight.ts';
import type { Run } from './run-ports.ts';

// Benchmarking the machine takes longer than quantizing a smaller source.
const SOURCE_BYTES_MIN = 32 * 1024 * 1024;
// With this much calibration text, a small source takes long too.
const TOKENS_MIN = 8192;

/** Only the first call of a run counts. */
export async function forecast(
  run: Run,
  importance: Importance | undefined,
  calibration?: EstimatedRun['calibration'],
): Promise<void> {
  const { described, ports } = run;
  const { watch, sha256, selfTests, clock, spentSeconds } = ports;
  const sourceBytes = described.files.reduce((sum, { bytes }) => sum + bytes, 0);
  // A stream is one stage, which has its own time remaining.
  if (run.streaming !== undefined) return;
  if (watch === undefined || watch.forecast !== undefined) return;
  const tokens = calibration === undefined ? 0 : calibration.chunks * calibration.request.ctx;
  if (sourceBytes < SOURCE_BYTES_MIN && tokens < TOKENS_MIN) return;
  const outputs = [...run.outputsWith(importance), ...mixesOf(run, importance)];
  const fileDigests = new Map(described.files.map(({ file }) => [file, 'not read']));
  const measuring = run.request.kind === 'quantize' ? run.request.calibration : undefined;
  const wanted = {
    tensors: modelRead(described).tensors,
    outputs,
    importance: importance?.tensors,
    gramOf: gramOf(measuring?.moments ? plannedGram(described, measuring) : []),
  };
  const plan = await inTurns(
    planning({ ...wanted, sha256, selfTests, order: 'source', fileDigests }),
    clock,
  );
  const [startMs, spent] = [clock.now(), spentSeconds().process];
  // Benchmarking needs a file. A full disk only loses the time remaining; the run continues.
  const request = await estimateRequest({ ...run, outputs, plan, calibration }).catch(
    () => undefined,
  );
  if (request === undefined) return;
  const crowding = (clock.now() - startMs) / 1000 / (spentSeconds().process - spent);
  run.homes.work = runWorkOf(request);
  const estimate = await inTurns(estimating(request), clock);
  watch.expect({
    estimate,
    stages: stagesOfRun(estimate.stages, run.isRelease),
    secondsOf: (task) => taskSeconds(task, request.costs),
    crowding: Math.max(1, crowding),
  });
}
