/**
 * Reads or measures the importance matrix for the outputs of a run.
 *
 *   QuantizeRequest ──▶ openImatrix, or measure + writeImatrix ──▶ Weighed  (read next: run.ts)
 */

import { compatVersionOf } from '../../../proto/corrections.ts';
import type { RunEvent } from '../../../proto/events/events.ts';
import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import type { CalibrationRequest, QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { WrittenPart } from '../../core/estimate/disk-space.ts';
import type { Importance } from '../../core/importance/importance.ts';
import type { ImportanceMatrix } from '../../core/importance/importance-matrix.ts';
import { datasetsOf, hideNames, matrixName } from '../../core/importance/text-names.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { openCalibration, reportCalibration } from '../inputs/open-calibration.ts';
import { openImatrix, useMatrix } from '../inputs/open-imatrix.ts';
import type { GramStore } from '../measure/gram-store.ts';
import { type Measured, measure, type Reused } from '../measure/measure.ts';
import {
  checkRunnable,
  measureRequestOf,
  plannedGram,
  unmeasuredMatrix,
} from '../measure/measure-source.ts';
import type { BeginningMeasurement, MeasureRequest } from '../measure/prepare-measure.ts';
import { StreamedMeasurement } from '../stream/measure-job.ts';
import type { Streaming } from '../stream/streaming.ts';
import { openStreaming } from './disk-use.ts';
import type { EstimatedRun } from './estimate.ts';
import { forecast } from './forecast.ts';
import { requireMemory } from './memory-use.ts';
import {
  isSearched,
  measuringParts,
  preflight,
  requireSpace,
  searchParts,
  wantedOutputs,
} from './preflight.ts';
import type { Run, RunPorts } from './run-ports.ts';
import { searchJobs } from './search-mixes.ts';
import { leavingOut, measureAndDraft } from './stream-outputs.ts';
import { checkCalibratedOutputs, checkImatrixPlace, writeImatrix } from './write-imatrix.ts';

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
  readonly streaming?: Streaming | undefined;
  /** Set if it was measured from a streamed source. */
  readonly measurement?: StreamedMeasurement | undefined;
}

const NO_TEXT = { datasets: [], chunks: [], chunkTokens: 0 };

/** @throws FaultError if the file is wrong or the measurement cannot end */
export async function importanceOf(run: Run): Promise<Weighed> {
  const { request, described, ports, report, drain } = run;
  if (request.kind !== 'quantize') return await known(run, undefined);
  const { calibration, imatrix, dryRun } = request;
  checkRunnable(request, described);
  if (imatrix !== undefined) return await known(run, await given(run, request, imatrix));
  if (calibration === undefined) return await known(run, undefined);
  if (!dryRun) return await measuredFor(run, { ...request, calibration });
  const opened = await openCalibration(calibration, described.model, ports, {
    signal: drain,
    corrections: described.corrections,
  });
  const chunks = reportCalibration(opened, report);
  const isNamed = request.shareCalibration === true || calibration.default;
  const named = { ...opened.calibration, datasets: datasetsOf(opened.files, isNamed) };
  const matrix = unmeasuredMatrix(described, calibration, named);
  // Nothing is measured, so notices about experts without tokens would mean all of them.
  const importance = { ...(await use(matrix, request, described, ports)), notices: [] };
  const unmeasured = plannedGram(described, calibration);
  const streaming = await openStreaming(run, importance, chunks);
  return { importance, unmeasured, streaming, calibration: { request: calibration, chunks } };
}

/** An imatrix that gives the outputs their names and sizes; it has no measured values yet. */
export async function blankImportance(run: Run): Promise<Importance | undefined> {
  const { request, described, ports } = run;
  if (request.kind !== 'quantize') return undefined;
  const { imatrix, calibration } = request;
  if (imatrix !== undefined) return await given(run, request, imatrix);
  if (calibration === undefined) return undefined;
  return await use(unmeasuredMatrix(described, calibration, NO_TEXT), request, described, ports);
}

async function known(run: Run, importance: Importance | undefined): Promise<Weighed> {
  const { request } = run;
  const streaming = await openStreaming(run, importance);
  if (importance && request.kind === 'quantize' && isSearched(request) && !request.dryRun)
    await checkWith({ ...run, streaming }, importance);
  return { importance, streaming };
}

type Calibrated = QuantizeRequest & { readonly calibration: CalibrationRequest };

