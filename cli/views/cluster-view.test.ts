/** Goal: a person reads what changed, once, and can copy what to type. */

import { expect, test } from 'vitest';
import type { ClusterView, InviteView, MemberView } from '../../proto/reports/cluster.ts';
import { system } from '../system/system.ts';
import {
  firewallLines,
  nearbyLine,
  Outages,
  renderChange,
  renderInvite,
  renderInvites,
  renderPeers,
} from './cluster-view.ts';

const member = (name: string, more: Partial<MemberView> = {}): MemberView => ({
  ...{ peer: `peer-${name}`, fingerprint: 'ab12-cd34', name, role: 'worker' },
  ...{ isSelf: false, isConnected: true, addresses: ['/ip4/10.0.0.2/tcp/7421'] },
  ...{ isa: 'avx2', threads: 8, ramBytes: 2 ** 33, bytesPerSecond: 2 ** 29 },
  ...more,
});
const view = (...members: MemberView[]): ClusterView => ({
  ...{
    state: 'coordinator',
    name: 'nas',
    fingerprint: 'zzzz-0000',
    cluster: 'zzzz-0000',
    epoch: 1,
  },
  ...{ listens: [], mdns: true, nearby: [], offers: [] },
  members: [member('nas', { isSelf: true, role: 'coordinator' }), ...members],
});

test('lists peers in a table, with pending approvals below it', () => {
  const waiting = { name: 'laptop', fingerprint: 'yyyy-1111', isApproved: false };
  const away = { peer: 'p', fingerprint: 'xxxx-2222', name: 'old', role: 'worker' } as const;
  const lines = renderPeers({
    ...view(member('tower'), { ...away, isSelf: false, isConnected: false, addresses: [] }),
    nearby: [waiting],
  });
  expect(lines[0]).toBe('nas (zzzz-0000) · coordinator · cluster zzzz-0000');
  expect(lines[3]).toMatch(
    /^tower +ab12-cd34 +worker +connected +avx2 +8 +8\.00 GiB +512 MiB\/s +10\.0\.0\.2:7421$/,
  );
  expect(lines[4]).toMatch(/^old +xxxx-2222 +worker +offline$/);
  expect(lines[5]).toBe('laptop (yyyy-1111) is waiting to join: quantd approve laptop');
});

test('in a narrow terminal the peers get two tables that fit', () => {
  const lines = renderPeers(view(member('tower')), 70);
  expect(Math.max(...lines.map(({ length }) => length))).toBeLessThanOrEqual(70);
  expect(lines.at(-1)).toMatch(/^tower +avx2 +8 +8\.00 GiB +512 MiB\/s +10\.0\.0\.2:7421$/);
});

test('suggests a firewall command only when listening beyond loopback', () => {
  const listens = ['/ip4/127.0.0.1/tcp/9/p2p/a', '/ip4/192.168.1.10/tcp/7421/p2p/a'];
  expect(firewallLines(system, listens).join()).toContain('ufw allow 7421/tcp');
  expect(firewallLines(system, listens.slice(0, 1))).toEqual([]);
});

test('the approve command uses the fingerprint if the name is unsafe in a shell', () => {
  const line = nearbyLine({ name: 'a; rm -rf ~', fingerprint: 'yyyy-1111', isApproved: false });
  expect(line).toMatch(/: quantd approve yyyy-1111$/);
  const option = nearbyLine({ name: '--solo', fingerprint: 'yyyy-1111', isApproved: false });
  expect(option).toMatch(/: quantd approve yyyy-1111$/);
});

test('each change is printed once', () => {
  const away = member('tower', { isConnected: false });
  const there = member('tower');
  expect(renderChange(view(), view(away))).toEqual([]);
  expect(renderChange(view(away), view(there))).toEqual([
    'tower (ab12-cd34) is connected · avx2 · 8 threads · 512 MiB/s',
  ]);
  expect(renderChange(view(there), view(there))).toEqual([]);
  expect(renderChange(view(there), view(away))).toEqual(['tower (ab12-cd34) is offline']);
  expect(renderChange(view(there), view())).toEqual(['tower (ab12-cd34) left the cluster']);
  expect(renderChange(view(there), { ...view(), state: 'none' })).toEqual([
    'this machine is now: not in a cluster',
  ]);
  const offer = { name: 'nas', fingerprint: 'ab12-cd34', isApproved: false };
  expect(renderChange(view(), { ...view(), offers: [offer] })).toEqual([
    'nas (ab12-cd34) invites this machine: quantd approve nas',
  ]);
  expect(renderChange(view(), { ...view(), state: 'revoked' })).toEqual([
    'this machine is now: removed from its cluster',
  ]);
});

test('an invite shows its expiry and uses, with the token on its own line', () => {
  const invite: InviteView = {
    id: '0011223344556677',
    role: 'worker',
    uses: 3,
    usesLeft: 2,
    created: '2026-01-01T00:00:00.000Z',
    expires: '2026-01-02T00:00:00.000Z',
    state: 'open',
  };
  const nowMs = Date.parse('2026-01-01T12:00:00.000Z');
  expect(renderInvites([invite], nowMs)[1]).toMatch(
    /^0011223344556677 +worker +2 of 3 +in 12 h 00 m +open$/,
  );
  expect(renderInvite({ ...invite, token: 'qd1abc' }, nowMs)).toContain('  qd1abc');
  expect(renderInvites([], nowMs)).toEqual(['no invites', '  hint: quantd invite']);
});

test('a machine is reported offline only if it stays away', () => {
  const outages = new Outages(15_000);
  let shown = view(member('tower'));
  const at = (seconds: number, isConnected: boolean): string[] => {
    const before = shown;
    shown = outages.hideBrief(before, view(member('tower', { isConnected })), 1000 * seconds);
    return renderChange(before, shown);
  };
  expect([at(0, false), at(14, false), at(15, true), at(16, false), at(30, false)].flat()).toEqual(
    [],
  );
  expect(at(31, false)).toEqual(['tower (ab12-cd34) is offline']);
  expect(at(32, true)).toEqual([expect.stringContaining('is connected')]);
});

test('prints the install lines once when a member turns out to be older', () => {
  const download = { url: 'http://10.0.0.1:7422/install', sha256: 'f'.repeat(64) };
  const members = [
    member('nas', { isSelf: true, version: '0.10.0' }),
    member('tower', { isConnected: false, version: '0.9.0' }),
  ];
  const served = { ...download, scripts: { sh: download, powerShell: download } };
  const after = { ...view(), members, package: served };
  expect(renderChange(view(), after).join('\n')).toMatch(
    /^This installs quantd 0.10.0 on tower:.*&& quantd join\n.*; quantd join }$/s,
  );
  expect(renderChange(after, after)).toEqual([]);
  // An older daemon, which an upgrade has left running, serves no scripts.
  expect(renderChange(view(), { ...after, package: download })).toEqual([]);
});
