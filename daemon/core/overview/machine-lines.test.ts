import { expect, test } from 'vitest';
import type { MemberView } from '../../../proto/reports/cluster.ts';
import { type MachineFacts, machineLines, type RunNow } from './machine-lines.ts';

const member = (name: string, more: Partial<MemberView> = {}): MemberView => ({
  ...{ name, peer: name, fingerprint: name, role: 'worker', addresses: [] },
  ...{ isSelf: false, isConnected: true, threads: 2, ...more },
});
const nas = member('nas', { isSelf: true, role: 'coordinator' });

function lines(cluster: Partial<MachineFacts['cluster']>, run?: RunNow, computing = 0): string[] {
  const usage = { computing, memoryBytes: 1, diskBytes: 0, isLeaving: false };
  return machineLines({
    cluster: { name: 'nas', state: 'coordinator', members: [], nearby: [], offers: [], ...cluster },
    usageOf: () => usage,
    run,
  }).map(({ name, state, why }) => `${name} ${state}: ${why}`);
}

test('a machine that has work but is not computing is shown as waiting, with the reason', () => {
  const activities = new Map([['pi', { work: 'running layer 3', waitsFor: 'needs its weights' }]]);
  const run = { stage: 'measure', activities, needs: [] };
  expect(lines({ members: [member('pi')] }, run, 0.9)).toEqual(['pi works: running layer 3']);
  expect(lines({ members: [member('pi')] }, run, 0)).toEqual(['pi waits: needs its weights']);
});

test('the machines never all wait for one another', () => {
  const activities = new Map([
    ['local', { waitsFor: 'has run its layers' }],
    ['pi', { work: 'running layer 3', waitsFor: 'needs its weights' }],
  ]);
  const [members, run] = [[nas, member('pi')], { stage: 'measure', activities, needs: [] }];
  expect(lines({ members }, run, 0)).toEqual([
    'nas works: coordinating the run',
    'pi waits: needs its weights',
  ]);
  expect(lines({ members }, run, 0.9)[0]).toBe('nas waits: has run its layers');
});

test('in a single-machine stage, the others show which machine they wait for', () => {
  const members = [nas, member('pi'), member('box', { threads: 0 })];
  expect(lines({ members }, { stage: 'fingerprint', activities: undefined, needs: [] })).toEqual([
    'nas works: hashing the source',
    'pi waits: nas is hashing the source',
    'box waits: is set not to compute',
  ]);
});

test('a worker that has not heard from its coordinator does not claim that there is no run', () => {
  const members = [member('nas', { isConnected: false }), member('pi', { isSelf: true })];
  expect(lines({ state: 'member', members })).toEqual([
    'nas away: has not connected yet',
    'pi waits: its coordinator is not responding',
  ]);
});

test('guests are listed until they leave or are removed', () => {
  const machines = (['connected', 'away', 'left', 'out'] as const).map((state) => {
    const counts = { done: 3, confirmed: 2, waiting: 1 };
    return { peer: state, name: state, fingerprint: state, state, ...counts };
  });
  expect(lines({ guests: [{ invite: 'a', machines }] })).toEqual([
    'connected guest: has finished 3 results, of which 2 are confirmed',
    expect.stringMatching(/^away away: is a guest/),
  ]);
  const paused = machines.slice(0, 1).map((one) => ({ ...one, activity: 'paused' as const }));
  expect(lines({ guests: [{ invite: 'a', machines: paused }] })).toEqual([
    'connected guest: is paused; it has finished 3 results, of which 2 are confirmed',
  ]);
  const visit = { asked: [] };
  const members = [member('pi', { isSelf: true, role: 'guest', pause: 'on battery' })];
  expect(lines({ state: 'member', members, visit })).toEqual(['pi waits: is paused on battery']);
});
