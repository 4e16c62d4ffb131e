/** Prepares the calibration of a run, and writes its imatrix. run.ts takes it through the windows in between. */

import type { CalibrationRequest } from '../../../proto/requests/requests.ts';
import { matrixName } from '../../core/importance/text-names.ts';
import { assert } from '../../util/assert.ts';
import type { OpenedCalibration } from '../inputs/open-calibration.ts';
import { type Measured, openMeasurement } from '../pass/measure.ts';
import { measureRequestOf } from '../pass/measure-source.ts';
import type { MeasureContext, MeasureRequest } from '../pass/prepare-measure.ts';
import { Calibrator } from '../windows/calibrator.ts';
import { requireSpace } from './disk-space.ts';
import { type Imatrix, toImportance } from './imatrix/run-imatrix.ts';
import { type ImatrixPlace, writeImatrix } from './imatrix/write-imatrix.ts';
import type { PassInputs, Run } from './open-run.ts';
import { recordSingleOutput } from './output-records.ts';
import { digestMatrixInputs } from './tensor-inputs.ts';

type CalibrationInputs = PassInputs & Pick<Run, 'text'>;

interface CalibrationPass
  extends Pick<MeasureRequest, 'stage' | 'keepsGramAtHomes'>,
    Pick<MeasureContext, 'resumes'> {
  readonly calibration: CalibrationRequest;
  readonly text: OpenedCalibration;
  /** Guests could only delay a short pass. */
  readonly isShort?: true;
}

/** Opens a pass that measures the run's source: the calibration, the short pass of a search, or a probe. */
export async function openCalibrator(
  { spec, source, described, digests, windows, homes, ports, report, progress, drain }: PassInputs,
  { calibration, text, isShort, resumes, ...options }: CalibrationPass,
): Promise<Calibrator> {
  const request = { ...spec.request, calibration };
  const opened = await openMeasurement(
    { ...measureRequestOf(request, text, described, await digests(), source), ...options },
    { ...ports, network: ports.network(), offloading: isShort ? undefined : ports.offloading },
    { report, progress, drain, homes, resumes },
  );
  return await Calibrator.open(opened, windows);
}

/** @throws FaultError if the calibration could not finish */
export async function beginCalibration(run: CalibrationInputs): Promise<Calibrator> {
  const { spec, text, homes } = run;
  const { calibration } = spec;
  assert(calibration !== undefined && text !== undefined, 'the run calibrates');
  const keepsGramAtHomes = spec.keepsGramAtHomes && !homes.provenance.hasLostGram;
  const resumes = spec.sizes.length === 0;
  const calibrator = await openCalibrator(run, { calibration, text, keepsGramAtHomes, resumes });
  const { disk } = run.strategy;
  // Repeating a finished command needs no space for sums.
  if (calibrator.cached === undefined) requireSpace([...disk.required, ...disk.calibration]);
  return calibrator;
}

export async function saveImatrix(run: CalibrationInputs, measured: Measured): Promise<Imatrix> {
  const { spec, described, text, homes, ports, report } = run;
  assert(
    spec.request.kind === 'quantize' && !!spec.calibration && !!text,
    'only a quantization calibrates',
  );
  const { matrix, measuredAt, moments, chains } = measured;
  homes.endLater(chains);
  const written = await writeImatrix(matrix, imatrixFile(run), ports, measuredAt);
  const inputs = digestMatrixInputs(
    spec.calibration,
    { described, text },
    await run.digests(),
    ports,
  );
  await recordSingleOutput(written.path, inputs, ports);
  const replacesEarlier = ports.offloading?.noteImatrix(written.sha256);
  report(written);
  if (measuredAt === undefined) {
    const { file: name } = ports.splitPath(written.path);
    homes.provenance.noteResult(() => ports.openFolder(spec.outDir).remove(name));
  }
  const importance = await toImportance(matrix, spec.request, described, ports);
  const events = [...measured.events, written];
  return { importance, moments, measured, replacesEarlier, events };
}

function imatrixFile({ spec, described, ports }: CalibrationInputs): ImatrixPlace {
  const file = {
    directory: spec.outDir,
    file: matrixName(described.name),
    format: 'gguf',
    keepExisting: spec.request.keepExisting,
  } as const;
  // A run that starts again finds its own file, which may have withdrawn sums.
  const hasOwnFile = ports.offloading?.lastImatrix !== undefined;
  if (spec.request.overwrite || hasOwnFile) return { ...file, onConflict: 'replace' };
  // A release has a single matrix.
  return { ...file, onConflict: spec.isRelease ? 'refuse' : 'keep-both' };
}
