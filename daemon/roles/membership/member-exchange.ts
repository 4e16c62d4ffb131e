/**
 * Exchanges membership records between members, and distributes the cluster owner's new keys.
 *
 *   connected ──▶ all records ──▶ the other merges them
 *   a new record ──▶ all connected members, which send it on
 *
 * An offline member gets everything on its next connection.
 */

import { reasonOf } from '../../../proto/fault.ts';
import type { PeerId, PeerMessage } from '../../../proto/peer/peer-messages.ts';
import type { ClusterState } from '../../core/membership/cluster-state.ts';
import { Roster } from '../../core/membership/roster.ts';
import type { ConnectedPeer, Links } from '../../ports/index.ts';
import { type Membership, newestKey } from './membership.ts';

// Half of the longest message, and fewer records than a message may have.
const MESSAGE_BYTES_MAX: number = 32 * 1024;
const MESSAGE_RECORDS_MAX = 128;

interface ExchangePorts {
  readonly network: Links;
  /** The epoch of the key on the connection to the peer. */
  epochOf(peer: PeerId): number | undefined;
  /** Reports an invalid message of a peer. */
  complain(peer: PeerId, why: string): void;
}

export class MemberExchange {
  readonly #membership: Membership;
  readonly #ports: ExchangePorts;
  readonly #stops: readonly (() => void)[];
  #reportedRecords: readonly Uint8Array[] | undefined;
  #reportedEpoch = 0;

  constructor(membership: Membership, ports: ExchangePorts) {
    this.#membership = membership;
    this.#ports = ports;
    this.#stops = [
      membership.onChange(() => this.#reportChange()),
      membership.onWritten((next) => this.#reportDeparted(next)),
      ports.network.listen({
        connected: (peer) => this.#greet(peer),
        message: (from, message) => {
          this.#hear(from, message).catch((error: unknown) => {
            ports.complain(from.peer, reasonOf(error));
          });
        },
      }),
    ];
  }

  close(): void {
    for (const stop of this.#stops) stop();
  }

  #greet({ peer }: ConnectedPeer): void {
    const { state, isOwner } = this.#membership;
    if (state === undefined) return;
    this.#reportRecords(peer);
    const { epoch } = newestKey(state);
    const theirs = this.#ports.epochOf(peer);
    if (isOwner && theirs !== undefined && theirs < epoch) this.#reportKey(peer);
  }

  #reportRecords(to: PeerId): void {
    const { roster } = this.#membership.require();
    // The other trusted members do not know about guests, and so do not let them in.
    const guests = roster.members().filter(({ role }) => role === 'guest');
    const kept = new Set(guests.map(({ peer }) => roster.recordOf(peer)));
    for (const records of batches(roster.records().filter((record) => !kept.has(record)))) {
      this.#ports.network.send(to, { kind: 'members', records });
    }
  }

  #reportKey(to: PeerId): void {
    const { epoch, key } = newestKey(this.#membership.require().state);
    this.#ports.network.send(to, { kind: 'key-change', epoch, networkKey: key });
  }

  /** Notifies a removed member, so that its user finds out. */
  #reportDeparted(next: ClusterState): void {
    const { verify } = this.#membership.ports.cryptography;
    const roster = new Roster(next.cluster, verify, next.records);
    for (const { peer } of this.#ports.network.peers()) {
      const record = roster.recordOf(peer);
      if (record === undefined || roster.roleOf(peer) !== undefined) continue;
      this.#ports.network.send(peer, { kind: 'members', records: [record] });
    }
  }

  /** Sends changes to all connected members. */
  #reportChange(): void {
    const { state, isOwner } = this.#membership;
    if (state === undefined) return;
    const { epoch } = newestKey(state);
    // Other changes, such as addresses, are not sent.
    if (state.records === this.#reportedRecords && epoch === this.#reportedEpoch) return;
    this.#reportedRecords = state.records;
    this.#reportedEpoch = epoch;
    for (const { peer } of this.#ports.network.peers()) {
      if (this.#membership.roleOf(peer) === undefined) continue;
      this.#reportRecords(peer);
      const theirs = this.#ports.epochOf(peer);
      if (isOwner && theirs !== undefined && theirs < epoch) this.#reportKey(peer);
    }
  }

  async #hear({ peer }: ConnectedPeer, message: PeerMessage): Promise<void> {
    if (message.kind === 'members') await this.#membership.merge(message.records);
    if (message.kind !== 'key-change') return;
    // Only the cluster owner makes keys; with a wrong one, anybody else could cut a member off.
    if (peer !== this.#membership.state?.cluster) {
      this.#ports.complain(peer, 'it sent a network key, which only the coordinator may do');
      return;
    }
    await this.#membership.takeKey({ epoch: message.epoch, key: message.networkKey });
  }
}

function* batches(records: readonly Uint8Array[]): Generator<Uint8Array[]> {
  let batch: Uint8Array[] = [];
  let bytes = 0;
  for (const record of records) {
    if (batch.length === MESSAGE_RECORDS_MAX || bytes + record.length > MESSAGE_BYTES_MAX) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(record);
    bytes += record.length;
  }
  if (batch.length > 0) yield batch;
}
