/**
 * Goal: what a machine makes is taken by the coordinator that asked for it and by the machines that
 * its lease names, and by nobody else.
 * Method: the real role, a coordinator that gives it one lease, and members who ask.
 */

import { expect, test } from 'vitest';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import type { TaskExtentIndex } from '../../daemon/core/plan/extent-list.ts';
import { describeTask, leaseOf } from '../../daemon/core/plan/leased-task.ts';
import { planRun } from '../../daemon/core/plan/plan.ts';
import type { Links } from '../../daemon/ports/index.ts';
import type { Lease, MemberRole, PeerMessage } from '../../proto/peer/peer-messages.ts';
import { buildsOf } from './builds.ts';
import { hold, nothingPlanted } from './daemons.ts';
import { FakeDisk, unwatched } from './fakes/disk.ts';
import { FragmentDisk } from './fakes/fragment-store.ts';
import { FakeNetwork, peerIdOf, peerOf } from './fakes/network.ts';
import { rngOf } from './rng.ts';
import { sha256, sha256Hex } from './sha256.ts';
import { Process, World } from './world.ts';

const RUN = '5'.repeat(32);
const offer = { threads: 1, ramBytes: 1_000_000, diskBytes: 1_000_000, bytesPerSecond: 1 };
const content = new Uint8Array(2 * 64 * 4).map((_, index) => index);
const [COORDINATOR, MEMBER] = [peerIdOf('coordinator'), peerIdOf('member')];
const [FIRST, SECOND, OTHER] = [peerIdOf('first'), peerIdOf('second'), peerIdOf('other')];

function leaseFor(assemblers: readonly string[]): Lease {
  const part = { name: 'w', dtype: 'BF16', shape: [64, 4], file: 'w', offset: 0 } as const;
  const tensor = {
    ...{ name: 'blk.0.attn_q.weight', shape: [64, 4], keepF32: false },
    source: {
      kind: 'checkpoint' as const,
      dtype: 'BF16' as const,
      parts: [{ ...part, bytes: content.length }],
    },
  };
  const layout = layoutGguf({ metadata: [], tensors: [{ ...tensor, type: 'Q8_0' }] });
  const types = new Map([[tensor.name, 'Q8_0' as const]]);
  const fileDigests = new Map([['w', sha256Hex(content)]]);
  const outputs = [{ file: 'w.gguf', types, layout }];
  const plan = planRun({ tensors: [tensor], outputs, fileDigests, sha256 });
  const fragments = [[sha256(content)]];
  const leased = describeTask(plan, { task: 0, extents: [0] as TaskExtentIndex[] }, fragments);
  return leaseOf([leased], { run: RUN, sources: [COORDINATOR], assemblers });
}

test('blocks go to the machines that the latest copy of the lease names', async () => {
  const world = new World(rngOf(1), false);
  const nothing = (): undefined => undefined;
  const network = new FakeNetwork(world, { sent: nothing, said: nothing, parted: nothing });
  const join = (name: string, role: MemberRole): Links =>
    network.join(new Process(world, name), peerOf(name, role, offer));
  const process = new Process(world, MEMBER);
  const own = network.join(process, peerOf(MEMBER, 'worker', offer));
  const fragments = new FragmentDisk(world.rng, offer.diskBytes);
  const speed = { leastMs: 1, bytesPerMs: 1000 };
  const disk = new FakeDisk(world.rng, unwatched, nothing);
  const build = buildsOf(undefined).newest;
  const life = { ...{ process, fragments, disk, speed, offer, build }, machine: 1, network: own };
  void hold(life, { plant: nothingPlanted });
  const coordinator = join(COORDINATOR, 'coordinator');
  const heard: PeerMessage[] = [];
  coordinator.listen({ message: (_, message) => void heard.push(message) });
  coordinator.serve({
    read: async (_, blob, offset, bytes) =>
      blob.kind === 'source' ? content.subarray(offset, offset + bytes) : undefined,
  });
  const members = new Map([FIRST, SECOND].map((peer) => [peer, join(peer, 'worker')]));
  // What another coordinator asked for is none of its business.
  members.set(OTHER, join(OTHER, 'coordinator'));
  members.set(COORDINATOR, coordinator);
  await world.pass(1000);

  const takers = async (): Promise<string[]> => {
    const [{ unit = '', bytes = 0 } = {}] = lease.tasks.flatMap(({ extents }) => extents);
    const blob = { kind: 'extent', run: RUN, unit, bytes } as const;
    const served = new Set<string>();
    for (const [peer, asking] of members) {
      const { signal } = new AbortController();
      const pulled = asking.pull([MEMBER], blob, new Uint8Array(bytes), { signal });
      void pulled.then(() => served.add(peer)).catch(nothing);
    }
    await world.pass(60_000);
    return [...served].sort();
  };
  let lease = leaseFor([FIRST]);
  coordinator.send(MEMBER, { kind: 'call', id: 1, request: lease });
  await world.pass(5000);
  expect(heard.find(({ kind }) => kind === 'reply')).toMatchObject({ result: { made: [{}] } });
  expect(await takers()).toEqual([COORDINATOR, FIRST].sort());
  lease = leaseFor([SECOND]);
  coordinator.send(MEMBER, { kind: 'call', id: 1, request: lease });
  await world.pass(5000);
  expect(await takers()).toEqual([COORDINATOR, SECOND].sort());
});
