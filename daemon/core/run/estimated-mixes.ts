/**
 * Lets a model that quantd cannot run have mixes all the same, from a given imatrix.
 *
 *   request + source ──▶ estimateUnlessRunnable ──▶ the request, with `_EST` in place of every other mix
 */

import { FaultError } from '../../../proto/fault.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { isEmbedder } from '../advice/model-use.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { forwardOf } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import { whyNotMeasured, whyTooLossy } from '../models/from-gguf/gguf-checkpoint.ts';
import { withEstimatedMixes } from '../recipe/best.ts';

interface Described {
  readonly whole: Model;
  /** Undefined if the source is a GGUF. */
  readonly checkpoint?: Checkpoint;
  /** Undefined if it cannot be calibrated. */
  readonly measured?: () => Checkpoint;
}

/** @param request with `--best` expanded */
export function estimateUnlessRunnable(
  request: QuantizeRequest,
  described: Described,
): { readonly request: QuantizeRequest; readonly notices: readonly string[] } {
  const estimated = withEstimatedMixes(request);
  const why = request.imatrix && estimated.sizes && whyOnlyEstimated(described);
  if (why === undefined) return { request, notices: [] };
  const notice = `quantd cannot run this model (${why}), so a fixed table and the imatrix choose the type of each tensor`;
  return { request: estimated, notices: [notice] };
}

/** Why a GGUF cannot be run; undefined if it can, or if the table would not help. */
export function whyOnlyEstimated({ checkpoint, measured, whole }: Described): string | undefined {
  if (checkpoint !== undefined || !canEstimate(whole)) return undefined;
  if (measured === undefined) return whyNotMeasured(whole);
  try {
    forwardOf(measured());
    return undefined;
  } catch (error) {
    // A new generation of a model often keeps the name of its architecture.
    if (!(error instanceof FaultError)) throw error;
    const { what, why, tensor, key } = error.toMessage();
    return [what, tensor ?? key, why].filter(Boolean).join(': ');
  }
}

/** The table is for models that predict tokens, and a mix needs a source of at least 8 bits. */
function canEstimate(model: Model): boolean {
  return !isEmbedder(model) && !model.isBidirectionalDecoder && whyTooLossy(model) === undefined;
}
