/**
 * Run importance: reads or measures the importance matrix for the outputs of a run.
 *
 *   QuantizeRequest ──▶ openImatrix, or measureSource + writeImatrix ──▶ Weighed  (read next: run.ts)
 */

import type { ModelRequest, QuantizeRequest } from '../../../proto/requests.ts';
import type { WrittenPart } from '../../core/estimate/room.ts';
import type { Importance } from '../../core/importance/importance.ts';
import type { ImportanceMatrix } from '../../core/importance/importance-matrix.ts';
import { datasetsOf, hideNames, matrixName } from '../../core/importance/text-names.ts';
import { type OutputOptions, planOutputs } from '../../core/plan/outputs.ts';
import type { Recipe } from '../../core/recipe/recipe.ts';
import type { Source } from '../../ports.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { openCalibration, tellCalibration } from '../inputs/open-calibration.ts';
import { openImatrix, useMatrix } from '../inputs/open-imatrix.ts';
import type { Measured } from '../measure/measure.ts';
import { measureSource, unmeasuredMatrix } from '../measure/measure-source.ts';
import type { BeginningMeasurement } from '../measure/prepare-measure.ts';
import { checkFirst, demandRoom, measuringParts } from './check-first.ts';
import type { EstimatedRun } from './estimate.ts';
import type { RunPorts, Telling } from './run-ports.ts';
import { checkImatrixPlace, writeImatrix } from './write-imatrix.ts';

/** The importance for the outputs, and what is left of a measurement. */
interface Weighed {
  readonly importance: Importance | undefined;
  readonly measured?: Measured;
  /** In a dry run, the calibration that would be measured. */
  readonly calibration?: EstimatedRun['calibration'];
}

/** The outputs, as far as they are known without importance. */
interface Wanted {
  readonly recipe: Recipe;
  readonly options: Omit<OutputOptions, 'importance'>;
}

type Calibrated = QuantizeRequest & {
  readonly calibration: NonNullable<QuantizeRequest['calibration']>;
};

interface Place {
  readonly described: DescribedSource;
  /** The digests of the source, which are needed only to measure. */
  readonly digests: () => Promise<ReadonlyMap<string, string>>;
  readonly source: Source;
}

/** @throws FaultError if the file is wrong or the measurement cannot end */
export async function importanceOf(
  request: ModelRequest,
  wanted: Wanted | undefined,
  place: Place,
  ports: RunPorts,
  telling: Telling,
): Promise<Weighed> {
  if (request.kind !== 'quantize') return { importance: undefined };
  const { described, source } = place;
  const { model } = described;
  const { calibration, imatrix, dryRun } = request;
  if (imatrix !== undefined) {
    const file = { ...imatrix, filters: filtersOf(request) };
    const importance = await openImatrix(file, model.tensors, ports);
    // A tool whose header is wanted writes the names.
    const isNamed = request.shareCalibration ?? request.compat !== undefined;
    return { importance: isNamed ? importance : withoutNames(importance, described) };
  }
  if (calibration === undefined) return { importance: undefined };
  if (dryRun) {
    const opened = await openCalibration(calibration, model, ports, telling.drain);
    const chunks = tellCalibration(opened, telling.report);
    const isNamed = request.shareCalibration === true || calibration.default;
    const named = { ...opened.calibration, datasets: datasetsOf(opened.files, isNamed) };
    const matrix = unmeasuredMatrix(described, calibration, named);
    // Nothing is measured, so notices about experts without tokens would mean all of them.
    const importance = { ...(await use(matrix, request, described, ports)), notices: [] };
    return { importance, calibration: { request: calibration, chunks } };
  }
  const calibrated = { ...request, calibration };
  const goesOn = { ...telling, goesOn: true };
  const { overwrite, out } = request;
  const file = matrixName(described.name);
  const into = { directory: out, file, format: 'gguf', overwrite } as const;
  const parts = wanted && (await checkOutputs(calibrated, wanted, place, ports));
  const onBegin = async (measurement: BeginningMeasurement): Promise<void> => {
    await checkImatrixPlace(into, measurement.calibration, ports);
    demandRoom([...(parts ?? []), ...(await measuringParts(out, measurement, ports))]);
  };
  const fileDigests = await place.digests();
  const measured = await measureSource(calibrated, described, fileDigests, source, {
    ports,
    telling: goesOn,
    onBegin,
  });
  const { matrix, measuredAt } = measured;
  try {
    telling.report(await writeImatrix(matrix, into, ports, measuredAt));
    const importance = await use(matrix, request, described, ports);
    return measured.measuredAt === undefined ? { importance, measured } : { importance };
  } catch (error) {
    if (measured.measuredAt === undefined) await measured.chains?.end(false);
    throw error;
  }
}

const NO_TEXT = { datasets: [], chunks: [], chunkTokens: 0 };

/** Checks the outputs as they will be; only their importance is still unknown. */
async function checkOutputs(
  request: Calibrated,
  { recipe, options }: Wanted,
  { described, source }: Place,
  ports: RunPorts,
): Promise<readonly WrittenPart[]> {
  const { model, name } = described;
  const matrix = unmeasuredMatrix(described, request.calibration, NO_TEXT);
  const importance = await use(matrix, request, described, ports);
  const outputs = planOutputs(model, name, recipe.outputs, { ...options, importance });
  return await checkFirst({ request, place: request.out, outputs, described, source }, ports);
}

function filtersOf({ includeWeights, excludeWeights }: QuantizeRequest) {
  return { include: includeWeights, exclude: excludeWeights };
}

function withoutNames(importance: Importance, { name }: DescribedSource): Importance {
  const file = matrixName(name, importance.file);
  const { dataset } = importance;
  return { ...importance, file, given: file, dataset: dataset && hideNames([dataset])[0] };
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
