/** The file in which a machine remembers its benchmarks. It is a cache, so its format has no number. */

import * as z from 'zod';

export const SPEEDS_FILE = 'speeds.json';

const storedTiming = z.object({
  seconds: z.number().positive(),
  /** The result of the probe at that time; absent if the work does not depend on the processor. */
  probeSeconds: z.number().positive().optional(),
  /** Milliseconds since 1970. */
  measuredAt: z.number(),
});
export type StoredTiming = z.infer<typeof storedTiming>;

const storedTimings = z.array(z.tuple([z.string(), storedTiming]));

/** A missing or damaged file counts as empty. */
export function parseSpeeds(bytes: Uint8Array | undefined): Map<string, StoredTiming> {
  try {
    return new Map(storedTimings.parse(JSON.parse(new TextDecoder().decode(bytes))));
  } catch {
    return new Map();
  }
}

export function encodeSpeeds(timings: readonly (readonly [string, StoredTiming])[]): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(timings)}\n`);
}
