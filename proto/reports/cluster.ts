/**
 * The answers of the local API about the cluster.
 *
 *   GET  /v1/cluster           ClusterView
 *   GET  /v1/cluster/checkup   Checkup
 *   GET  /v1/cluster/invites   InviteView[]
 *   POST /v1/cluster/invites   InviteRequest ──▶ InviteMade
 *   POST /v1/cluster/revoke    WhichRequest ──▶ Revoked
 *   POST /v1/cluster/revoke-away ──▶ Revoked: all members that are not connected
 *   POST /v1/cluster/join      JoinRequest ──▶ Joined
 *   POST /v1/cluster/resume    ──▶ Joined, if this machine is a member already
 *   POST /v1/cluster/nearby    NearbyRequest ──▶ ClusterView: waits for the offer of a coordinator
 *   POST /v1/cluster/words     ──▶ PairingCodeCreated, by which others find this coordinator
 *   POST /v1/cluster/approve   WhichRequest ──▶ Approved
 *   POST /v1/cluster/agree     AgreeRequest, on a guest
 *   POST /v1/cluster/leave     LeaveRequest ──▶ Left
 *
 * Read next: cluster-requests.ts.
 */

import type { FaultMessage } from '../fault.ts';
import type { GraphicsCard, MemberRole, PeerId } from '../peer/peer-messages.ts';
import type { GuestsView, VisitView } from './guests.ts';
import type { HeldItem } from './held-data.ts';

export interface MemberView {
  readonly peer: PeerId;
  /** `ab12-cd34`: the same on every machine. */
  readonly fingerprint: string;
  readonly name: string;
  readonly role: MemberRole;
  readonly isSelf: boolean;
  readonly isConnected: boolean;
  /** Known addresses, the last that worked first. */
  readonly addresses: readonly string[];
  /** Why the member is offline, if that is known; or a problem although it is connected. */
  readonly why?: string;
  /** Why it is paused, in words that follow "paused". */
  readonly pause?: string | undefined;
  /** ISO 8601: when it was last connected since this daemon started. */
  readonly lastSeen?: string;
  /** The version that it reported; for an offline member only if it differs. */
  readonly version?: string;
  readonly commit?: string;
  readonly isa?: string;
  readonly threads?: number;
  readonly ramBytes?: number;
  /** Without `--ram`: the memory that a layer may take if it needs more than `ramBytes`. */
  readonly ramBytesMax?: number | undefined;
  readonly diskBytes?: number;
  /** Source bytes per second. */
  readonly bytesPerSecond?: number;
  /** Absent if it has none, or is offline. */
  readonly cards?: readonly GraphicsCard[] | undefined;
}

/** A machine that waits for a coordinator, or a coordinator that offers membership. */
export interface NearbyView {
  readonly name: string;
  readonly fingerprint: string;
  /** Whether it was approved here; then the other side has to approve. */
  readonly isApproved: boolean;
  /** Why a machine that is there does not answer. */
  readonly why?: string;
}

export interface Download {
  readonly url: string;
  /** Hexadecimal. */
  readonly sha256: string;
}

/** The download of this quantd for other machines, while somebody may need it. */
export interface PackageView extends Download {
  /** The scripts that install it. A daemon that an upgrade has left running may serve none. */
  readonly scripts?: { readonly sh: Download; readonly powerShell: Download };
}

export interface ClusterView {
  /** none: no cluster; nearby: waits for an offer; revoked: removed by its coordinator. */
  readonly state: 'none' | 'nearby' | 'coordinator' | 'member' | 'revoked';
  readonly name: string;
  readonly fingerprint: string;
  /** Fingerprint of the cluster owner, which names the cluster. */
  readonly cluster?: string;
  /** The cluster owner's id. */
  readonly owner?: PeerId;
  /** The epoch of the network key, which counts the removals. */
  readonly epoch?: number;
  readonly listens: readonly string[];
  readonly mdns: boolean;
  /** Without guests. */
  readonly members: readonly MemberView[];
  /** On a cluster owner that has or had some. */
  readonly guests?: readonly GuestsView[];
  /** On a guest. */
  readonly visit?: VisitView;
  /** Machines that wait for this coordinator. */
  readonly nearby: readonly NearbyView[];
  /** Coordinators that offer membership to this machine. */
  readonly offers: readonly NearbyView[];
  readonly package?: PackageView;
  /** Why the last attempt to join, or a member's connection, has failed. */
  readonly trouble?: FaultMessage;
}

/** Whether a new connection can be made; untried if the machine accepts no TCP connections. */
type Way = 'open' | 'blocked' | 'untried';

/** The connectivity of a member. Optional fields are known only for connected members. */
export interface LinkCheck {
  readonly peer: PeerId;
  /** Those that this machine has dialled. */
  readonly addresses: readonly string[];
  readonly there: Way;
  readonly back?: Way;
  /** Which requests make a round trip on the connection. */
  readonly passes?: 'nothing' | 'small' | 'all';
  /** How far its clock is ahead of ours. */
  readonly aheadSeconds?: number;
  /** Whether it answers by multicast; absent if it is not expected to. */
  readonly isHeard?: boolean;
}

export interface Checkup {
  readonly view: ClusterView;
  readonly links: readonly LinkCheck[];
}

export interface InviteView {
  readonly id: string;
  /** Whom it is for, in the words of the user who has made it. */
  readonly label?: string | undefined;
  readonly role: MemberRole;
  readonly uses: number;
  readonly usesLeft: number;
  /** ISO 8601. */
  readonly created: string;
  readonly expires: string;
  /** outdated: the network key has changed since. */
  readonly state: 'open' | 'spent' | 'expired' | 'revoked' | 'outdated';
}

export interface InviteMade extends InviteView {
  readonly token: string;
  /** Whether `join` needs --internet on another network: it does not use the DHT while there are other addresses. */
  readonly needsInternet?: boolean;
  readonly package?: PackageView;
}

export interface Revoked {
  readonly kind: 'member' | 'invite' | 'guest';
  /** The names of the removed members, or the invite's id. */
  readonly which: string;
  /** The number of open invites that ended with the network key. */
  readonly invitesEnded: number;
}

export interface Joined {
  /** Why the coordinator has not answered yet: this machine is a member, and keeps dialling it. */
  readonly waitsFor?: string;
  readonly coordinator: string;
  readonly fingerprint: string;
  readonly role: MemberRole;
  readonly seconds: number;
}

export interface PairingCodeCreated {
  readonly words: string;
}

export interface Approved {
  readonly name: string;
  readonly fingerprint: string;
  /** Whether the other owner still has to approve; otherwise an invite arrives by itself. */
  readonly isOneSided: boolean;
}

export interface Left {
  /** Whether the cluster owner has confirmed; otherwise it may still list this machine, as offline. */
  readonly wasTold: boolean;
  /** What this machine had stored for the others. */
  readonly freed: readonly HeldItem[];
}

interface Named {
  readonly name: string;
  readonly fingerprint?: string | undefined;
}

/** Adds the fingerprint if several machines have this name. */
export function distinctName({ name, fingerprint }: Named, all: readonly Named[]): string {
  const isShared = all.filter((other) => other.name === name).length > 1;
  return isShared && fingerprint ? `${name} (${fingerprint})` : name;
}
