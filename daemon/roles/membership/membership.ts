/**
 * Holds this machine's cluster state; every change is on disk before it takes effect.
 *
 *   cluster file ──▶ Membership ──▶ who is a member, the network keys
 *                        ▲
 *       update(decide) ──┘   one at a time: decide ──▶ write ──▶ report
 *
 * Read next: admission.ts (the cluster owner's side), joining.ts (the joiner's), member-exchange.ts.
 */

import { FaultError } from '../../../proto/fault.ts';
import { MEMBER_ADDRESSES_MAX, NETWORK_KEYS_MAX } from '../../../proto/formats/cluster-file.ts';
import { GUEST_EPOCH, type MemberRole, type PeerId } from '../../../proto/peer/peer-messages.ts';
import {
  type ClusterState,
  type NetworkKey,
  stateFromFile,
  stateToFile,
} from '../../core/membership/cluster-state.ts';
import { clusterFaults } from '../../core/membership/faults.ts';
import type { InviteContext } from '../../core/membership/ledger.ts';
import { cleanName } from '../../core/membership/names.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import { NO_INVITE, sealRecord } from '../../core/membership/records.ts';
import { Roster } from '../../core/membership/roster.ts';
import { NETWORK_KEY_BYTES } from '../../core/membership/token.ts';
import type { ClusterStore, Cryptography, Identity } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { Mutex } from '../../util/mutex.ts';

interface MembershipPorts {
  readonly identity: Identity;
  readonly cryptography: Cryptography;
  readonly store: ClusterStore;
  /** Milliseconds since 1970, by the user's clock. */
  readonly wallClock: () => number;
}

export class Membership {
  readonly ports: MembershipPorts;
  readonly self: PeerId;
  #state: ClusterState | undefined;
  #roster: Roster | undefined;
  readonly #changes = new Mutex();
  readonly #listeners = new Set<() => void>();
  readonly #heralds = new Set<(next: ClusterState) => void>();

  private constructor(ports: MembershipPorts) {
    this.ports = ports;
    this.self = peerIdOf(ports.identity.publicKey);
  }

  /** @throws FaultError if the file is damaged */
  static async open(ports: MembershipPorts): Promise<Membership> {
    const membership = new Membership(ports);
    const file = await ports.store.read();
    if (file !== undefined) membership.#hold(stateFromFile(file));
    return membership;
  }

  /** Undefined if this machine belongs to no cluster. */
  get state(): ClusterState | undefined {
    return this.#state;
  }

  /** @throws FaultError `noCluster` */
  require(): { readonly state: ClusterState; readonly roster: Roster } {
    if (this.#state === undefined || this.#roster === undefined) {
      throw new FaultError(clusterFaults.noCluster);
    }
    return { state: this.#state, roster: this.#roster };
  }

  get isOwner(): boolean {
    return this.#state?.cluster === this.self;
  }

  /** The role by the records; looked up on every connection. */
  roleOf(peer: PeerId): MemberRole | undefined {
    const role = this.#roster?.roleOf(peer);
    if (!this.isGuest || peer === this.#state?.cluster) return role;
    return role && peer === this.self ? 'guest' : undefined;
  }

  /** Based on the token that the user gave: no later record or key from an untrusted peer lifts the guards. */
  get isGuest(): boolean {
    return this.#state !== undefined && newestKey(this.#state).epoch === GUEST_EPOCH;
  }

  /** The invite that a guest came with. */
  ownerOf(peer: PeerId): string | undefined {
    const member = this.#roster?.member(peer);
    return member?.role === 'guest' ? member.invite : undefined;
  }

  /** Derived from this machine's identity, so no other trusted member can open it. */
  get guestKey(): NetworkKey {
    const { cryptography, identity } = this.ports;
    const key = cryptography.deriveKey(identity.privateKey, new Uint8Array(), 'quantd-guests-1');
    return { epoch: GUEST_EPOCH, key };
  }

  /** The current state that invites are checked against. */
  inviteContext(): InviteContext {
    const { state, roster } = this.require();
    return { nowMs: this.ports.wallClock(), epoch: newestKey(state).epoch, roster };
  }

  /**
   * Changes the state, after it is on disk; one change at a time. `decide` gets the old state
   * and may throw: then nothing changes. If it returns the same state, nothing is written.
   */
  update(decide: (state: ClusterState | undefined) => ClusterState | undefined): Promise<void> {
    return this.#changes.run(async () => {
      const next = decide(this.#state);
      if (next === this.#state) return;
      if (next === undefined) await this.ports.store.remove();
      else await this.ports.store.write(stateToFile(next));
      if (next !== undefined) for (const listener of this.#heralds) listener(next);
      this.#hold(next);
      for (const listener of this.#listeners) listener();
    });
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Calls the listener when a state is on disk but not in use yet: the last chance to notify removed members. */
  onWritten(listener: (next: ClusterState) => void): () => void {
    this.#heralds.add(listener);
    return () => this.#heralds.delete(listener);
  }

  /** Creates a cluster with this machine as its only member, and forgets an older one. */
  found(name: string): Promise<void> {
    const { identity, cryptography } = this.ports;
    const record = sealRecord(
      {
        kind: 'admit',
        cluster: this.self,
        sequence: 1,
        peer: this.self,
        name: cleanName(name),
        role: 'coordinator',
        invite: NO_INVITE,
      },
      (message) => identity.sign(message),
    );
    return this.update(() => ({
      cluster: this.self,
      networkKeys: [{ epoch: 1, key: cryptography.random(NETWORK_KEY_BYTES) }],
      records: [record],
      invites: [],
      addresses: {},
    }));
  }

  /**
   * Merges signed records from any machine; true if they changed anything.
   * @throws FaultError `badRecord` if the cluster owner has not signed one of them
   */
  async merge(records: readonly Uint8Array[]): Promise<boolean> {
    let changed = false;
    await this.update((state) => {
      if (state === undefined) return state;
      const roster = this.require().roster.copy();
      for (const record of records) changed = roster.merge(record) || changed;
      return changed ? { ...state, records: roster.records() } : state;
    });
    return changed;
  }

  /** Adopts a newer network key of the cluster owner; older and equal ones change nothing. */
  takeKey(key: NetworkKey): Promise<void> {
    assert(key.key.length === NETWORK_KEY_BYTES, 'a network key has 32 bytes');
    return this.update((state) =>
      state === undefined || this.isGuest || key.epoch <= newestKey(state).epoch
        ? state
        : withKey(state, key),
    );
  }

  /** Stores a member's addresses; the newest are tried first. */
  learnAddresses(peer: PeerId, addresses: readonly string[]): Promise<void> {
    return this.update((state) => {
      const known = state?.addresses[peer] ?? [];
      const next = [...new Set([...addresses, ...known])].slice(0, MEMBER_ADDRESSES_MAX);
      if (state === undefined || next.join() === known.join()) return state;
      return { ...state, addresses: { ...state.addresses, [peer]: next } };
    });
  }

  forget(): Promise<void> {
    return this.update(() => undefined);
  }

  #hold(state: ClusterState | undefined): void {
    this.#state = state;
    this.#roster =
      state && new Roster(state.cluster, this.ports.cryptography.verify, state.records);
  }
}

export function newestKey(state: ClusterState): NetworkKey {
  const [newest] = state.networkKeys;
  assert(newest !== undefined, 'a cluster has a network key');
  return newest;
}

export function withKey(state: ClusterState, key: NetworkKey): ClusterState {
  return { ...state, networkKeys: [key, ...state.networkKeys].slice(0, NETWORK_KEYS_MAX) };
}
