/**
 * Members, invites and machines nearby, as text.
 *
 *   ClusterView, InviteView ──▶ lines
 */

import { isOlder } from '../../proto/build.ts';
import type {
  Approved,
  ClusterView,
  InviteMade,
  InviteView,
  MemberView,
  NearbyView,
  PackageView,
  Revoked,
} from '../../proto/reports/cluster.ts';
import { distinctName } from '../../proto/reports/cluster.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText, secondsText, tableText } from '../format.ts';
import { guestChanges, guestLines, visitLines } from './guest-view.ts';
import { listInstallLines } from './install-lines.ts';
import { cardText } from './overview-view.ts';

const states = {
  none: 'not in a cluster',
  nearby: 'waiting for a nearby coordinator',
  coordinator: 'coordinator',
  member: 'member',
  revoked: 'removed from its cluster',
} as const satisfies Record<ClusterView['state'], string>;

/** @param columns of the terminal; none for a file or a pipe */
export function renderPeers(view: ClusterView, columns?: number): string[] {
  const cluster = view.cluster === undefined ? '' : ` · cluster ${view.cluster}`;
  return [
    `${view.name} (${view.fingerprint}) · ${states[view.state]}${cluster}`,
    ...(view.members.length > 0 ? memberTable(view.members, columns) : []),
    ...cardLines(view),
    ...view.members.filter(({ why }) => why !== undefined).map(absenceLine),
    ...pauseLines(view),
    ...upgradeLines(view),
    ...guestLines(view.guests),
    ...visitLines(view),
    ...renderNearby(view),
  ];
}

const MEMBER_HEAD = 'name fingerprint role state ISA threads RAM speed address'.split(' ');
// In a narrow terminal the columns from this one on get a table of their own.
const DETAILS_FROM = 4;

function memberTable(members: readonly MemberView[], columns: number | undefined): string[] {
  const rows = [MEMBER_HEAD, ...members.map(memberRow)];
  const whole = tableText(rows, [5, 6, 7]);
  if (!columns || whole.every((line) => line.length <= columns)) return whole;
  const identities = rows.map((row) => row.slice(0, DETAILS_FROM));
  const names = ['name', ...members.map((member) => distinctName(member, members))];
  const details = rows.map((row, at) => [names[at] ?? '', ...row.slice(DETAILS_FROM)]);
  return [...tableText(identities, []), '', ...tableText(details, [2, 3, 4])];
}

function memberRow(member: MemberView): string[] {
  const { threads, bytesPerSecond } = member;
  // As in a plan: the most that a run may take.
  const ramBytes = member.ramBytesMax ?? member.ramBytes;
  return [
    member.name,
    member.fingerprint,
    member.role,
    memberState(member),
    member.isa ?? '',
    threads === undefined ? '' : String(threads),
    ramBytes === undefined ? '' : bytesText(ramBytes),
    bytesPerSecond === undefined ? '' : `${bytesText(bytesPerSecond)}/s`,
    addressText(member.addresses[0] ?? ''),
  ];
}

function cardLines({ members, guests = [] }: ClusterView): string[] {
  const all = [...members, ...guests.flatMap(({ machines }) => machines)];
  return all.flatMap((machine) =>
    (machine.cards ?? []).map(
      (card) => `gpu ${card.index} of ${distinctName(machine, all)}: ${cardText(card)}`,
    ),
  );
}

function memberState({ isSelf, isConnected, pause }: MemberView): string {
  if (pause !== undefined) return 'paused';
  return isSelf ? 'here' : isConnected ? 'connected' : 'offline';
}

/** Whether it is a DHT address. */
export function isDhtAddress(address: string): boolean {
  return address.includes('/hole/');
}

/** The address without the peer id, and without the machine's DHT key. */
export function addressText(address: string): string {
  if (isDhtAddress(address)) return 'through the internet';
  const [, host] = /^\/ip4\/([^/]+)\/udp\//.exec(address) ?? [];
  if (host !== undefined) return `${host}, through the internet`;
  const [, kind, at = '', port] = /^\/ip([46])\/([^/]+)\/tcp\/(\d+)/.exec(address) ?? [];
  if (kind === undefined) return address.replace(/\/p2p\/.*$/, '');
  return `${kind === '6' ? `[${at}]` : at}:${port}`;
}

function absenceLine({ name, why, lastSeen, isConnected }: MemberView): string {
  if (isConnected) return `${name}: ${why}`;
  const seen = lastSeen === undefined ? '' : `; last seen ${new Date(lastSeen).toLocaleString()}`;
  return `${name} is offline: ${why}${seen}`;
}

