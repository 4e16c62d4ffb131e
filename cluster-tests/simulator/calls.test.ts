/**
 * Goal: a call is answered or rejected, named work is done once, and nothing stays behind.
 * Method: both ends over a simulated link, with a method that takes ten seconds.
 */

import { beforeEach, expect, test } from 'vitest';
import { CallHandlers } from '../../daemon/adapters/network/call-handlers.ts';
import { withCalls } from '../../daemon/adapters/network/calls.ts';
import type { CallOptions, Network, Work } from '../../daemon/ports/index.ts';
import { OfflineError, RefusedError } from '../../proto/peer/peer-faults.ts';
import type { MemberRole, Run } from '../../proto/peer/peer-messages.ts';
import { FakeNetwork, peerIdOf, peerOf } from './fakes/network.ts';
import { rngOf } from './rng.ts';
import { Process, World } from './world.ts';

const [CALLER, WORKER] = [peerIdOf('nas'), peerIdOf('tower')];
const offer = { threads: 1, ramBytes: 1, diskBytes: 1, bytesPerSecond: 1 };
const runOf = (name: number): Run => ({ kind: 'run', run: String(name).repeat(32) });
const forEver = (): Promise<void> => new Promise(() => undefined);

let world: World;
let links: FakeNetwork;
let caller: Network;
let works: CallHandlers;
let begun: Work<Run>[];
let ended: unknown[];

function join(name: string, role: MemberRole): Network {
  const process = new Process(world, name);
  return withCalls(links.join(process, peerOf(name, role, offer)), process.clock);
}

function call(name: number, options: CallOptions<Run> = {}, from = caller): void {
  const note = (end: unknown): number => ended.push(end);
  from.call(WORKER, runOf(name), options).then(({ kind }) => note(kind), note);
}

const breakFor = (ms: number): void => links.breakLink(links.linkOf(CALLER, WORKER), ms);

beforeEach(async () => {
  world = new World(rngOf(1));
  const nothing = (): undefined => undefined;
  links = new FakeNetwork(world, { sent: nothing, said: nothing, parted: nothing });
  [begun, ended] = [[], []];
  caller = join(CALLER, 'coordinator');
  const process = new Process(world, WORKER);
  const run = async (work: Work<Run>): Promise<void> => {
    begun.push(work);
    if (work.request.run === runOf(9).run) throw new Error('the disk is full');
    await process.later(10_000, 'work', nothing);
    await work.answer({ kind: 'done' });
  };
  works = new CallHandlers(join(WORKER, 'worker'), process.clock, {
    run: { most: 2, name: ({ run }) => run, run },
  });
  await world.pass(1000);
});

test('a result is kept until the last call that shares it releases it', async () => {
  const release = new AbortController();
  call(1);
  call(1, { use: forEver, signal: release.signal });
  await world.pass(3_600_000);
  expect([ended, begun.length, works.size]).toEqual([['done'], 1, 1]);
  release.abort();
  await world.pass(1000);
  expect(works.size).toBe(0);
});

test('a disconnect rejects a call, but a call with a timeout reattaches to its work', async () => {
  call(1);
  call(2, { timeoutMs: 120_000 });
  await world.pass(1000);
  breakFor(60_000);
  await world.pass(80_000);
  expect([ended, begun.length, works.size]).toEqual([[expect.any(OfflineError), 'done'], 2, 0]);
});

test('both ends give up after two minutes', async () => {
  call(1, { timeoutMs: 120_000 });
  await world.pass(1000);
  breakFor(600_000);
  await world.pass(120_000);
  expect([ended, works.size]).toEqual([[], 1]);
  await world.pass(20_000);
  expect([ended, works.size]).toEqual([[expect.any(OfflineError)], 0]);
});

test('a call times out if connections succeed but all messages are lost', async () => {
  links.trouble = { ...links.trouble, lostMessages: 1 };
  call(1, { timeoutMs: 120_000 });
  await world.pass(160_000);
  expect(ended).toEqual([expect.any(OfflineError)]);
});

test('an amendment updates running work, and never starts new work', async () => {
  call(1);
  for (const name of [1, 2]) caller.amend(WORKER, { ...runOf(name), isSealed: true });
  await world.pass(1000);
  expect(begun.map(({ request }) => request.isSealed)).toEqual([true]);
});

test('a call is refused if it fails, exceeds the work limit, or is not from a coordinator', async () => {
  const other = join(peerIdOf('other'), 'worker');
  call(9);
  await world.pass(1000);
  call(1, {}, other);
  await world.pass(1000);
  for (const name of [1, 2, 3]) call(name);
  await world.pass(1000);
  expect(ended).toEqual(
    ['the disk is full', 'it does not accept such work from this machine', 'it is at capacity'].map(
      (why) => new RefusedError(why),
    ),
  );
});

test('ignores replies and releases from other machines, and results of the wrong kind', async () => {
  const other = join(peerIdOf('other'), 'coordinator');
  call(1);
  await world.pass(1000);
  other.send(CALLER, { kind: 'reply', id: 0, isPart: false, result: { kind: 'done' } });
  other.send(WORKER, { kind: 'release', id: 0 });
  await world.pass(1000);
  expect([ended, begun[0]?.signal.aborted]).toEqual([[], false]);
  const result = { kind: 'write', isWritten: true } as const;
  links.endpointOf(WORKER)?.send(CALLER, { kind: 'reply', id: 0, isPart: false, result });
  await world.pass(1000);
  expect([ended, begun[0]?.signal.aborted]).toEqual([[expect.any(RefusedError)], true]);
});
