/** The schema of a line of guests.ndjson, which spread records and the ledger of guests also store. */

import * as z from 'zod';
import { attestationLine } from './lockfile.ts';

const signed = attestationLine.extend({
  /** A wrong answer may have none. */
  units: z.array(attestationLine.shape.units.element),
  /** The invite that the guest came with; absent for trusted members, whose coordinator signs. */
  invite: z.string().optional(),
  /** The name by which the guest wants to be credited. */
  credit: z.string().optional(),
});

/** Two signed results of the same work. If they differ, the second is from a trusted member. */
export const comparison = z.strictObject({
  what: z.string(),
  /** Of a group of chunks: the id of its measurement, and its number. */
  sums: z.strictObject({ id: z.string(), group: z.number().int().min(0) }).optional(),
  /** Of a whole run: the SHA-256 of its outputs. */
  outputs: z.array(z.string()).optional(),
  isSame: z.boolean(),
  first: signed,
  second: signed,
});
