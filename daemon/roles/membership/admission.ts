/**
 * Lets the cluster owner create invites, admit machines and remove members.
 *
 *   join request ──▶ proof ──▶ ledger ──▶ disk ──▶ answer (record, network key)
 *
 * Only the cluster owner's key signs records. Every change is on disk before the answer.
 */

import { isOlder } from '../../../proto/build.ts';
import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { MemberRole, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { ClusterState, NetworkKey } from '../../core/membership/cluster-state.ts';
import { clusterFaults, guestFaults, joinFaults } from '../../core/membership/faults.ts';
import {
  decodeJoinRequest,
  encodeJoinAnswer,
  type JoinRequest,
  proofMessage,
} from '../../core/membership/join-messages.ts';
import {
  INVITES_MAX,
  type Invite,
  inviteState,
  keptInvites,
  spendInvite,
} from '../../core/membership/ledger.ts';
import { fingerprintOf } from '../../core/membership/peer-id.ts';
import { type MemberRecord, sealRecord } from '../../core/membership/records.ts';
import type { Roster } from '../../core/membership/roster.ts';
import {
  encodeToken,
  INVITE_ID_BYTES,
  INVITE_USES_MAX,
  NETWORK_KEY_BYTES,
  SECRET_BYTES,
} from '../../core/membership/token.ts';
import { type Membership, newestKey, withKey } from './membership.ts';

/** The purpose in the key that is derived from a token's secret; only that key is stored. */
export const VERIFIER_PURPOSE = 'quantd-invite-1';
// The cluster owner connects to every member, and all records must fit into the smallest machine. Guests are
// counted separately, so that they never crowd out trusted members.
const MEMBERS_MAX = 256;

type RecordBody = MemberRecord extends infer R
  ? R extends MemberRecord
    ? Omit<R, 'cluster' | 'sequence'>
    : never
  : never;

interface InviteOptions {
  readonly role: MemberRole;
  readonly uses: number;
  readonly ttlMs: number;
  /** Addresses at which joiners reach this machine. */
  readonly addresses: readonly string[];
  readonly boundTo?: PeerId;
  readonly label?: string | undefined;
}

export interface Departed {
  readonly peer: PeerId;
  readonly name: string;
}

export class Admission {
  readonly #membership: Membership;
  readonly #attempts: AttemptLimit;
  readonly #guestAttempts: AttemptLimit;
  readonly #version: string;

  /** @param version of quantd, which joiners must have too */
  constructor(membership: Membership, version: string) {
    this.#version = version;
    this.#membership = membership;
    this.#attempts = new AttemptLimit(membership.ports.wallClock);
    this.#guestAttempts = new AttemptLimit(membership.ports.wallClock);
  }

  /** Whether unknown peers may connect. */
  get isOpen(): boolean {
    const { state, isOwner } = this.#membership;
    if (state === undefined || !isOwner) return false;
    const context = this.#membership.inviteContext();
    return state.invites.some((invite) => inviteState(invite, context) === 'open');
  }

  /** @throws FaultError `notCoordinator`, `badOption`, `invitesMax` */
  async invite(options: InviteOptions): Promise<{ token: string; invite: Invite }> {
    const { cryptography, wallClock } = this.#membership.ports;
    const { state } = this.#owned();
    if (options.uses < 1 || options.uses > INVITE_USES_MAX) {
      throw new FaultError(clusterFaults.badOption, {
        why: `--uses must be between 1 and ${INVITE_USES_MAX}`,
      });
    }
    const id = cryptography.random(INVITE_ID_BYTES);
    const secret = cryptography.random(SECRET_BYTES);
    const { epoch, key } = this.#keyFor(options.role);
    const nowMs = wallClock();
    const invite: Invite = {
      id: id.toHex(),
      role: options.role,
      createdMs: nowMs,
      expiresMs: nowMs + options.ttlMs,
      uses: options.uses,
      verifier: cryptography.deriveKey(secret, id, VERIFIER_PURPOSE),
      epoch,
      spentBy: [],
      boundTo: options.boundTo,
      label: options.label,
    };
    await this.#change((held) => {
      const context = this.#membership.inviteContext();
      const open = held.invites.filter((other) => inviteState(other, context) === 'open');
      if (open.length >= INVITES_MAX - 1) throw new FaultError(clusterFaults.invitesMax);
      return { ...held, invites: [...keptInvites(held.invites, context), invite] };
    });
    const token = encodeToken(
      {
        cluster: state.cluster,
        coordinator: this.#membership.self,
        epoch,
        networkKey: key,
        addresses: options.addresses,
        invite: id,
        secret,
        expiresMs: invite.expiresMs,
        uses: invite.uses,
        role: invite.role,
      },
      cryptography.sha256,
    );
    return { token, invite };
  }

  /**
   * Answers a request to join by `joiner`, whose key the handshake has proven. Without a proof of the
   * invite it reveals nothing about it.
   * @param hasGuestKey then attempts count per invite, and never against trusted members
   */
  async answerJoin(joiner: PeerId, bytes: Uint8Array, hasGuestKey = false): Promise<Uint8Array> {
    try {
      const isAllowed = hasGuestKey
        ? this.#guestAttempts.admits(decodeJoinRequest(bytes).invite)
        : this.#attempts.admits(joiner);
      if (!isAllowed) throw new FaultError(joinFaults.tooManyAttempts);
      return await this.#admit(joiner, decodeJoinRequest(bytes));
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      const { code, why = '' } = error.toMessage();
      return encodeJoinAnswer({ kind: 'refused', code, why });
    }
  }

  async #admit(joiner: PeerId, request: JoinRequest): Promise<Uint8Array> {
    await this.#change((state, roster) => {
      const invite = this.#provenInvite(state, joiner, request);
      // A machine that cannot work with this one must not use up the invite.
      if (request.version !== this.#version) {
        throw new FaultError(joinFaults.otherRelease, { why: whyRefused(request, this.#version) });
      }
      const spent = spendInvite(invite, joiner, this.#membership.inviteContext());
      // A member that asks again gets the same answer; nothing changes.
      if (spent === invite && roster.member(joiner)?.invite === invite.id) return state;
      const isGuest = invite.role === 'guest';
      const alike = roster.members().filter(({ role }) => (role === 'guest') === isGuest);
      if (isGuest && (roster.roleOf(joiner) ?? 'guest') !== 'guest') {
        throw new FaultError(guestFaults.isMember);
      }
      if (alike.length >= MEMBERS_MAX) throw new FaultError(clusterFaults.membersMax);
      const record = this.#sealed(roster, {
        kind: 'admit',
        peer: joiner,
        name: request.name,
        role: invite.role,
        invite: invite.id,
      });
      roster.merge(record);
      const invites = state.invites.map((other) => (other === invite ? spent : other));
      return { ...state, invites, records: roster.records() };
    });
    const { roster } = this.#membership.require();
    // Members send each other the remaining records.
    const records = [joiner, this.#membership.self].flatMap((peer) => roster.recordOf(peer) ?? []);
    const networkKey = this.#keyFor(roster.roleOf(joiner) ?? 'guest');
    return encodeJoinAnswer({ kind: 'admitted', records, networkKey });
  }

  #keyFor(role: MemberRole): NetworkKey {
    return role === 'guest' ? this.#membership.guestKey : newestKey(this.#owned().state);
  }

  #provenInvite(state: ClusterState, joiner: PeerId, request: JoinRequest): Invite {
    const { cryptography } = this.#membership.ports;
    const invite = state.invites.find(({ id }) => id === request.invite);
    const message = proofMessage(state.cluster, joiner, this.#membership.self, request.nonce);
    // An unknown invite takes as long as a wrong proof.
    const key = invite?.verifier ?? new Uint8Array(NETWORK_KEY_BYTES);
    const isProven = cryptography.isSame(cryptography.mac(key, message), request.proof);
    if (invite === undefined || !isProven) throw new FaultError(joinFaults.unknownInvite);
    return invite;
  }

  /**
   * Removes members and changes the network key, which also invalidates every invite with the old one.
   * @throws FaultError `revokesItself`
   */
  async revokeMembers(peers: readonly PeerId[]): Promise<void> {
    const { cryptography } = this.#membership.ports;
    if (peers.includes(this.#membership.self)) throw new FaultError(clusterFaults.revokesItself);
    await this.#change((state, roster) => {
      for (const peer of peers) {
        if (roster.member(peer) === undefined) throw new FaultError(clusterFaults.nothingFound);
        roster.merge(this.#sealed(roster, { kind: 'revoke', peer }));
      }
      const epoch = newestKey(state).epoch + 1;
      const key = cryptography.random(NETWORK_KEY_BYTES);
      const left = peers.reduce(without, state);
      return withKey({ ...left, records: roster.records() }, { epoch, key });
    });
  }

  async revokeInvite(invite: string): Promise<void> {
    await this.#change((state, roster) => {
      roster.merge(this.#sealed(roster, { kind: 'revoke-invite', invite }));
      return { ...state, records: roster.records() };
    });
  }

  /** Revokes a guest invite and removes every guest that joined with it. The keys are unchanged. */
  async ban(invite: string): Promise<void> {
    await this.#change((state, roster) => {
      roster.merge(this.#sealed(roster, { kind: 'revoke-invite', invite }));
      for (const { peer, role, invite: own } of roster.members()) {
        if (role !== 'guest' || own !== invite) continue;
        roster.merge(this.#sealed(roster, { kind: 'revoke', peer }));
      }
      return { ...state, records: roster.records() };
    });
  }

  /** A member has left the cluster, and has deleted the network key; or a guest is removed. */
  async release(peer: PeerId): Promise<void> {
    if (peer === this.#membership.self) return;
    await this.#change((state, roster) => {
      if (roster.member(peer) === undefined) return state;
      roster.merge(this.#sealed(roster, { kind: 'revoke', peer }));
      return { ...without(state, peer), records: roster.records() };
    });
  }

  /**
   * Finds a member or an invite by name, fingerprint, peer id, or a prefix of an invite's id.
   * @throws FaultError `nothingFound`, `ambiguousName`
   */
  find(text: string): { member: Departed } | { invite: Invite } {
    const { state, roster } = this.#owned();
    const { sha256 } = this.#membership.ports.cryptography;
    const members = roster
      .members()
      .filter(
        ({ peer, name }) => [peer, name].includes(text) || fingerprintOf(peer, sha256) === text,
      );
    const isId = /^[0-9a-f]{4,16}$/.test(text);
    const invites = state.invites.filter(
      ({ id, label }) => (isId && id.startsWith(text)) || (members.length === 0 && label === text),
    );
    if (members.length + invites.length > 1) {
      throw new FaultError(clusterFaults.ambiguousName, { why: text });
    }
    const [member] = members;
    const [invite] = invites;
    if (member !== undefined) return { member };
    if (invite !== undefined) return { invite };
    throw new FaultError(clusterFaults.nothingFound, { why: text });
  }

  #owned(): { state: ClusterState; roster: Roster } {
    const held = this.#membership.require();
    if (this.#membership.isOwner) return held;
    throw new FaultError(clusterFaults.notCoordinator);
  }

  /** `decide` may add to the roster, which is a copy. */
  #change(decide: (state: ClusterState, roster: Roster) => ClusterState): Promise<void> {
    return this.#membership.update(() => {
      const { state, roster } = this.#owned();
      return decide(state, roster.copy());
    });
  }

  #sealed(roster: Roster, body: RecordBody): Uint8Array {
    const numbered = { cluster: roster.cluster, sequence: roster.nextSequence() };
    const { identity } = this.#membership.ports;
    return sealRecord({ ...body, ...numbered }, (message) => identity.sign(message));
  }
}