function pauseLines({ members, guests = [] }: ClusterView): string[] {
  const machines = [...members, ...guests.flatMap(({ machines }) => machines)];
  return machines.flatMap(({ name, pause }) => (pause ? `${name} is paused ${pause}` : []));
}

function pauseChanges(before: ClusterView | undefined, after: ClusterView): string[] {
  const known = before?.members ?? [];
  return after.members.flatMap(({ peer, name, pause, isConnected }) => {
    if (!isConnected || pause === known.find((member) => member.peer === peer)?.pause) return [];
    return pause === undefined ? `${name} works again` : `${name} is paused ${pause}`;
  });
}

function upgradeLines({ members, package: served }: ClusterView): string[] {
  const own = members.find(({ isSelf }) => isSelf)?.version ?? '';
  const older = members.filter(({ version }) => version !== undefined && isOlder(version, own));
  if (older.length === 0 || served?.scripts === undefined) return [];
  const names = older.map(({ name }) => name).join(', ');
  return [`This installs quantd ${own} on ${names}:`, ...renderInstallLines(served, 'quantd join')];
}

/** Machines that are waiting for approval here. */
function renderNearby(view: ClusterView): string[] {
  return [...view.nearby.map(nearbyLine), ...view.offers.map(offerLine)];
}

export function nearbyLine(machine: NearbyView): string {
  const who = `${machine.name} (${machine.fingerprint})`;
  if (machine.why !== undefined) {
    return `${who} is waiting to join but cannot be reached: ${machine.why}. Check that its firewall allows this port.`;
  }
  return machine.isApproved
    ? `${who} was invited; its owner must approve this there`
    : `${who} is waiting to join: quantd approve ${argument(machine)}`;
}

function offerLine(machine: NearbyView): string {
  const who = `${machine.name} (${machine.fingerprint})`;
  return machine.isApproved
    ? `${who} was approved and will send an invite`
    : `${who} invites this machine: quantd approve ${argument(machine)}`;
}

export function renderApproved({ name, fingerprint, isOneSided }: Approved): string[] {
  const next = isOneSided ? 'its owner must approve this machine there' : 'it will send an invite';
  return [`${name} (${fingerprint}) is approved: ${next}`];
}

/** The name, if it needs no shell quoting, else the fingerprint. */
function argument({ name, fingerprint }: NearbyView): string {
  return /^[A-Za-z0-9][A-Za-z0-9._-]*$/.test(name) ? name : fingerprint;
}

export function renderInvites(invites: readonly InviteView[], nowMs: number): string[] {
  if (invites.length === 0) return ['no invites', '  hint: quantd invite'];
  const rows = invites.map((invite) => [
    invite.id,
    invite.role,
    `${invite.usesLeft} of ${invite.uses}`,
    expiryText(invite, nowMs),
    invite.state,
    invite.label ?? '',
  ]);
  const label = invites.some(({ label }) => label !== undefined) ? 'label' : '';
  return tableText([['id', 'role', 'uses left', 'expires', 'state', label], ...rows], []);
}

export function renderRevoked({ kind, which, invitesEnded }: Revoked): string[] {
  const invites = `also revoked: ${countedText(invitesEnded, 'open invite')}; create new ones with quantd invite`;
  return [
    `revoked: ${which}`,
    ...(kind === 'member' ? ['the network key has changed for all others'] : []),
    ...(invitesEnded > 0 ? [invites] : []),
  ];
}

function expiryText({ expires }: InviteView, nowMs: number): string {
  const seconds = (Date.parse(expires) - nowMs) / 1000;
  return seconds > 0 ? `in ${secondsText(seconds)}` : `${secondsText(-seconds)} ago`;
}

const invited = {
  worker: 'other machine',
  coordinator: 'machine that may also start runs',
  guest: 'guest machine',
} as const satisfies Record<InviteMade['role'], string>;

const GUEST_LINES = [
  'Guests of one invite never cross-check each other and are banned together: give each person their own invite.',
  'They download the model themselves, without a token: they cannot help with a gated, private or local one.',
  'They save little of a single --best run. With --spread, two guests take a whole model of a queue.',
];

/** The commands to type on another machine, and how long the invite is valid. */
export function renderInvite(invite: InviteMade, nowMs: number): string[] {
  const which = invited[invite.role];
  const uses = invite.uses === 1 ? 'one machine' : `${invite.uses} machines`;
  return [
    `Run this on each ${which}, and paste the invite below when it asks for it:`,
    '',
    '  quantd join -',
    ...(invite.needsInternet === true
      ? ['  quantd join - --internet      from another network']
      : []),
    '',
    `The invite (good for ${uses}, expires ${expiryText(invite, nowMs)}):`,
    '',
    `  ${invite.token}`,
    '',
    ...(invite.role === 'guest' ? GUEST_LINES : []),
    ...(invite.package?.scripts === undefined ? [] : fetchLines(invite.package)),
  ];
}

