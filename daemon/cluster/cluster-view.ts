/** Collects for the local API what membership and network know. */

import { buildOf } from '../../proto/build.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type {
  ClusterView,
  InviteView,
  MemberView,
  NearbyView,
} from '../../proto/reports/cluster.ts';
import {
  type Invite,
  type InviteContext,
  inviteState,
  usesLeft,
} from '../core/membership/ledger.ts';
import { cleanName } from '../core/membership/names.ts';
import { fingerprintOf } from '../core/membership/peer-id.ts';
import type { AdmitRecord } from '../core/membership/records.ts';
import type { ConnectedPeer } from '../ports/index.ts';
import { type Membership, newestKey } from '../roles/membership/membership.ts';
import type { Absence } from './absences.ts';

// Enough for a sentence with advice; the other machine may have sent a part of it.
const WHY_CHARACTERS_MAX = 400;

export function viewInvite(invite: Invite, context: InviteContext): InviteView {
  return {
    id: invite.id,
    label: invite.label,
    role: invite.role,
    uses: invite.uses,
    usesLeft: usesLeft(invite),
    created: new Date(invite.createdMs).toISOString(),
    expires: new Date(invite.expiresMs).toISOString(),
    state: inviteState(invite, context),
  };
}

export function viewMembers(
  membership: Membership,
  connected: readonly ConnectedPeer[],
  own: Pick<ConnectedPeer, 'peer' | 'hello'>,
  knownOf: (peer: PeerId) => Absence & Pick<MemberView, 'addresses' | 'pause' | 'cards'>,
): MemberView[] {
  const { state } = membership;
  if (state === undefined) return [];
  const { roster } = membership.require();
  const hellos = new Map([own, ...connected].map(({ peer, hello }) => [peer, hello]));
  const shown = roster.members().filter(({ peer, role }) => role !== 'guest' || peer === own.peer);
  return shown.map((record): MemberView => {
    const hello = hellos.get(record.peer);
    const { addresses, pause, cards, why, version, lastSeenMs } = knownOf(record.peer);
    return {
      ...viewRecord(membership, record),
      isConnected: hello !== undefined,
      addresses,
      pause,
      ...(why === undefined ? {} : { why: cleanName(why, WHY_CHARACTERS_MAX) }),
      ...(hello === undefined
        ? {
            ...(version === undefined ? {} : { version: cleanName(version) }),
            ...(lastSeenMs === undefined ? {} : { lastSeen: new Date(lastSeenMs).toISOString() }),
          }
        : {
            ...buildOf(hello),
            version: cleanName(hello.version),
            isa: cleanName(hello.isa),
            threads: hello.threads,
            ramBytes: hello.ramBytes,
            ramBytesMax: hello.ramBytesMax,
            diskBytes: hello.diskBytes,
            bytesPerSecond: hello.bytesPerSecond,
            cards,
          }),
    };
  });
}

function viewRecord(
  membership: Membership,
  { peer, name, role }: AdmitRecord,
): Pick<MemberView, 'peer' | 'fingerprint' | 'name' | 'role' | 'isSelf'> {
  const fingerprint = fingerprintOf(peer, membership.ports.cryptography.sha256);
  return { peer, fingerprint, name, role, isSelf: peer === membership.self };
}

/** This machine's role in its cluster, and the members. */
export function viewCluster(
  membership: Membership,
  isWaiting: boolean,
): Pick<ClusterView, 'state' | 'cluster' | 'owner' | 'epoch'> {
  const { state } = membership;
  if (state === undefined) return { state: isWaiting ? 'nearby' : 'none' };
  const isIn = membership.roleOf(membership.self) !== undefined;
  return {
    state: membership.isOwner ? 'coordinator' : isIn ? 'member' : 'revoked',
    cluster: fingerprintOf(state.cluster, membership.ports.cryptography.sha256),
    owner: state.cluster,
    epoch: newestKey(state).epoch,
  };
}

export function viewNearby(machine: {
  readonly peer: PeerId;
  readonly name: string;
  readonly fingerprint: string;
  readonly offered?: boolean;
  readonly agreed?: boolean;
  readonly why?: string;
}): NearbyView {
  const { name, fingerprint, offered = false, agreed = false, why } = machine;
  return { name, fingerprint, isApproved: offered || agreed, ...(why && { why }) };
}
