/**
 * Measures or merges an importance matrix and writes it to a file.
 *
 *   MakeImatrixRequest ──▶ measured, read from files, or both added ──▶ .gguf or .dat
 */

import type { Report } from '../../../proto/events/events.ts';
import { noticeEvent } from '../../../proto/events/notices.ts';
import type { TensorInputs } from '../../../proto/formats/output-records.ts';
import type { CalibrationRequest, MakeImatrixRequest } from '../../../proto/requests/requests.ts';
import { checkRunRequest } from '../../core/calibration/check-request.ts';
import { missingSpace, type WrittenPart } from '../../core/estimate/disk-space.ts';
import { mergeMatrices } from '../../core/importance/merge-files.ts';
import { statisticsOf } from '../../core/importance/show-statistics.ts';
import { hideNames } from '../../core/importance/text-names.ts';
import { forwardOf } from '../../core/models/families.ts';
import { calibrationBytes, matrixBytes } from '../../core/run/disk-use.ts';
import { planPass } from '../../core/run/passes.ts';
import { ALL_LAYERS } from '../../core/run/windows.ts';
import type { Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { describeSource } from '../inputs/describe-source.ts';
import { reportRepository } from '../inputs/fetch-source.ts';
import { fingerprint } from '../inputs/fingerprint.ts';
import { openCalibration } from '../inputs/open-calibration.ts';
import { readMatrix } from '../inputs/read-imatrix.ts';
import { Homes } from '../pass/homes.ts';
import { type Measured, openMeasurement } from '../pass/measure.ts';
import { measuredOf, measureRequestOf } from '../pass/measure-source.ts';
import type { MeasureContext } from '../pass/prepare-measure.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { Calibrator } from '../windows/calibrator.ts';
import { openPassWindows } from '../windows/pass-windows.ts';
import { calibrate } from '../windows/window-loop.ts';
import { singleWindow } from '../windows/windows.ts';
import { checkMatrix } from './check-outputs.ts';
import {
  describeMove,
  findDisk,
  MoveWork,
  moveWork,
  requireSpace,
  undownloadedBytes,
  workersDownload,
} from './disk-space.ts';
import { requireMemory } from './imatrix/memory-use.ts';
import { writeImatrix } from './imatrix/write-imatrix.ts';
import { recordSingleOutput } from './output-records.ts';
import type { RunPorts } from './run-ports.ts';
import { digestMatrixInputs } from './tensor-inputs.ts';

/** @throws FaultError if the run cannot finish; the same request resumes the measurement */
export async function makeImatrix(
  request: MakeImatrixRequest,
  ports: RunPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  checkRunRequest(request);
  const startMs = ports.clock.now();
  const { out, showStatistics } = request;
  // Fails now, not after measuring, if this directory cannot be written or another run has it.
  if (out !== undefined) await (await ports.openOutputs(ports.splitPath(out).directory)).close();
  const files = [];
  for (const { path } of request.inFiles) {
    files.push(await readMatrix(ports.openFile, { path, file: ports.splitPath(path).file }));
  }
  const homes = new Homes({ ...ports, network: ports.network() }, report);
  const progress = new Progress(ports.clock, report);
  const context = { report, drain, progress, homes, resumes: false };
  const { calibration } = request;
  const place = { ...request, signal: drain };
  const source = calibration && (await ports.openSource(request.source, place));
  try {
    const { measured, inputs } =
      source && out !== undefined
        ? await measureAlone({ ...request, out, calibration }, source, ports, context)
        : {};
    homes.close(true);
    const matrix = files.length === 0 ? measured?.matrix : mergeMatrices(files, measured?.matrix);
    assert(matrix !== undefined, 'there is a text or a file');
    const { directory, file } = ports.splitPath(out ?? request.inFiles[0]?.path ?? '');
    const into = { directory, file, format: request.format, onConflict: onConflict(request) };
    const datasets =
      request.shareCalibration === true ? matrix.datasets : hideNames(matrix.datasets);
    const written = { ...matrix, datasets };
    if (out !== undefined) {
      const event = await writeImatrix(written, into, ports, measured?.measuredAt);
      await recordSingleOutput(out, inputs, ports);
      report(event);
    }
    if (showStatistics) report({ type: 'statistics', ...statisticsOf(file, matrix) });
    await measured?.forget();
    await source?.remote?.forget(false);
  } finally {
    homes.close(false);
    await source?.close();
  }
  report({ ...doneEvent(ports.clock, startMs), contribution: homes.provenance.contribution });
}

function onConflict({ overwrite }: MakeImatrixRequest): 'replace' | 'refuse' {
  return overwrite ? 'replace' : 'refuse';
}

async function measureAlone(
  request: MakeImatrixRequest & { readonly calibration: CalibrationRequest; readonly out: string },
  source: Source,
  ports: RunPorts,
  context: MeasureContext,
): Promise<{ readonly measured: Measured; readonly inputs: TensorInputs | undefined }> {
  const { report, progress, drain } = context;
  const { directory, file } = ports.splitPath(request.out);
  const described = await describeSource(source, request, ports, drain);
  reportRepository(source, report);
  for (const notice of described.notices) report(noticeEvent(notice));
  const { model, files } = described;
  const { calibration } = request;
  const forward = forwardOf(measuredOf(described));
  const text = await openCalibration(calibration, described.whole, ports, drain);
  const pass = planPass(forward, described.whole, calibration, text.calibration.chunks.length);
  requireMemory(pass, false, ports);
  const [data, out] = [
    await findDisk(ports.dataDirectory, ports),
    await findDisk(directory, ports),
  ];
  const isShared = workersDownload(request, source, ports);
  const downloadBytes = isShared ? 0 : await undownloadedBytes(source, described);
  const workers = ports.network()?.peers().length ?? 0;
  const listParts = (disk: WrittenPart['disk']): WrittenPart[] => [
    { name: 'download', bytes: downloadBytes, disk },
    { name: 'sums', bytes: calibrationBytes(pass, workers, ALL_LAYERS), disk },
    { name: 'matrix', bytes: matrixBytes(pass), disk: out },
  ];
  const isShort = missingSpace(listParts(data)) !== undefined;
  if (ports.movedWork === 'nothing' && data && out && isShort && !missingSpace(listParts(out))) {
    const why = describeMove(data, out, downloadBytes > 0);
    await moveWork(new MoveWork(why, directory, downloadBytes > 0), source);
  }
  const digests = await fingerprint(source, model, files, progress, drain);
  // The sum with other matrices also depends on those.
  const inputs =
    request.inFiles.length > 0
      ? undefined
      : digestMatrixInputs(calibration, { described, text }, digests, ports);
  if (!request.overwrite && inputs !== undefined)
    await checkMatrix({ directory, file }, text.calibration, async () => inputs, ports);
  const job = measureRequestOf(request, text, described, digests, source);
  const opened = await openMeasurement(job, { ...ports, network: ports.network() }, context);
  // Sums are stored there only by a measurement that has begun in one window.
  const isBegun = (await opened.prepared.files.list()).length > 0;
  const windows =
    isBegun || calibration.minExpertTokens !== undefined
      ? singleWindow
      : await openPassWindows({ source, described }, pass, ports, context);
  const calibrator = await Calibrator.open(opened, windows);
  if (calibrator.cached === undefined) requireSpace(listParts(data));
  const result = await calibrate(calibrator);
  const forget = () => result.forget().then(() => calibrator.drop());
  return { measured: { ...result, forget }, inputs };
}
