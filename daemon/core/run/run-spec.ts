/**
 * Resolves a request, once, into the description that every stage of a run reads.
 *
 *   Outputs + model + calibration ──▶ resolveRun ──▶ RunSpec
 */

import type { CalibrationRequest, MixSize } from '../../../proto/requests/requests.ts';
import type { Importance } from '../importance/importance.ts';
import {
  type ExpectedOutputs,
  expectOutputs,
  type Outputs,
  type OutputsRequest,
  type SourceModel,
} from './outputs.ts';
import { type Passes, type PassSpec, planPasses } from './passes.ts';

export interface Destination {
  readonly outDir: string;
  /** Directories that earlier versions would have chosen. */
  readonly previousDirs: readonly string[];
  readonly isRelease: boolean;
}

export interface RunSpec extends Destination {
  readonly request: OutputsRequest;
  readonly source: SourceModel;
  readonly outputs: Outputs;
  /** The given one; or, if the run calibrates, one with the right entries and no values. */
  readonly importance: Importance | undefined;
  readonly expected: ExpectedOutputs;
  readonly calibration: CalibrationRequest | undefined;
  /** The sizes that mixes are searched for. */
  readonly sizes: readonly MixSize[];
  readonly passes: Passes;
  /** The chunks on which the outputs are scored; undefined if they are not. */
  readonly scoreChunks: number | undefined;
  /** Whether the outputs go to the disks of all machines and stay there. */
  readonly keepsOutputsRemote: boolean;
}

interface RunInputs extends Pick<RunSpec, 'source' | 'outputs' | 'importance'> {
  readonly destination: Destination;
  readonly calibrationChunks: number;
}

/** @throws FaultError if the model does not allow what the request asks for */
export function resolveRun(inputs: RunInputs): RunSpec {
  const { source, outputs, importance, destination, calibrationChunks } = inputs;
  const { request } = outputs;
  const quantize = request.kind === 'quantize' ? request : undefined;
  const isScored = destination.isRelease || quantize?.best === true;
  return {
    ...destination,
    request,
    source,
    outputs,
    importance,
    expected: expectOutputs(outputs, source, importance),
    calibration: quantize?.calibration,
    sizes: quantize?.sizes ?? [],
    passes: quantize ? planPasses(quantize, source, calibrationChunks) : {},
    scoreChunks: isScored ? quantize?.scoreChunks : undefined,
    keepsOutputsRemote: quantize?.assembly === 'left',
  };
}

/** Of the passes that the run makes, one with the most layers. */
export function longestPass({ passes, scoreChunks }: RunSpec): PassSpec | undefined {
  const score = scoreChunks === undefined ? undefined : passes.score;
  return score ?? passes.search ?? passes.calibration;
}
