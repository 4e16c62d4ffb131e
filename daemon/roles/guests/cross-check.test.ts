/** Goal: a guest that refuses rests longer each time, but only until one of its results is confirmed. */

import { expect, test } from 'vitest';
import { keptFiles } from '../../../cluster-tests/simulator/fakes/durable-files.ts';
import { peerOf } from '../../../cluster-tests/simulator/fakes/network.ts';
import { rngOf } from '../../../cluster-tests/simulator/rng.ts';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import { Process, World } from '../../../cluster-tests/simulator/world.ts';
import { RefusedError } from '../../../proto/peer/peer-faults.ts';
import type { Ask, Lease } from '../../../proto/peer/peer-messages.ts';
import type { CallOptions, Network } from '../../ports/index.ts';
import { CrossCheck, type Job } from './cross-check.ts';
import type { GuestNetwork } from './guest-network.ts';
import { GuestLedger } from './ledger.ts';
import { Offloading } from './offloading.ts';

const OFFER = { threads: 1, ramBytes: 1, diskBytes: 1, bytesPerSecond: 1 };
const made = [{ unit: 'ab'.repeat(32), digest: new Uint8Array(32) }];
const DELIVERED_LEASE = 3;

test("a guest's backoff resets after a confirmed result", async () => {
  const world = new World(rngOf(1));
  const { clock } = new Process(world, 'home');
  const askedMs: number[] = [];
  let leases = 0;
  const call = async (_: string, { kind }: Ask | Lease, { use }: CallOptions<Lease>) => {
    if (kind === 'ask') askedMs.push(world.nowMs);
    if (kind !== 'lease') return {};
    await new Promise<void>((resolve) => clock.after(1000, resolve));
    if (++leases !== DELIVERED_LEASE) throw new RefusedError('it pauses');
    return await use?.({ kind, made, signature: new Uint8Array() });
  };
  const nothing = (): void => undefined;
  const listen: Network['listen'] = ({ connected }) => {
    connected?.(peerOf('guest', 'guest', OFFER));
    return nothing;
  };
  const guestNetwork = {
    network: { self: 'home', call, listen, serve: () => nothing },
    ...{ ownerOf: () => 'a', isSigned: () => true, draw: () => 0, sign: sha256 },
  } as unknown as GuestNetwork;
  const files = keptFiles(new Map());
  const offloading = new Offloading({
    ...{
      guestAccess: { ledger: new GuestLedger(files), guestNetwork },
      clock,
      sha256,
      onNotice: nothing,
    },
    measurements: { open: async () => files },
  });
  const job: Job<Lease> = {
    ...{ index: 0, what: '', request: { kind: 'lease' } as Lease, seconds: () => 1 },
    ...{ claimOf: (answer) => answer, read: async () => undefined, take: async () => undefined },
    units: made.map(({ unit }) => unit),
    toMembers: async () => void clock.after(1, () => crossCheck.onMemberResult(0, made)),
  };
  const crossCheck: CrossCheck<Lease> = new CrossCheck<Lease>(
    {
      ...{ run: '', atOnce: 1, freeSpaceOf: () => 4, stop: new AbortController() },
      ask: async () => ({ kind: 'ask' }) as Ask,
      fitting: (sessions) => sessions,
      next: (isOpen) => (isOpen(0) ? undefined : job),
    },
    offloading,
    guestNetwork,
  );
  crossCheck.start();
  await world.pass(50_000);
  await crossCheck.stop(undefined);
  // Rests of 10, 20 and 10 seconds, and one for each lease.
  expect(askedMs.map((each) => Math.round(each / 1000))).toEqual([0, 11, 32, 44]);
});
