/** Decides whether a run without an imatrix sends a few tokens through the model, to find activations that overflow. */

import { defects } from '../../../proto/defects.ts';
import { FaultError } from '../../../proto/fault.ts';
import { calibrationRequest } from '../../../proto/requests/requests.ts';
import { sourceType } from '../models/row-groups.ts';
import type { OutputPlan } from '../plan/outputs.ts';
import { mayOverflow } from '../recipe/safe-types.ts';
import type { OutputsRequest, SourceModel } from './outputs.ts';
import { type PassSpec, planPass } from './passes.ts';

/** The largest activations occur at the first token and at delimiters, so the start of a chat has them. */
export const PROBE = calibrationRequest.parse({ default: true, ctx: 64, chunks: 1 });

/** Undefined if no output needs a probe, or the model cannot be run. */
export function planProbe(
  request: OutputsRequest,
  { model, whole, loadForward }: SourceModel,
  outputs: readonly OutputPlan[],
): PassSpec | undefined {
  const hasMatrix = request.kind === 'quantize' && (request.calibration ?? request.imatrix);
  const isPruned = model.tensors.length < whole.tensors.length;
  if (hasMatrix || isPruned || request.allow?.includes(defects.overflow.code)) return undefined;
  const tensors = model.tensors.map((one) => ({ name: one.name, sourceType: sourceType(one) }));
  const isAtRisk = ({ types }: OutputPlan): boolean =>
    tensors.some((tensor) => mayOverflow(tensor, types.get(tensor.name) ?? 'F32'));
  if (!outputs.some(isAtRisk)) return undefined;
  try {
    return planPass(loadForward(), whole, PROBE, 1);
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}
