/**
 * Derives the list of members from all membership records.
 *
 *   records in any order ──▶ merge ──▶ members
 *
 * For each subject the latest record wins, and a revocation wins a tie. So the order of arrival does not
 * matter, and older records can be dropped.
 */

import type { MemberRole, PeerId } from '../../../proto/peer/peer-messages.ts';

import { type AdmitRecord, type MemberRecord, openRecord, type Verify } from './records.ts';

interface Held {
  readonly record: MemberRecord;
  readonly bytes: Uint8Array;
}

export class Roster {
  readonly cluster: PeerId;
  readonly #verify: Verify;
  readonly #held = new Map<string, Held>();
  // Records that were checked already: every peer sends them again, and checking a signature takes time.
  readonly #seen = new Set<string>();

  constructor(cluster: PeerId, verify: Verify, records: readonly Uint8Array[] = []) {
    this.cluster = cluster;
    this.#verify = verify;
    for (const bytes of records) this.merge(bytes);
  }

  /**
   * Adds a record; true if it changed anything.
   * @throws FaultError `badRecord` if the cluster owner has not signed it
   */
  merge(bytes: Uint8Array): boolean {
    const key = bytes.toHex();
    if (this.#seen.has(key)) return false;
    const record = openRecord(bytes, this.cluster, this.#verify);
    this.#seen.add(key);
    const subject = subjectOf(record);
    const held = this.#held.get(subject);
    const next = { record, bytes: bytes.slice() };
    if (held !== undefined && compareHeld(next, held) <= 0) return false;
    this.#held.set(subject, next);
    return true;
  }

  /** Every record in effect, sorted, so that equal rosters give equal bytes. */
  records(): Uint8Array[] {
    return [...this.#held.values()].map(({ bytes }) => bytes).sort(Buffer.compare);
  }

  /** The record in effect for a peer, with its signature. */
  recordOf(peer: PeerId): Uint8Array | undefined {
    return this.#held.get(`peer ${peer}`)?.bytes;
  }

  /** A separate roster, to which records can be added. */
  copy(): Roster {
    const copy = new Roster(this.cluster, this.#verify);
    for (const [subject, held] of this.#held) copy.#held.set(subject, held);
    for (const key of this.#seen) copy.#seen.add(key);
    return copy;
  }

  members(): AdmitRecord[] {
    return [...this.#held.values()]
      .map(({ record }) => record)
      .filter((record) => record.kind === 'admit')
      .sort((a, b) => a.sequence - b.sequence);
  }

  member(peer: PeerId): AdmitRecord | undefined {
    const record = this.#held.get(`peer ${peer}`)?.record;
    return record?.kind === 'admit' ? record : undefined;
  }

  /** The cluster owner is a coordinator, even before its own record has arrived. */
  roleOf(peer: PeerId): MemberRole | undefined {
    return peer === this.cluster ? 'coordinator' : this.member(peer)?.role;
  }

  isInviteRevoked(invite: string): boolean {
    return this.#held.has(`invite ${invite}`);
  }

  /** The number of the cluster owner's next record. */
  nextSequence(): number {
    let last = 0;
    for (const { record } of this.#held.values()) last = Math.max(last, record.sequence);
    return last + 1;
  }
}

function subjectOf(record: MemberRecord): string {
  return record.kind === 'revoke-invite' ? `invite ${record.invite}` : `peer ${record.peer}`;
}

function compareHeld(a: Held, b: Held): number {
  const revokes = ({ record }: Held): number => (record.kind === 'admit' ? 0 : 1);
  return (
    a.record.sequence - b.record.sequence ||
    revokes(a) - revokes(b) ||
    // Two records with one number, after the owner's file was restored from a copy: any fixed order will do.
    Buffer.compare(a.bytes, b.bytes)
  );
}
