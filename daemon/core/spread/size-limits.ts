/** Upper bounds for the files of a result that a coordinator reads into memory, from its own plan. */

import { tensorRows } from '../models/row-groups.ts';

// Headers, names and scores.
const FIXED_BYTES = 1024 * 1024;
// An extent takes about 70 bytes in a delivery and 350 in an attestation, and a tensor's rule in a mix about 100.
const ENTRY_BYTES = 1024;
// Two binary32 sums; the rest covers the counts.
const COLUMN_BYTES = 12;

/** The limit for a delivery, and for its attestations. */
export function maxReportBytes(extents: number): number {
  return FIXED_BYTES + ENTRY_BYTES * extents;
}

export function maxImatrixBytes(tensors: readonly { readonly shape: readonly number[] }[]): number {
  return tensors.reduce((sum, { shape }) => {
    const { columns, slices } = tensorRows(shape);
    return sum + ENTRY_BYTES + COLUMN_BYTES * columns * slices;
  }, FIXED_BYTES);
}