/** Several invites that were made together, each on a line that can be copied. */
export function renderInviteList(invites: readonly InviteMade[], nowMs: number): string[] {
  const [first] = invites;
  if (first === undefined) return [];
  const join = first.needsInternet
    ? 'quantd join - (from another network with --internet)'
    : 'quantd join -';
  return [
    ...tableText(
      invites.map(({ label = '', token }) => [label, token]),
      [],
    ),
    '',
    `Give each person one invite. It expires ${expiryText(first, nowMs)}, and is pasted into: ${join}`,
    'quantd invites shows which are used, and quantd revoke LABEL cancels one.',
  ];
}

function fetchLines(served: PackageView): string[] {
  return [
    'On a machine without this version of quantd, paste one of these lines. It installs quantd from here, and asks for the invite qd1…',
    ...renderInstallLines(served, 'quantd join -'),
    '',
  ];
}

function renderInstallLines(served: PackageView, next: string): string[] {
  return listInstallLines(served, next).flatMap(({ systems, line }) => [
    '',
    `On ${systems}:`,
    `  ${line}`,
  ]);
}

const isLoopback = (address: string): boolean => /^\/ip4\/127\.|^\/ip6\/::1\//.test(address);

export function isLoopbackOnly({ listens }: Pick<ClusterView, 'listens'>): boolean {
  return listens.every(isLoopback);
}

/** How to open the ports in the firewall; nothing if only this machine can connect. */
export function firewallLines(
  system: { firewallHint(ports: readonly string[]): string },
  listens: readonly string[],
  served?: PackageView,
): string[] {
  const outer = listens.find((address) => !isLoopback(address));
  const port = outer === undefined ? undefined : /\/tcp\/(\d+)/.exec(outer)?.[1];
  if (port === undefined) return [];
  const ports = [port, ...(served === undefined ? [] : [new URL(served.url).port])];
  return [`firewall ${system.firewallHint(ports)}`];
}

/** The changes that a person wants to see while a daemon runs. */
export function renderChange(before: ClusterView | undefined, after: ClusterView): string[] {
  const previous = new Map((before?.members ?? []).map((member) => [member.peer, member]));
  // A new member is reported when it connects, not when it is admitted.
  const changed = after.members.filter(
    ({ peer, isSelf, isConnected }) =>
      !isSelf && isConnected !== (previous.get(peer)?.isConnected ?? false),
  );
  const staying = new Set(after.members.map(({ peer }) => peer));
  // A machine that has left the cluster itself lists nobody, although the others have stayed.
  const listed = before?.state === after.state ? [...previous.values()] : [];
  const gone = listed.filter(({ peer, isSelf }) => !isSelf && !staying.has(peer));
  const known = new Set(before === undefined ? [] : renderNearby(before));
  const upgrade = upgradeLines(after);
  const isUpgradeKnown = before !== undefined && upgradeLines(before).join() === upgrade.join();
  return [
    ...changed.map((member) => `${member.name} (${member.fingerprint}) is ${connection(member)}`),
    ...gone.map(({ name, fingerprint }) => `${name} (${fingerprint}) left the cluster`),
    ...pauseChanges(before, after),
    ...(isUpgradeKnown ? [] : upgrade),
    ...guestChanges(before, after),
    ...renderNearby(after).filter((line) => !known.has(line)),
    ...(before !== undefined && before.state !== after.state
      ? [`this machine is now: ${states[after.state]}`]
      : []),
  ];
}

/** Keeps a busy machine from being reported as offline and connected in turn. */
export class Outages {
  readonly #sinceMs = new Map<string, number>();
  readonly #leastMs: number;

  constructor(leastMs: number) {
    this.#leastMs = leastMs;
  }

  /** `after`, but members that have only just disconnected stay as they were `before`. */
  hideBrief(before: ClusterView | undefined, after: ClusterView, nowMs: number): ClusterView {
    const members = after.members.map((member) => {
      const shown = before?.members.find(({ peer }) => peer === member.peer);
      const sinceMs = this.#sinceMs.get(member.peer) ?? nowMs;
      const isBrief = !member.isConnected && shown?.isConnected && nowMs - sinceMs < this.#leastMs;
      if (isBrief) this.#sinceMs.set(member.peer, sinceMs);
      else this.#sinceMs.delete(member.peer);
      return isBrief ? shown : member;
    });
    return { ...after, members };
  }
}

function connection(member: MemberView): string {
  return member.isConnected
    ? `connected · ${member.isa} · ${countedText(member.threads ?? 0, 'thread')} · ${bytesText(member.bytesPerSecond ?? 0)}/s`
    : 'offline';
}
