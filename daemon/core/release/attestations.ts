/**
 * Records which machine computed which extents, each line signed by that machine.
 *
 *   Attestation ──▶ encodeAttestation ──▶ a line of attestations.ndjson ──▶ keepAttestations
 *
 * The file belongs to one run, and another cluster writes another one. A unit's id covers everything that its
 * bytes depend on, so anyone who recomputes the unit can check what the machine signed.
 */

import { type AttestationLine, attestationLine } from '../../../proto/formats/lockfile.ts';
import type { Attestation } from '../plan/attestation.ts';

export const ATTESTATIONS_FILE = 'attestations.ndjson';

export function encodeAttestation({ peer, made, signature }: Attestation): string {
  const line: AttestationLine = {
    peer,
    units: made.map(({ unit, digest }) => [unit, digest.toHex()]),
    signature: signature.toBase64(),
  };
  return `${JSON.stringify(line)}\n`;
}

/**
 * Sorts the lines of a run by the plan and keeps the last one for each unit. Leaves out lines torn by a crash,
 * and those of another plan.
 * @param units of the plan, in its order
 */
export function keepAttestations(
  text: string,
  units: readonly string[],
): { readonly text: string; readonly missing: number } {
  const lineOf = new Map<string, string>();
  for (const line of text.split('\n')) {
    for (const unit of unitsOf(line)) lineOf.set(unit, line);
  }
  const kept = new Set<string>();
  let missing = 0;
  for (const unit of units) {
    const line = lineOf.get(unit);
    if (line === undefined) missing++;
    else kept.add(line);
  }
  return { text: [...kept].map((line) => `${line}\n`).join(''), missing };
}

/** None if the line is torn. */
export function unitsOf(line: string): string[] {
  let value: unknown;
  try {
    value = JSON.parse(line);
  } catch {
    return [];
  }
  const parsed = attestationLine.safeParse(value);
  return parsed.success ? parsed.data.units.map(([unit]) => unit) : [];
}
