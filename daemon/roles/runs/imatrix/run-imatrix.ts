/** Turns an importance matrix, given, measured or still blank, into the importance of a run's tensors. */

import type { RunEvent } from '../../../../proto/events/events.ts';
import type { ProbedPeaks } from '../../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import type { Importance } from '../../../core/importance/importance.ts';
import type { ImportanceMatrix } from '../../../core/importance/importance-matrix.ts';
import { hideNames, matrixName } from '../../../core/importance/text-names.ts';
import { refinesWithMeans } from '../../../core/recipe/refined.ts';
import type { OutputsRequest } from '../../../core/run/outputs.ts';
import type { DescribedSource } from '../../inputs/describe-source.ts';
import type { OpenedCalibration } from '../../inputs/open-calibration.ts';
import { openImatrix, useMatrix } from '../../inputs/open-imatrix.ts';
import { type Measured, nameTexts } from '../../pass/measure.ts';
import { unmeasuredMatrix } from '../../pass/measure-source.ts';
import type { GramStore } from '../../sums/gram-store.ts';
import type { RunPorts } from '../run-ports.ts';

export interface Imatrix {
  readonly importance: Importance | undefined;
  /** Set if a probe, in place of an imatrix, has found activations beyond F16. */
  readonly probed?: ProbedPeaks | undefined;
  /** Set if outputs are refined. */
  readonly moments?: GramStore | undefined;
  /** Set unless it was given. */
  readonly measured?: Measured | undefined;
  /** Whether the run has restarted, and had another imatrix before. */
  readonly replacesEarlier?: boolean;
  /** What was reported about the calibration and its matrix, for the card of a release. */
  readonly events: readonly RunEvent[];
}

const NO_TEXT = { datasets: [], chunks: [], chunkTokens: 0 };

/**
 * The given importance, or a blank one that gives the outputs their names and sizes.
 * @param text undefined if the headers need not be exact
 * @throws FaultError if a given file is wrong
 */
export async function expectImportance(
  request: OutputsRequest,
  text: OpenedCalibration | undefined,
  described: DescribedSource,
  ports: RunPorts,
): Promise<Importance | undefined> {
  if (request.kind !== 'quantize') return undefined;
  const { imatrix, calibration } = request;
  if (imatrix !== undefined) return await readImportance(request, imatrix, described, ports);
  if (calibration === undefined) return undefined;
  const isNamed = request.shareCalibration === true;
  const chunks = text ? nameTexts({ text, calibration, isNamed }) : NO_TEXT;
  const blank = unmeasuredMatrix(described, calibration, chunks);
  // Nothing is measured, so notices about experts without tokens would mean all of them.
  return { ...(await toImportance(blank, request, described, ports)), notices: [] };
}

export function toImportance(
  matrix: ImportanceMatrix,
  request: QuantizeRequest,
  described: DescribedSource,
  ports: RunPorts,
): Promise<Importance> {
  const file = matrixName(described.name);
  const options = { file, given: file, filters: filtersOf(request) };
  return useMatrix(matrix, options, described.model.tensors, ports);
}

async function readImportance(
  request: QuantizeRequest,
  file: NonNullable<QuantizeRequest['imatrix']>,
  described: DescribedSource,
  ports: RunPorts,
): Promise<Importance> {
  const options = { ...file, filters: filtersOf(request), readsMeans: refinesWithMeans(request) };
  const importance = await openImatrix(options, described.model.tensors, ports);
  // The tool whose header is being imitated writes the names.
  const isNamed = request.shareCalibration ?? request.compat !== undefined;
  return isNamed ? importance : withoutNames(importance, described);
}

function filtersOf({ includeWeights, excludeWeights }: QuantizeRequest) {
  return { include: includeWeights, exclude: excludeWeights };
}

function withoutNames(importance: Importance, { name }: DescribedSource): Importance {
  const file = matrixName(name, importance.file);
  const { dataset, given: typed } = importance;
  return { ...importance, file, given: file, typed, dataset: dataset && hideNames([dataset])[0] };
}
