/**
 * Records who has confirmed a run's result, and bans the guests that have signed another.
 *
 *   the parties' results + the verdict ──▶ a Comparison for each guest ──▶ the ledger, and the release
 */

import type { Report } from '../../../proto/events/events.ts';
import type { AssignResult, PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import type { Comparison, Signed } from '../../../proto/reports/guests.ts';
import { attestedBytes } from '../../core/plan/attestation.ts';
import { hashResult, signedDelivery } from '../../core/spread/assignment.ts';
import { maxReportBytes } from '../../core/spread/size-limits.ts';
import type { SoloWork } from '../../core/spread/solo-work.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import type { PartyResult, SpreadJob } from './spread-job.ts';

type Ports = Pick<RunPorts, 'guestAccess' | 'sha256' | 'isSigned'>;

/** @throws Error if a guest has not signed its result, or announces more bytes than the run can have */
export function checkGuestResult(
  { id, work }: { readonly id: RunId; readonly work: Pick<SoloWork, 'extents'> },
  peer: PeerId,
  result: AssignResult,
  { sha256, isSigned }: Ports,
): void {
  const signed = attestedBytes(signedDelivery(id, hashResult(result, sha256), sha256));
  if (!isSigned(peer, signed, result.signature)) throw new Error('its signature is wrong');
  const bytes = Math.max(result.deliveryBytes, result.attestationsBytes);
  const limit = maxReportBytes(work.extents);
  if (bytes > limit) throw new Error(`its report has ${bytes} bytes, and the limit is ${limit}`);
}

/**
 * Compares the result of each guest with the decider's. Resolves when the wrong ones are banned.
 * @param outputs the SHA-256 of the files
 */
export async function settleGuests(
  job: SpreadJob,
  decider: PartyResult,
  outputs: string[],
  ports: Ports,
): Promise<Comparison[]> {
  const { id, assign, report } = job.parts;
  const what = `the release of ${assign.origin.repository}`;
  const comparisons: Comparison[] = [];
  for (const party of [...job.results.values()]) {
    if (party === decider || party.owner === undefined) continue;
    const isSame = party.digest === decider.digest;
    const [first, second] = [toSigned(id, party, ports), toSigned(id, decider, ports)];
    const compared = { what, outputs, isSame, first, second };
    comparisons.push(compared);
    if (!isSame)
      await banGuest(party, `signed a wrong result for ${what}`, report, ports, compared);
  }
  return comparisons;
}

/** Counts the results of guests in the ledger, once the run has ended. */
export async function countResults(
  parties: readonly PartyResult[],
  { digest }: PartyResult,
  { guestAccess }: Ports,
): Promise<void> {
  const guests = parties.flatMap(({ owner, ...party }) => (owner ? { ...party, owner } : []));
  for (const guest of guests) {
    guestAccess?.ledger.signed(guest);
    guestAccess?.ledger.settled(guest, guest.digest === digest);
  }
  // No result depends on the counts.
  if (guests.length > 0) await guestAccess?.ledger.write().catch(() => undefined);
}

export async function banGuest(
  { peer, owner, name }: PartyResult,
  deed: string,
  report: Report,
  { guestAccess }: Ports,
  evidence?: Comparison,
): Promise<void> {
  if (owner === undefined || guestAccess === undefined || guestAccess.ledger.isOut(owner)) return;
  const why = `${name} ${deed}`;
  await guestAccess.ledger.ban({ peer, owner, name }, why, evidence);
  await guestAccess.guestNetwork?.ban(owner);
  const text = `the guest ${why}: all guests of invite ${owner} are banned (quantd peers)`;
  report({ type: 'notice', text });
}

/** The coordinator signs for its trusted members. */
function toSigned(
  run: RunId,
  { peer, owner, credit, digest, result }: PartyResult,
  { sha256, guestAccess }: Ports,
): Signed {
  const made = signedDelivery(run, digest, sha256);
  const units = made.map(({ unit }): [string, string] => [unit, digest]);
  const own = owner === undefined ? guestAccess?.guestNetwork : undefined;
  if (own === undefined)
    return { peer, units, signature: result.signature.toBase64(), invite: owner, credit };
  return { peer: own.network.self, units, signature: own.sign(attestedBytes(made)).toBase64() };
}
