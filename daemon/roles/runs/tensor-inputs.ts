/**
 * Digests what decides the tensors of an output, as far as that is known before any work.
 *
 *   weights, calibration or imatrix, steps ──▶ TensorInputs ──▶ DIR/.quantd/outputs.json ──▶ check-outputs.ts
 *
 * Equal inputs do not prove equal tensors: only the ids of the units do, once the imatrix is known.
 */

import type { TensorInputs } from '../../../proto/formats/output-records.ts';
import type { CalibrationRequest } from '../../../proto/requests/requests.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import { type Field, runId } from '../../core/ids/unit-id.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { tokenEmbedding } from '../../core/models/categories.ts';
import { forwardOf } from '../../core/models/families.ts';
import type { ModelTensor } from '../../core/models/family.ts';
import { headOptionsOf, measuredModel } from '../../core/models/forward/measured-model.ts';
import { sourceType } from '../../core/models/row-groups.ts';
import { arithmeticOf } from '../../core/plan/arithmetic.ts';
import { isCompanion } from '../../core/plan/mmproj.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { isMadeWithImportance } from '../../core/plan/plan.ts';
import { type DescribedSource, modelRead } from '../inputs/describe-source.ts';
import { wantedFiles } from '../inputs/fingerprint.ts';
import type { OpenedCalibration } from '../inputs/open-calibration.ts';
import { measuredOf } from '../pass/measure-source.ts';
import type { Run } from './open-run.ts';
import type { RunPorts } from './run-ports.ts';

type InputPorts = Pick<RunPorts, 'sha256' | 'selfTests'>;
export type RunInputs = Pick<Run, 'spec' | 'described' | 'text' | 'digests'> & {
  readonly ports: InputPorts;
};

/** The tensors of an output that its imatrix affects. */
export function listWeighted(
  { spec, described }: Pick<RunInputs, 'spec' | 'described'>,
  { file, types, tied }: OutputPlan,
): string[] {
  const entries = spec.importance?.tensors ?? new Map();
  if (isCompanion(file, described.name)) return [];
  const isWeighted = (tensor: ModelTensor): boolean => {
    const type = types.get(tensor.name);
    const hasEntry =
      entries.has(tensor.name) || (tied !== undefined && tensor.name === tokenEmbedding);
    return hasEntry && type !== undefined && isMadeWithImportance(type, sourceType(tensor));
  };
  return described.model.tensors.filter(isWeighted).map((tensor) => tensor.name);
}

/** @param importance undefined while the run's calibration is unfinished */
export async function digestInputs(
  run: RunInputs,
  outputs: readonly OutputPlan[],
  importance: Importance | undefined,
): Promise<TensorInputs[]> {
  const { spec, described, text, ports } = run;
  const digests = await run.digests();
  const modelWeights = digestTensorSources(described, described.model.tensors, digests, ports);
  const calibration =
    text && spec.calibration && digestCalibration(spec.calibration, text, described, ports);
  return outputs.map((output): TensorInputs => {
    if (isCompanion(output.file, described.name)) {
      const own = modelRead(described).tensors.filter(({ name }) => output.types.has(name));
      return digestTensorSources(described, own, digests, ports);
    }
    const weighted = listWeighted(run, output);
    if (weighted.length === 0) return modelWeights;
    const digest = (fields: readonly Field[]): string =>
      runId(ports.sha256, [
        canonicalJson([output.isRefined === true, output.isScaled === true, weighted]),
        ...fields,
      ]);
    const values = weighted.flatMap((name) => {
      const { digests = [], means } = importance?.tensors.get(name) ?? {};
      return output.isRefined && means ? [...digests, ...means.digests] : digests;
    });
    return {
      ...modelWeights,
      calibration: calibration && digest([calibration]),
      importance: importance && digest(values),
    };
  });
}

/** The inputs of an imatrix file. */
export function digestMatrixInputs(
  request: CalibrationRequest,
  { described, text }: { readonly described: DescribedSource; readonly text: OpenedCalibration },
  digests: ReadonlyMap<string, string>,
  ports: InputPorts,
): TensorInputs {
  return {
    ...digestTensorSources(described, described.model.tensors, digests, ports),
    calibration: digestCalibration(request, text, described, ports),
  };
}

export function digestTensorSources(
  { model, files }: DescribedSource,
  tensors: readonly ModelTensor[],
  digests: ReadonlyMap<string, string>,
  ports: InputPorts,
): Pick<TensorInputs, 'weights' | 'layout'> {
  const used = wantedFiles({ ...model, tensors }, files);
  return {
    weights: runId(ports.sha256, used.map(({ file }) => digests.get(file) ?? '').sort()),
    layout: digestValues(tensors, digests, ports),
  };
}

/** A file counts by its digest, so that it may get another name. */
export function digestValues(
  values: unknown,
  digests: ReadonlyMap<string, string>,
  { sha256 }: InputPorts,
): string {
  const text = JSON.stringify(values, (key, value: unknown) => {
    if (key === 'file' && typeof value === 'string') return digests.get(value);
    if (!ArrayBuffer.isView(value)) return typeof value === 'bigint' ? String(value) : value;
    return sha256(new Uint8Array(value.buffer, value.byteOffset, value.byteLength)).toHex();
  });
  return runId(sha256, [text]);
}

// Every setting of RoPE shows in so many positions.
const FORWARD_POSITIONS = 64;

export function digestForward(
  described: DescribedSource,
  { sha256, selfTests }: InputPorts,
): string {
  const forward = forwardOf(measuredOf(described));
  const model = { layers: [...forward.layers, forward.head], positions: FORWARD_POSITIONS };
  return arithmeticOf(sha256, forward, model, selfTests.operations);
}

/** Options that only add entries to an imatrix, or Gram matrices, leave the other entries as they are. */
function digestCalibration(
  request: CalibrationRequest,
  { calibration }: OpenedCalibration,
  described: DescribedSource,
  { sha256, selfTests }: InputPorts,
): string {
  const forward = forwardOf(measuredOf(described));
  const bare = { ppl: false, processOutput: false, tiedOutput: undefined, moments: undefined };
  const model = measuredModel(
    forward,
    calibration.chunkTokens,
    headOptionsOf({ ...request, ...bare }, forward),
  );
  const arithmetic = arithmeticOf(sha256, forward, model, selfTests.operations);
  return runId(sha256, [calibration.digest, request.minExpertTokens ?? 0, arithmetic]);
}