async function measuredFor(opened: Run, request: Calibrated): Promise<Weighed> {
  const { described, source, place, homes, ports, report, progress, drain } = opened;
  const { calibration } = request;
  // A search needs the whole source on this machine.
  const resumes = !isSearched(request);
  const matrices = ports.offloading?.matrices;
  // A run that starts again finds its own file, which may have withdrawn sums.
  const overwrite = request.overwrite || (matrices?.size ?? 0) > 0;
  const file = matrixName(described.name);
  const onConflict = overwrite ? 'replace' : conflictRule(opened);
  const into = { directory: place, file, format: 'gguf', onConflict } as const;
  // The outputs as they will be; only the values of their imatrix are still unknown.
  const blank = unmeasuredMatrix(described, calibration, NO_TEXT);
  const unmeasured = await use(blank, request, described, ports);
  const streaming = await openStreaming(opened, unmeasured);
  const run = { ...opened, streaming };
  const parts = await checkWith(run, unmeasured);
  requireMemory(described, calibration, streaming !== undefined, ports);
  const onBegin = async (measurement: BeginningMeasurement): Promise<void> => {
    await checkImatrixPlace(into, measurement.calibration, ports);
    if (onConflict === 'keep-both') {
      const files = wantedOutputs(run, unmeasured).map((output) => output.file);
      await checkCalibratedOutputs(place, files, measurement.calibration, ports);
    }
    requireSpace([...parts, ...(await measuringParts(place, measurement, ports))]);
    const chunks = measurement.calibration.chunks.length;
    await forecast(run, unmeasured, { request: calibration, chunks });
  };
  const wanted = { ...measureRequestOf(request, described, await run.digests(), source), onBegin };
  const measuring = { ...ports, network: ports.network() };
  const measurement = streaming && (await StreamedMeasurement.open(wanted, measuring, run));
  if (!resumes && !streaming) await fetchSource(source, described, progress, drain);
  const measured =
    streaming && measurement
      ? await measureStreamed({ ...run, streaming }, request, measurement, wanted)
      : await measure(wanted, measuring, { report, progress, drain, resumes, homes });
  const { matrix, measuredAt, moments } = measured;
  try {
    const written = await writeImatrix(matrix, into, ports, measuredAt);
    matrices?.add(written.sha256);
    report(written);
    const importance = await use(matrix, request, described, ports);
    const weighed = {
      importance,
      moments,
      facts: [...measured.events, written],
      streaming,
      measurement,
    };
    if (measured.measuredAt !== undefined) return weighed;
    if (resumes) return { ...weighed, measured };
    await measured.forget();
    return { ...weighed, measured: { ...measured, forget: async () => undefined } };
  } catch (error) {
    if (measured.measuredAt === undefined) await measured.chains?.end(false);
    throw error;
  }
}

/** A release has a single matrix, and so had the folders of earlier versions. */
function conflictRule({ isRelease, described }: Run): 'refuse' | 'keep-both' {
  return isRelease || compatVersionOf(described.corrections) !== undefined ? 'refuse' : 'keep-both';
}

/** One download measures, and does all else that is possible before the importance is complete. */
async function measureStreamed(
  run: Run & { readonly streaming: Streaming },
  request: Calibrated,
  measurement: StreamedMeasurement,
  { onBegin }: MeasureRequest,
): Promise<Measured | Reused> {
  const { described, streaming, ports } = run;
  const earlier = await measurement.findEarlier();
  if (earlier !== undefined) return earlier;
  const { calibration } = measurement.opened;
  // Its space has been checked with that of the stream.
  await onBegin?.({ calibration, sumsBytes: 0, matrixBytes: 0 });
  await leavingOut(measurement, async () => {
    if (measurement.isFinished) return;
    const matrix = unmeasuredMatrix(described, request.calibration, calibration);
    const blank = await use(
      { ...matrix, chunkCount: measurement.chunks },
      request,
      described,
      ports,
    );
    if (!isSearched(request)) return await measureAndDraft(run, measurement, blank);
    await streaming.stream.run([await measurement.job(), ...(await searchJobs(run, blank))]);
  });
  return await measurement.finish();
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
  return isNamed ? read : withoutNames(read, described);
}

async function checkWith(run: Run, importance: Importance): Promise<readonly WrittenPart[]> {
  const searching = await searchParts(run, importance);
  const parts = [...(await preflight(run, importance)), ...searching];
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
