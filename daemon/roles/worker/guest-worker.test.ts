/** Goal: a guest does only what its user has agreed to, whatever a coordinator asks. */

import { expect, test } from 'vitest';
import { keptFiles } from '../../../cluster-tests/simulator/fakes/durable-files.ts';
import { rngOf } from '../../../cluster-tests/simulator/rng.ts';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import { World } from '../../../cluster-tests/simulator/world.ts';
import type { Ask, LeasedTask, Request } from '../../../proto/peer/peer-messages.ts';
import { type LimitOptions, parseLimits } from '../../../proto/requests/limit-options.ts';
import { leaseOf } from '../../core/plan/leased-task.ts';
import type { Links, Method, Methods } from '../../ports/index.ts';
import { GuestWorker } from './guest-worker.ts';

const origin = { hubUrl: 'http://hub', repository: 'org/name', commit: 'ab'.repeat(20) };
const ask: Ask = { kind: 'ask', origin, bytes: 1000 };
const lease = leaseOf([], { run: '', sources: [], assemblers: [], origin });
const endless = { most: 1, run: () => new Promise<void>(() => undefined) };
const FILE = { file: 'a', fileDigest: '' };

async function guestWith(options: LimitOptions = {}, kept = new Map<string, Uint8Array>()) {
  const world = new World(rngOf(1));
  const limits = parseLimits(options);
  let leftBytes = limits.dailyDownloadBytes ?? Number.POSITIVE_INFINITY;
  const guest = await GuestWorker.open({
    limits: () => limits,
    spendDownload: (bytes) => {
      leftBytes -= bytes;
      return leftBytes >= 0;
    },
    isGuest: () => true,
    sha256,
    files: keptFiles(kept),
    sign: sha256,
    checkHub: () => undefined,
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
  return { guest, call, parts, methods: methods as Methods };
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

test('the coordinator is told that a guest waits for its user', async () => {
  const { guest, call, parts } = await guestWith();
  await call(ask)();
  await guest.agree({ ...origin, bytes: 1000 });
  await call(ask)();
  expect(parts).toEqual([{ kind: 'ask' }]);
});

test('a standing agreement covers the models of its organization that fit the limit of a day', async () => {
  const kept = new Map<string, Uint8Array>();
  const { guest, call } = await guestWith({ agree: ['Org/*'], dailyDownload: '1KiB' }, kept);
  const foreign = { ...origin, repository: 'org2/name' };
  expect(await call(ask)()).toBe('answered');
  expect(await call(lease)()).toBe('waits');
  expect(await call({ ...ask, bytes: 1025 })()).toBe('waits');
  expect(await call({ ...ask, origin: foreign })()).toBe('waits');
  expect(await call({ ...lease, origin: foreign })()).toMatch(/not agreed/);
  await guest.download(origin, 1000);
  await expect(guest.download(origin, 25)).rejects.toThrow(/for one day/);
  await expect(guest.download(foreign, 1)).rejects.toThrow(/more than/);
  expect(kept.size).toBe(0);
});

test('a guest downloads without a token, within the approved size', async () => {
  const { guest } = await guestWith();
  await guest.agree({ ...origin, bytes: 1000 });
  const open = guest.origin(
    () => Promise.reject(new Error('with the token')),
    async () => ({ read: async () => undefined }),
  );
  const reader = await open(origin, new AbortController().signal);
  for (const offset of [0, 300, 600]) await reader.read(FILE, offset, new Uint8Array(300));
  await expect(reader.read({ ...FILE, file: 'b' }, 0, new Uint8Array(101))).rejects.toThrow(
    /more than/,
  );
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
