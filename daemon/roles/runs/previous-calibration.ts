/**
 * Makes a repeated command keep the calibration of the imatrix that it produced earlier.
 *
 * Two options changed their meaning after 0.2.0: `--calibration default` became another text, and data sets
 * (conversations, later CSV too) are no longer measured as plain text. `--overwrite` measures with today's meaning.
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { CalibrationRequest, RunRequest } from '../../../proto/requests/requests.ts';
import { defaultDataset } from '../../core/importance/text-names.ts';
import { withMatrix } from '../inputs/read-imatrix.ts';
import { outputFaults } from '../shared/faults.ts';
import type { RunPorts } from './run-ports.ts';

interface Calibrated {
  readonly calibration?: CalibrationRequest | undefined;
  readonly overwrite: boolean;
}

/** The request with `default-1` in place of `default`, if the matrix at `path` was measured with that text. */
export async function keepDefaultText<Request extends Calibrated>(
  request: Request,
  path: string,
  { openFile }: Pick<RunPorts, 'openFile'>,
  report: Report,
): Promise<Request> {
  if (request.overwrite || !request.calibration?.default) return request;
  const { mixed, ...calibration } = request.calibration;
  if (!mixed) return request;
  const datasets = await withMatrix(openFile, { path, file: path }, async ({ index }) => {
    return index.datasets;
  }).catch((error: unknown) => {
    if (error instanceof FaultError) return [];
    throw error;
  });
  if (datasets.join() !== defaultDataset({ mixed: false })) return request;
  const text = `${path} was measured with --calibration default-1 and keeps that text; add --overwrite to use the current default`;
  report({ type: 'notice', text });
  return { ...request, calibration };
}

/**
 * Runs the request; if its data sets do not give the existing matrix, runs it again with them as plain text.
 * A matrix does not say how its texts were read, so only its numbers can tell.
 */
export async function keepPlainText(
  request: RunRequest,
  report: Report,
  run: (request: RunRequest, report: Report) => Promise<void>,
): Promise<void> {
  const { kind } = request;
  if (kind !== 'imatrix' && kind !== 'quantize' && kind !== 'release') return run(request, report);
  const { calibration } = request;
  if (!calibration?.recognize || calibration.default) return run(request, report);
  let isMeasuringChats = false;
  try {
    await run(request, (event) => {
      if (event.type === 'calibration') isMeasuringChats = event.files.some(({ chat }) => chat);
      if (event.type === 'imatrix') isMeasuringChats = false;
      report(event);
    });
  } catch (error) {
    const isOtherMatrix = error instanceof FaultError && error.kind === outputFaults.otherPlan;
    if (!isOtherMatrix || !isMeasuringChats) throw error;
    const text =
      'the existing imatrix does not match this data set: retrying as plain text (--no-chat), as earlier versions read it';
    report({ type: 'notice', text });
    await run({ ...request, calibration: { ...calibration, recognize: false } }, report);
  }
}
