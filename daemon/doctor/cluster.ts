/** Checks this machine's membership and port, and the connection to each member in both directions. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Checkup, LinkCheck, MemberView } from '../../proto/reports/cluster.ts';
import { type DoctorRequest, type Finding, fine, found } from '../../proto/reports/doctor.ts';
import { anyFirewallHint } from '../../proto/system/firewall.ts';
import { loadIdentity, openClusterStore, readPeerPort } from '../adapters/disk/cluster-store.ts';
import { cryptography } from '../adapters/disk/cryptography.ts';
import { isLoopback } from '../cluster/listen-addresses.ts';
import { DEFAULT_PORT } from '../cluster/reachability.ts';
import { Membership } from '../roles/membership/membership.ts';
import { checkClock, ofFault } from './findings.ts';
import { askDaemon, portHolder } from './holders.ts';

export async function* checkCluster(request: DoctorRequest): AsyncIterable<Finding> {
  const checkup = await askDaemon<Checkup>(request.dataDirectory, '/v1/cluster/checkup');
  yield* checkup === undefined || checkup.view.state === 'revoked'
    ? checkStored(request)
    : checkRunning(checkup);
}

async function* checkStored({ dataDirectory, dataOption }: DoctorRequest): AsyncIterable<Finding> {
  let membership: Membership | undefined;
  try {
    // Loading would create a key if there is none.
    if (existsSync(join(dataDirectory, 'identity'))) {
      const identity = await loadIdentity(dataDirectory);
      const store = openClusterStore(dataDirectory);
      membership = await Membership.open({ identity, cryptography, store, wallClock: Date.now });
    }
  } catch (error) {
    yield ofFault('cluster-damaged', error);
    return;
  }
  if (
    membership?.state === undefined ||
    membership
      .require()
      .roster.members()
      .every(({ peer }) => peer === membership.self)
  ) {
    yield fine('this machine works alone; quantd up --lan invites others');
    return;
  }
  if (membership.roleOf(membership.self) === undefined) {
    yield found('removed', 'the cluster owner has removed this machine', {
      hint: `ask its user for a new invite, then: quantd join -${dataOption}; or work alone: quantd leave${dataOption}`,
    });
    return;
  }
  const start = `quantd ${membership.isOwner ? 'up --lan' : 'join'}${dataOption}`;
  yield found('not-started', 'this machine belongs to a cluster, but its daemon is not running', {
    hint: `start one in a separate terminal, with the same options as before: ${start}`,
  });
  const port = await readPeerPort(dataDirectory);
  const holder = await portHolder(port);
  if (holder === undefined) return;
  yield found(
    'port-taken',
    `${holder} is using port ${port}, on which members connect to this machine`,
    {
      hint: 'stop that program first; otherwise quantd uses another port, which firewalls must allow',
    },
  );
}

function* checkRunning({ view, links }: Checkup): Iterable<Finding> {
  const port = portOf(view.listens);
  const isClosed = view.listens.every(
    (address) => isLoopback(address) && !address.includes('/hole/'),
  );
  yield fine(
    `${view.name} ${isClosed ? 'does not accept connections from other machines' : 'accepts connections'}`,
  );
  for (const member of view.members) {
    const link = links.find(({ peer }) => peer === member.peer);
    if (link === undefined) continue;
    if (member.isConnected) yield* checkLink(member, link, port);
    // Workers that accept no connections have no connection with each other, and need none.
    else if (view.state === 'coordinator' || member.role === 'coordinator') {
      yield checkAbsence(member, link, isClosed && view.state === 'coordinator');
    }
  }
  const unheard = view.members.filter(({ peer }) =>
    links.some((link) => link.peer === peer && link.isHeard === false),
  );
  if (unheard.length === 0) return;
  const names = unheard.map(({ name }) => name).join(', ');
  const text = `multicast does not reach ${names}: join --nearby fails, and so does finding a new address`;
  yield found('no-multicast', text, {
    hint: `give the coordinator a fixed address, or allow multicast in the router and on both machines: ${anyFirewallHint(5353, 'udp')}`,
  });
}

function checkAbsence(
  member: MemberView,
  { there, addresses }: LinkCheck,
  isClosed: boolean,
): Finding {
  const { name, why, version, role } = member;
  if (version !== undefined) return refusal(member);
  if (isClosed && !addresses.some(isLoopback)) {
    return found('closed-to-others', `${name} cannot connect to this machine`, {
      hint: 'stop quantd up, and start it with --lan or --internet',
    });
  }
  const start = `its user must start quantd ${role === 'coordinator' ? 'up --lan' : 'join'} there`;
  const text = `${name} is offline${why === undefined ? '' : `: ${why}`}`;
  const otherwise =
    // No firewall stands between two daemons of one machine.
    there === 'blocked' && !addresses.every(isLoopback)
      ? openPort(name, portOf(addresses))
      : 'run quantd doctor there for details';
  return found('member-away', text, { hint: `${start}; if that is running, ${otherwise}` });
}

/** The daemon's reason includes the fix. */
function refusal({ name, why = `run quantd doctor on ${name}` }: MemberView): Finding {
  return found('member-refused', `${name} cannot work with this machine`, { hint: why });
}

function* checkLink(member: MemberView, link: LinkCheck, ownPort: number): Iterable<Finding> {
  const { name } = member;
  if (member.why !== undefined) yield refusal(member);
  if (link.passes === 'nothing') {
    yield found('member-silent', `${name} is connected, but does not answer`, {
      hint: 'a run may be saturating a slow link, or the link drops jumbo frames; otherwise its user must run quantd doctor there',
    });
    return;
  }
  if (link.passes === 'small') {
    yield found('large-packets', `small packets pass to ${name} and back, but large ones do not`, {
      hint: 'turn jumbo frames off on both machines; on Linux: sudo ip link set INTERFACE mtu 1500',
    });
  }
  if (link.there === 'blocked') {
    const hint = openPort(name, portOf(link.addresses));
    yield found('one-way', `${name} is connected, but this machine cannot connect to it`, { hint });
  }
  if (link.back === 'blocked') {
    const hint = openPort('this machine', ownPort);
    yield found('one-way', `${name} is connected, but cannot connect to this machine`, { hint });
  }
  yield* checkClock(name, link.aheadSeconds ?? 0);
  const isMutual = link.there === 'open' && link.back === 'open';
  yield fine(`${name} ${isMutual ? 'is reachable in both directions' : 'answers'}`);
}

function openPort(machine: string, port: number): string {
  return `an administrator of ${machine} must open its firewall: ${anyFirewallHint(port)}`;
}

function portOf(addresses: readonly string[]): number {
  return Number(/\/tcp\/(\d+)/.exec(addresses.join())?.[1] ?? DEFAULT_PORT);
}
