/** Goal: a guest does only what its user has agreed to, whatever a coordinator asks. */

import { expect, test } from 'vitest';
import { keptFiles } from '../../../cluster-tests/simulator/fakes/durable-files.ts';
import { rngOf } from '../../../cluster-tests/simulator/rng.ts';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import { Process, World } from '../../../cluster-tests/simulator/world.ts';
import type { Ask, LeasedTask, Request } from '../../../proto/peer/peer-messages.ts';
import { leaseOf } from '../../core/plan/leased-task.ts';
import type { BlobProvider, Links, Method, Methods } from '../../ports/index.ts';
import { type GuestOptions, GuestWorker } from './guest-worker.ts';

const origin = { hubUrl: 'http://hub', repository: 'org/name', commit: 'ab'.repeat(20) };
const ask: Ask = { kind: 'ask', origin, bytes: 1000 };
const lease = leaseOf([], { run: '', sources: [], assemblers: [], origin });
const endless = { most: 1, run: () => new Promise<void>(() => undefined) };
const FILE = { file: 'a', fileDigest: '' };

async function guestWith(
  options: Partial<GuestOptions> = {},
  kept = new Map<string, Uint8Array>(),
) {
  const world = new World(rngOf(1));
  const guest = await GuestWorker.open({
    ...{ options: { agreed: [], ...options }, isGuest: () => true, sha256, files: keptFiles(kept) },
    ...{ clock: new Process(world, 'guest').clock, sign: sha256, checkHub: () => undefined },
  });
  const methods = guest.methods({ lease: endless, assemble: endless, write: endless });
  const parts: unknown[] = [];
  /** @returns what has become of the call so far */
  const call = (request: Request): (() => Promise<string>) => {
    let state = 'waits';
    const answer = async (): Promise<void> => {
      state = 'answered';
    };
    const work = {
      caller: '',
      request,
      answer,
      part: (part: unknown) => parts.push(part),
      signal: new AbortController().signal,
    };
    (methods[request.kind] as Method<Request>).run(work).catch((error: Error) => {
      state = error.message;
    });
    return () => world.pass(1).then(() => state);
  };
  return { guest, world, call, parts, methods: methods as Methods };
}

test('a guest asks its user once per commit and size, and holds no outputs', async () => {
  const kept = new Map<string, Uint8Array>();
  const { guest, call, methods } = await guestWith({}, kept);
  expect([methods.assemble, methods.write]).toEqual([undefined, undefined]);
  const asked = call(ask);
  expect([await asked(), await call(lease)()]).toEqual([
    'waits',
    expect.stringMatching(/not agreed/),
  ]);
  expect(guest.view.asked).toEqual([{ ...origin, bytes: 1000 }]);
  await guest.agree({ ...origin, bytes: 1000 });
  expect([await asked(), await call(lease)()]).toEqual(['answered', 'waits']);

  const later = await guestWith({}, kept);
  const other = { ...origin, commit: 'cd'.repeat(20) };
  expect(await later.call(ask)()).toBe('answered');
  expect(await later.call({ ...ask, bytes: 1001 })()).toBe('waits');
  expect(await later.call({ ...ask, origin: other })()).toBe('waits');
  expect(await later.call({ ...lease, origin: other })()).toMatch(/not agreed/);
  expect(await later.call({ ...lease, origin: undefined })()).toMatch(/not agreed/);
});

test("a pause ends a guest's work, and it accepts new work afterwards", async () => {
  const { guest, call } = await guestWith({ agreed: ['org/name'] });
  expect(await call(ask)()).toBe('answered');
  const working = call(lease);
  guest.pause('on battery');
  const again = call(ask);
  expect([await working(), await again()]).toEqual(['it is paused on battery', 'waits']);
  guest.pause(undefined);
  expect(await again()).toBe('answered');
});

test('the coordinator is told why a guest waits, once per change', async () => {
  const { guest, call, parts } = await guestWith();
  await call(ask)();
  for (const why of ['on battery', 'while other programs run', undefined]) guest.pause(why);
  await guest.agree({ ...origin, bytes: 1000 });
  expect(parts).toEqual([false, true, false].map((isPaused) => ({ kind: 'ask', isPaused })));
});

