/**
 * Reads or measures the importance matrix for the outputs of a run.
 *
 *   QuantizeRequest ──▶ openImatrix, or measureSource + writeImatrix ──▶ Weighed  (read next: run.ts)
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { WrittenPart } from '../../core/estimate/disk-space.ts';
import type { Importance } from '../../core/importance/importance.ts';
import type { ImportanceMatrix } from '../../core/importance/importance-matrix.ts';
import { datasetsOf, hideNames, matrixName } from '../../core/importance/text-names.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { openCalibration, reportCalibration } from '../inputs/open-calibration.ts';
import { openImatrix, useMatrix } from '../inputs/open-imatrix.ts';
import type { GramStore } from '../measure/gram-store.ts';
import type { Measured } from '../measure/measure.ts';
import {
  checkRunnable,
  measureSource,
  plannedGram,
  unmeasuredMatrix,
} from '../measure/measure-source.ts';
import type { BeginningMeasurement } from '../measure/prepare-measure.ts';
import type { EstimatedRun } from './estimate.ts';
import { forecast } from './forecast.ts';
import { isSearched, measuringParts, preflight, requireSpace, searchParts } from './preflight.ts';
import type { Run, RunPorts } from './run-ports.ts';
import { checkImatrixPlace, writeImatrix } from './write-imatrix.ts';

/** The importance for the outputs, and what is left of a measurement. */
export interface Weighed {
  readonly importance: Importance | undefined;
  readonly measured?: Measured;
  readonly moments?: GramStore;
  /** What was reported about the calibration and its matrix, for the card of a release. */
  readonly facts?: readonly RunEvent[];
  /** In a dry run, the Gram matrices that would be measured. */
  readonly unmeasured?: readonly LockedGram[];
  /** In a dry run, the calibration that would be measured. */
  readonly calibration?: EstimatedRun['calibration'];
}

const NO_TEXT = { datasets: [], chunks: [], chunkTokens: 0 };

/** @throws FaultError if the file is wrong or the measurement cannot end */
export async function importanceOf(run: Run): Promise<Weighed> {
  const { request, described, source, place, ports, report, progress, drain } = run;
  if (request.kind !== 'quantize') return { importance: undefined };
  const { model } = described;
  const { calibration, imatrix, dryRun } = request;
  checkRunnable(request, described);
  if (imatrix !== undefined) return { importance: await given(run, request, imatrix) };
  if (calibration === undefined) return { importance: undefined };
  if (dryRun) {
    const opened = await openCalibration(calibration, model, ports, drain);
    const chunks = reportCalibration(opened, report);
    const isNamed = request.shareCalibration === true || calibration.default;
    const named = { ...opened.calibration, datasets: datasetsOf(opened.files, isNamed) };
    const matrix = unmeasuredMatrix(described, calibration, named);
    // Nothing is measured, so notices about experts without tokens would mean all of them.
    const importance = { ...(await use(matrix, request, described, ports)), notices: [] };
    const unmeasured = plannedGram(described, calibration);
    return { importance, unmeasured, calibration: { request: calibration, chunks } };
  }
  const calibrated = { ...request, calibration };
  // A search needs the whole source on this machine.
  const resumes = !isSearched(request);
  const context = { report, progress, drain, resumes, homes: run.homes };
  const matrices = ports.offloading?.matrices;
  // A run that starts again finds its own file, which may have withdrawn sums.
  const overwrite = request.overwrite || (matrices?.size ?? 0) > 0;
  const file = matrixName(described.name);
  const into = { directory: place, file, format: 'gguf', overwrite } as const;
  // The outputs as they will be; only the values of their imatrix are still unknown.
  const blank = unmeasuredMatrix(described, calibration, NO_TEXT);
  const unmeasured = await use(blank, request, described, ports);
  const parts = await checkWith(run, unmeasured);
  const onBegin = async (measurement: BeginningMeasurement): Promise<void> => {
    await checkImatrixPlace(into, measurement.calibration, ports);
    requireSpace([...parts, ...(await measuringParts(place, measurement, ports))]);
    const chunks = measurement.calibration.chunks.length;
    await forecast(run, unmeasured, { request: calibration, chunks });
  };
  const fileDigests = await run.digests();
  if (!resumes) await fetchSource(source, described, progress, drain);
  const measured = await measureSource(calibrated, described, fileDigests, source, {
    ports,
    context,
    onBegin,
  });
  const { matrix, measuredAt, moments } = measured;
  try {
    const written = await writeImatrix(matrix, into, ports, measuredAt);
    matrices?.add(written.sha256);
    report(written);
    const importance = await use(matrix, request, described, ports);
    const facts = [...measured.events, written];
    if (measured.measuredAt !== undefined) return { importance, moments, facts };
    if (resumes) return { importance, moments, facts, measured };
    await measured.forget();
    return { importance, moments, facts, measured: { ...measured, forget: async () => undefined } };
  } catch (error) {
    if (measured.measuredAt === undefined) await measured.chains?.end(false);
    throw error;
  }
}

async function given(
  run: Run,
  request: QuantizeRequest,
  file: NonNullable<QuantizeRequest['imatrix']>,
): Promise<Importance> {
  const { described, ports } = run;
  const read = await openImatrix(
    { ...file, filters: filtersOf(request) },
    described.model.tensors,
    ports,
  );
  // The tool whose header is being imitated writes the names.
  const isNamed = request.shareCalibration ?? request.compat !== undefined;
  const importance = isNamed ? read : withoutNames(read, described);
  if (isSearched(request) && !request.dryRun) await checkWith(run, importance);
  return importance;
}

async function checkWith(run: Run, importance: Importance): Promise<readonly WrittenPart[]> {
  const searching = await searchParts(run, importance);
  const parts = [...(await preflight(run, run.outputsWith(importance))), ...searching];
  requireSpace(parts);
  return parts;
}

function filtersOf({ includeWeights, excludeWeights }: QuantizeRequest) {
  return { include: includeWeights, exclude: excludeWeights };
}

function withoutNames(importance: Importance, { name }: DescribedSource): Importance {
  const file = matrixName(name, importance.file);
  const { dataset, given: typed } = importance;
  return { ...importance, file, given: file, typed, dataset: dataset && hideNames([dataset])[0] };
}

function use(
  matrix: ImportanceMatrix,
  request: QuantizeRequest,
  described: DescribedSource,
  ports: RunPorts,
): Promise<Importance> {
  const file = matrixName(described.name);
  const wanted = { file, given: file, filters: filtersOf(request) };
  return useMatrix(matrix, wanted, described.model.tensors, ports);
}