/** The reason that the joiner shows; it accepts at most 64 characters. */
function whyRefused({ version }: JoinRequest, own: string): string {
  const has = `the coordinator has ${own}`;
  if (isOlder(version, own)) return `${has}; upgrade with its install line`;
  return `${has}, older than ${version}: upgrade it`;
}

function without(state: ClusterState, peer: PeerId): ClusterState {
  const { [peer]: _, ...addresses } = state.addresses;
  return { ...state, addresses };
}

/** The faults that a coordinator may answer with, by code. */
export const answerFaults: ReadonlyMap<string, FaultKind> = new Map(
  [...Object.values(joinFaults), clusterFaults.membersMax, guestFaults.isMember].map((kind) => [
    kind.code,
    kind,
  ]),
);

// Rate-limits join attempts by unknown peers, individually and in total.

const INTERVAL_MS = 60_000;
// Enough for typos, and for asking again after a lost answer.
const ATTEMPTS_EACH_MAX = 20;
// Peer ids cost nothing, so there is also a limit for all of them.
const ATTEMPTS_ALL_MAX = 200;

class AttemptLimit {
  readonly #now: () => number;
  readonly #counts = new Map<string, number>();
  #all = 0;
  #sinceMs = Number.NEGATIVE_INFINITY;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** Counts an attempt; false if it is one too many. */
  admits(who: string): boolean {
    // Setting the clock back must not lock everybody out.
    if (Math.abs(this.#now() - this.#sinceMs) >= INTERVAL_MS) {
      this.#counts.clear();
      this.#all = 0;
      this.#sinceMs = this.#now();
    }
    this.#all++;
    if (this.#all > ATTEMPTS_ALL_MAX) return false;
    const count = (this.#counts.get(who) ?? 0) + 1;
    this.#counts.set(who, count);
    return count <= ATTEMPTS_EACH_MAX;
  }
}