test('a guest downloads without a token, within the approved size and the rate limit', async () => {
  const { guest, world } = await guestWith({ download: 100 });
  await guest.agree({ ...origin, bytes: 1000 });
  const readMs: number[] = [];
  const open = guest.origin(
    () => Promise.reject(new Error('with the token')),
    async () => ({ read: async () => void readMs.push(world.nowMs) }),
  );
  const reader = await open(origin, new AbortController().signal);
  for (const offset of [0, 300, 600]) void reader.read(FILE, offset, new Uint8Array(300));
  await world.pass(10_000);
  expect(readMs).toEqual([0, 3000, 6000]);
  await expect(reader.read({ ...FILE, file: 'b' }, 0, new Uint8Array(101))).rejects.toThrow(
    /more than/,
  );
});

test("a guest's uploads respect the rate limit", async () => {
  const { guest, world } = await guestWith({ upload: 1000 });
  const served: BlobProvider[] = [];
  const links = guest.links({
    serve: (provider: BlobProvider) => served.push(provider),
  } as unknown as Links);
  links.serve({ read: async () => new Uint8Array(500) });
  const sentMs: number[] = [];
  const blob = { kind: 'extent', run: '', unit: '', bytes: 1500 } as const;
  for (const offset of [0, 500, 1000]) {
    void served[0]?.read({} as never, blob, offset, 500).then(() => sentMs.push(world.nowMs));
  }
  await world.pass(10_000);
  expect(sentMs).toEqual([0, 500, 1000]);
});

test('throttled transfers are cancelled along with their work', async () => {
  const { guest, world } = await guestWith({ download: 1 });
  await guest.agree({ ...origin, bytes: 1000 });
  const nothing = async (): Promise<void> => undefined;
  const hub = async () => ({ read: nothing });
  const work = new AbortController();
  const reader = await guest.origin(hub, hub)(origin, work.signal);
  const links = guest.links({ pull: nothing } as unknown as Links);
  const blob = { kind: 'extent', run: '', unit: '', bytes: 100 } as const;
  const ends: string[] = [];
  for (const waiting of [
    reader.read(FILE, 0, new Uint8Array(100), work.signal),
    reader.read(FILE, 100, new Uint8Array(100), work.signal),
    links.pull([], blob, new Uint8Array(100), work),
  ]) {
    waiting.catch((error: Error) => ends.push(error.message));
  }
  await world.pass(1000);
  work.abort(new Error('released'));
  await world.pass(1);
  expect(ends).toEqual(['released', 'released']);
});

test('repeated downloads count towards the approved size, after which the user is asked again', async () => {
  const { guest, call } = await guestWith();
  await guest.agree({ ...origin, bytes: 1000 });
  const hub = async () => ({ read: async () => undefined });
  const read = async (): Promise<void> => {
    const reader = await guest.origin(hub, hub)(origin, new AbortController().signal);
    await reader.read(FILE, 0, new Uint8Array(600));
  };
  await read();
  await expect(read()).rejects.toThrow(/more than/);
  const asked = call(ask);
  expect([await asked(), guest.view.asked.length]).toEqual(['waits', 1]);
  await guest.agree({ ...origin, bytes: 1000 });
  expect(await asked()).toBe('answered');
  await read();
});

test('a guest refuses a lease with a Gram matrix', async () => {
  const { guest, call } = await guestWith();
  await guest.agree({ ...origin, bytes: 1000 });
  const tasks = [{}, { moments: new Uint8Array(32) }] as LeasedTask[];
  expect(await call({ ...lease, tasks })()).toMatch(/no Gram matrices/);
});

test('a guest pulls no weights from the coordinator', async () => {
  const { guest } = await guestWith();
  const blob = { kind: 'source', run: '', fileDigest: '', offset: 0, bytes: 1 } as const;
  const pulled = guest.links({} as Links).pull([], blob, new Uint8Array(1), new AbortController());
  await expect(pulled).rejects.toThrow('only from the hub');
});
