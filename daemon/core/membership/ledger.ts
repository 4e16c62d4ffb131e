/**
 * Tracks a coordinator's invites, and whether they are still valid.
 *
 *   Invite, joiner, time ──▶ spendInvite ──▶ the invite with one use spent, or a fault
 *
 * The caller stores the result before it answers. A joiner that asks again after a lost answer does not spend
 * another use.
 */

import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { MemberRole, PeerId } from '../../../proto/peer/peer-messages.ts';
import { joinFaults } from './faults.ts';
import type { Roster } from './roster.ts';

/** Stored invites, both valid and expired. */
export const INVITES_MAX = 256;

export interface Invite {
  /** Lower-case hex; public, unlike the token's secret. */
  readonly id: string;
  readonly role: MemberRole;
  readonly createdMs: number;
  readonly expiresMs: number;
  readonly uses: number;
  /** Derived from the token's secret, which is not stored: enough to check a proof. */
  readonly verifier: Uint8Array;
  /** The epoch of the network key in the token. */
  readonly epoch: number;
  /** The peers that have used it. */
  readonly spentBy: readonly PeerId[];
  /** The only peer that may use it, after an approval. */
  readonly boundTo?: PeerId;
  /** Whom it is for; only the cluster owner's user sees it. */
  readonly label?: string | undefined;
}

type InviteState = 'open' | 'spent' | 'expired' | 'revoked' | 'outdated';

/** The current state that an invite is checked against. */
export interface InviteContext {
  readonly nowMs: number;
  /** The epoch of the newest network key. */
  readonly epoch: number;
  readonly roster: Roster;
}

export function inviteState(invite: Invite, context: InviteContext): InviteState {
  if (context.roster.isInviteRevoked(invite.id)) return 'revoked';
  if (invite.role !== 'guest' && invite.epoch !== context.epoch) return 'outdated';
  if (invite.expiresMs <= context.nowMs) return 'expired';
  return usesLeft(invite) > 0 ? 'open' : 'spent';
}

export function isOpenToHome(invite: Invite, context: InviteContext): boolean {
  return invite.role !== 'guest' && inviteState(invite, context) === 'open';
}

export function usesLeft({ uses, spentBy }: Invite): number {
  return Math.max(0, uses - spentBy.length);
}

const refusals: Readonly<Record<Exclude<InviteState, 'open'>, FaultKind>> = {
  spent: joinFaults.inviteSpent,
  expired: joinFaults.inviteExpired,
  revoked: joinFaults.inviteRevoked,
  outdated: joinFaults.inviteOutdated,
};

/**
 * Spends a use for `peer`, which has proven that it knows the secret; unchanged if it used the invite before.
 * @throws FaultError of joinFaults
 */
export function spendInvite(invite: Invite, peer: PeerId, context: InviteContext): Invite {
  if (invite.boundTo !== undefined && invite.boundTo !== peer) {
    throw new FaultError(joinFaults.unknownInvite);
  }
  const state = inviteState(invite, context);
  const again = invite.spentBy.includes(peer);
  // A member that missed the answer can ask again, even after the invite has ended.
  const isRepeated = again && context.roster.member(peer)?.invite === invite.id;
  // The guest network key is not rotated when a guest is removed, so the invite itself has to keep it out.
  if (again && !isRepeated && invite.role === 'guest' && state !== 'revoked') {
    throw new FaultError(joinFaults.inviteSpent);
  }
  const isForgiven = (again && state === 'spent') || (isRepeated && state === 'expired');
  if (state !== 'open' && !isForgiven) throw new FaultError(refusals[state]);
  return again ? invite : { ...invite, spentBy: [...invite.spentBy, peer] };
}

/** The invites to store beside a new one: valid ones first, then the newest. */
export function keptInvites(invites: readonly Invite[], context: InviteContext): Invite[] {
  const isOpen = (invite: Invite): number => (inviteState(invite, context) === 'open' ? 1 : 0);
  return [...invites]
    .sort((a, b) => isOpen(b) - isOpen(a) || b.createdMs - a.createdMs)
    .slice(0, INVITES_MAX - 1)
    .sort((a, b) => a.createdMs - b.createdMs);
}
