/**
 * Describes the measurement of a source, for every command that needs an importance matrix.
 *
 *   DescribedSource + CalibrationRequest ──▶ MeasureRequest (measure.ts), or a blank matrix for a plan
 */

import { FaultError } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';
import type { CalibrationRequest, QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { Calibration } from '../../core/calibration/chunks.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import {
  type ImportanceMatrix,
  type MatrixEntry,
  sortedByName,
} from '../../core/importance/importance-matrix.ts';
import { mixFaults } from '../../core/mix/faults.ts';
import { forwardOf, isEncoderOnly } from '../../core/models/families.ts';
import { headOptionsOf, measuredModel } from '../../core/models/forward/measured-model.ts';
import { finalStatistics } from '../../core/models/forward/visits.ts';
import type { Statistic } from '../../core/models/forward.ts';
import {
  describeUnapplied,
  quantizedReference,
  whyNotMeasured,
  whyTooLossy,
} from '../../core/models/from-gguf/gguf-checkpoint.ts';
import { whyOnlyEstimated } from '../../core/run/estimated-mixes.ts';
import { hasProbes } from '../../core/run/outputs.ts';
import type { Source } from '../../ports/index.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { OpenedCalibration } from '../inputs/open-calibration.ts';
import { measureFaults } from './measure-faults.ts';
import type { MeasureRequest } from './prepare-measure.ts';

interface MeasuredRun {
  readonly calibration: CalibrationRequest;
  readonly kind: string;
  readonly keepSource?: boolean;
  readonly shareCalibration?: boolean;
}

/**
 * What to measure for a command whose source is described and fingerprinted.
 * @throws FaultError QD-5305 if it is a GGUF that cannot be measured
 */
export function measureRequestOf(
  request: MeasuredRun,
  text: OpenedCalibration,
  described: DescribedSource,
  fileDigests: ReadonlyMap<string, string>,
  source: Source,
): MeasureRequest {
  // The location of the source does not matter, but every option that changes the result does.
  const purpose = JSON.stringify({
    ...request,
    source: '',
    base: undefined,
    out: '',
    overwrite: false,
    calibration: '',
    hub: undefined,
    like: undefined,
    keepSource: undefined,
    keepMoments: undefined,
    shareCalibration: undefined,
  });
  return {
    calibration: request.calibration,
    text,
    source,
    checkpoint: measuredOf(described),
    described: { ...described, model: described.whole },
    fileDigests,
    purpose,
    keepSource: request.keepSource === true,
    isNamed: request.shareCalibration === true,
  };
}

const encoderOnly = {
  ...measureFaults.gguf,
  what: 'Q8_0 is the right choice for this embedder or reranker, which quantd does not calibrate',
  remedies: [
    inTerminal(
      'use --type Q8_0 without --best, --size, --fits, --refine and --calibration; it is small and nearly exact',
    ),
    step('make the quick file in Q8_0, which is small and nearly exact'),
  ],
};

const bidirectional = {
  ...encoderOnly,
  what: 'quantd cannot calibrate a model with bidirectional attention',
};

const unapplied = {
  ...measureFaults.gguf,
  what: 'quantd would compute this GGUF differently from llama.cpp, so it cannot calibrate or score it',
  remedies: [
    inTerminal(
      'leave out --calibration and --refine; for --best, --size, --fits and the types that need an imatrix, make one with llama-imatrix and pass it with --imatrix FILE',
    ),
    remedies.quickFile,
  ],
};

function checkKeys({ unappliedKey }: DescribedSource['whole']): void {
  if (unappliedKey !== undefined)
    throw new FaultError(unapplied, { why: describeUnapplied(unappliedKey) });
}

/** @throws FaultError QD-5305 */
export function measuredOf({ measured, whole }: DescribedSource): Checkpoint {
  if (measured !== undefined) return measured();
  if (whole.isBidirectionalDecoder) throw new FaultError(bidirectional);
  if (isEncoderOnly(whole.shape)) throw new FaultError(encoderOnly);
  checkKeys(whole);
  throw new FaultError(measureFaults.gguf, {
    why: whyNotMeasured(whole),
  });
}

/** As `quantizedReference`, if the source can be measured at all. */
export function referenceOf({ measured, model }: DescribedSource): 'Q8_0' | undefined {
  return measured && quantizedReference(model);
}

const onlyEstimated = {
  ...measureFaults.gguf,
  what: 'quantd cannot run this model, so a mix of it needs an importance matrix',
  remedies: [
    inTerminal(
      'add --imatrix imatrix.gguf, and leave out --calibration and --refine; a fixed table then chooses the types. Make that file with: llama-imatrix -m SOURCE.gguf -f text.txt -o imatrix.gguf',
    ),
    remedies.quickFile,
  ],
};

/** Calibration, probes and refining run the model. @throws FaultError QD-5305, QD-5650 */
export function checkRunnable(request: QuantizeRequest, described: DescribedSource): void {
  const { sizes, calibration } = request;
  const { whole } = described;
  if (!(calibration || sizes)) return;
  if (whole.isBidirectionalDecoder) throw new FaultError(bidirectional);
  if (isEncoderOnly(whole.shape) && described.checkpoint) throw new FaultError(encoderOnly);
  if (calibration || hasProbes(request)) checkKeys(whole);
  if (sizes || calibration?.moments) checkImprovable(request, described);
}

function checkImprovable({ sizes, imatrix }: QuantizeRequest, described: DescribedSource): void {
  const { whole, measured } = described;
  if (imatrix === undefined) {
    const why = whyOnlyEstimated(described);
    if (why !== undefined) throw new FaultError(onlyEstimated, { why });
    if (sizes?.some(({ estimated }) => estimated)) throw new FaultError(mixFaults.imatrixMissing);
  }
  if (measured !== undefined) return;
  if (isEncoderOnly(whole.shape)) throw new FaultError(encoderOnly);
  const lossy = whyTooLossy(whole);
  // An estimate runs nothing, and the search has its own error for models that cannot be scored.
  if (imatrix !== undefined && lossy === undefined) return;
  const fault = {
    ...measureFaults.gguf,
    what: 'mixes and refining need a source that predicts tokens, with at least 8 bits per weight',
  };
  const hint =
    'pass the checkpoint, or a GGUF in BF16, F16, F32 or Q8_0; or use --type without --best, --size, --fits and --refine';
  throw new FaultError(fault, { why: lossy ?? whyNotMeasured(whole), hint });
}

/** A matrix of the right size without measured values, for a plan. */
export function unmeasuredMatrix(
  described: DescribedSource,
  request: CalibrationRequest,
  calibration: Pick<Calibration, 'datasets' | 'chunks' | 'chunkTokens'>,
): ImportanceMatrix {
  const forward = forwardOf(measuredOf(described));
  const head = headOptionsOf({ ...request, ppl: false }, forward);
  const model = measuredModel(forward, request.ctx, head);
  const statistics = finalStatistics(model);
  // All entries share their zeros, which would take gigabytes for the largest models.
  const zeros = new Float32Array(
    Math.max(0, ...statistics.map((each) => each.columns * each.matrices)),
  );
  return {
    entries: sortedByName(statistics.flatMap((each) => emptyEntries(each, zeros))),
    datasets: calibration.datasets,
    chunkCount: calibration.chunks.length,
    chunkSize: calibration.chunkTokens,
  };
}

function emptyEntries({ names, columns, matrices }: Statistic, zeros: Float32Array): MatrixEntry[] {
  const sums = zeros.subarray(0, columns * matrices);
  const counts = Array.from({ length: matrices }, () => 0);
  return names.map((name) => ({ name, columns, matrices, sums, counts }));
}
