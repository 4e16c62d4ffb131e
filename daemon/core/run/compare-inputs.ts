/**
 * Decides whether tensors and scores may stay, for `quantize`, `release` and `update` alike.
 *
 *   the digests of what they were computed from, then and now ──▶ whyOtherInputs ──▶ nothing, or the reason
 *
 * roles/runs/tensor-inputs.ts makes the digests.
 */

import type { TensorInputs } from '../../../proto/formats/output-records.ts';

export const OTHER_WEIGHTS = 'it was made from other weights';
export const WITHOUT_IMATRIX = 'it was made without an imatrix';

/** A digest that only one side has belongs to something that the other lacks, such as a score. */
const REASONS = [
  ['weights', OTHER_WEIGHTS],
  ['layout', "the model's settings arranged its weights in another way"],
  ['encoders', 'it was made from other vision or audio encoders'],
  ['forward', 'it was calibrated or scored with other settings of the model'],
  ['score', 'it was scored on other tokens'],
] as const;

export function whyOtherInputs(found: TensorInputs, wanted: TensorInputs): string | undefined {
  for (const [key, why] of REASONS) {
    if (found[key] !== undefined && wanted[key] !== undefined && found[key] !== wanted[key])
      return why;
  }
  const isSame =
    wanted.calibration === undefined
      ? found.importance === wanted.importance && hasImatrix(found) === hasImatrix(wanted)
      : found.calibration === wanted.calibration;
  if (isSame) return undefined;
  if (!hasImatrix(found)) return WITHOUT_IMATRIX;
  return hasImatrix(wanted)
    ? 'it was made with another calibration, imatrix or refining'
    : 'it was made with an imatrix';
}

function hasImatrix({ calibration, importance }: TensorInputs): boolean {
  return (calibration ?? importance) !== undefined;
}
