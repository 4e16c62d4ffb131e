/**
 * The bytes that a machine signs for the extents it has computed.
 *
 *   unit ids and digests ──▶ attestedBytes ──▶ signed by the worker ──▶ a line of attestations.ndjson
 *
 * A unit's id covers its inputs and the contract, so id and digest describe the result completely.
 */

import type { MadeUnit, PeerId, StageLease } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../ids/unit-id.ts';

// Domain separation: no other signature can be mistaken for one of these.
const DOMAIN = 'quantd attestation 1\n';

export interface Attestation {
  readonly peer: PeerId;
  readonly made: readonly MadeUnit[];
  readonly signature: Uint8Array;
}

/** The domain, then a line for each unit: id and SHA-256 of its bytes, in lower-case hex. */
export function attestedBytes(made: readonly MadeUnit[]): Uint8Array {
  const lines = made.map(({ unit, digest }) => `${unit} ${digest.toHex()}\n`);
  return new TextEncoder().encode(`${DOMAIN}${lines.join('')}`);
}

/** The sums of a stage lease as units. The id of a run covers the model, the texts and the arithmetic. */
export function signedSums(
  sha256: Sha256,
  { run, chunks, collect }: Pick<StageLease, 'run' | 'chunks' | 'collect'>,
  digests: readonly Uint8Array[],
): MadeUnit[] {
  return digests.map((digest, at) => {
    const name = `sums of run ${run}, chunks ${chunks}, layer ${collect[at]}`;
    return { unit: sha256(new TextEncoder().encode(name)).toHex(), digest };
  });
}
