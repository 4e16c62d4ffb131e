/**
 * Goal: neither end of an assembly can be made to believe or to keep what it should not.
 * Method: the real role at one end, at the other somebody who says what no role says.
 */

import { beforeEach, expect, test } from 'vitest';
import { CallHandlers } from '../../daemon/adapters/network/call-handlers.ts';
import { withCalls } from '../../daemon/adapters/network/calls.ts';
import { outputId, type UnitId } from '../../daemon/core/ids/unit-id.ts';
import { assemblyMap, type MappedOutput } from '../../daemon/core/plan/assembly-map.ts';
import { journalHead } from '../../daemon/core/plan/extent-journal.ts';
import { outputExtents } from '../../daemon/core/plan/extent-list.ts';
import type { HeldOutputs, Network } from '../../daemon/ports/index.ts';
import { openAssemblers } from '../../daemon/roles/outputs/open-assemblers.ts';
import { PlacementRecord } from '../../daemon/roles/outputs/placement-record.ts';
import { RemoteAssembler } from '../../daemon/roles/outputs/remote-assembler.ts';
import { Outputs } from '../../daemon/roles/worker/outputs.ts';
import type {
  Assemble,
  BlobName,
  MemberRole,
  Request,
  Result,
} from '../../proto/peer/peer-messages.ts';
import { FakeDisk, unwatched } from './fakes/disk.ts';
import { keptFiles } from './fakes/durable-files.ts';
import { FragmentDisk } from './fakes/fragment-store.ts';
import { fakeHeldOutputs } from './fakes/held-outputs.ts';
import { fakeKernels } from './fakes/kernels.ts';
import { FakeNetwork, peerIdOf, peerOf } from './fakes/network.ts';
import { rngOf } from './rng.ts';
import { sha256 } from './sha256.ts';
import { Process, World } from './world.ts';

const RUN = '5'.repeat(32);
const SPEED = { leastMs: 1, bytesPerMs: 1000 };
const [COORDINATOR, MEMBER] = [peerIdOf('coordinator'), peerIdOf('member')];
const offer = { threads: 1, ramBytes: 1000, diskBytes: 2000, bytesPerSecond: 1 };

function outputOf(fileBytes: number, places: readonly [number, number][]): MappedOutput {
  const header = new Uint8Array(10).fill(7);
  const extents = places.map(([offset, bytes], index) => {
    return { offset, bytes, unit: sha256(Uint8Array.of(index)).toHex() as UnitId };
  });
  const id = outputId(sha256, header, fileBytes, extents);
  return { file: 'model.gguf', layout: { header, fileBytes }, extents: outputExtents(extents), id };
}

const good = outputOf(500, [
  [10, 100],
  [200, 300],
]);

function assembleOf(output: MappedOutput, more: Partial<Assemble> = {}): Assemble {
  return {
    kind: 'assemble',
    run: RUN,
    output: { release: RUN, file: output.file },
    id: output.id,
    fileBytes: output.layout.fileBytes,
    headerBytes: 10,
    extentCount: output.extents.length,
    map: sha256(assemblyMap(output)),
    formers: [],
    whereBegun: false,
    ...more,
  };
}

let world: World;
let network: FakeNetwork;
let disk: FakeDisk;
let heard: (Result | { kind: 'refused' })[];
beforeEach(() => {
  world = new World(rngOf(1), false);
  const nothing = (): undefined => undefined;
  network = new FakeNetwork(world, { sent: nothing, said: nothing, parted: nothing });
  disk = new FakeDisk(world.rng, unwatched, nothing);
  heard = [];
});

function join(name: string, role: MemberRole): { process: Process; network: Network } {
  const process = new Process(world, name);
  return {
    process,
    network: withCalls(network.join(process, peerOf(name, role, offer)), process.clock),
  };
}

/** A real worker, and whoever speaks to it and serves `map` for every map. */
async function speakTo(
  role: MemberRole,
  map: Uint8Array,
  outputs: Partial<HeldOutputs> = {},
): Promise<Network> {
  const member = join(MEMBER, 'worker');
  const worker = new Outputs({
    network: member.network,
    kernels: fakeKernels(member.process, SPEED),
    clock: member.process.clock,
    sha256,
    outputs: { ...fakeHeldOutputs(disk, member.process, RUN), ...outputs },
    disk: new FragmentDisk(world.rng, offer.diskBytes).offeredTo(member.process),
    own: () => undefined,
  });
  new CallHandlers(member.network, member.process.clock, worker.methods);
  void worker.start();
  const speaker = join(COORDINATOR, role).network;
  speaker.serve({
    read: async (_, blob, offset, bytes) =>
      blob.kind === 'assembly-map' && blob.bytes === map.length
        ? map.subarray(offset, offset + bytes)
        : undefined,
  });
  await world.pass(1000);
  return speaker;
}

function ask(speaker: Network, request: Request): void {
  const hear = (result: Result): number => heard.push(result);
  speaker.call(MEMBER, request, { onPart: hear }).then(hear, () => heard.push({ kind: 'refused' }));
}

const kinds = (): string[] => heard.map(({ kind }) => kind);
const output = { release: RUN, file: good.file };
const end = { kind: 'close', output, erase: true } as const;

test('accepts a valid assembly request from a coordinator', async () => {
  const speaker = await speakTo('coordinator', assemblyMap(good));
  ask(speaker, assembleOf(good));
  await world.pass(5000);
  expect(kinds()).toEqual(['assemble']);
  expect([...disk.outputs.entries.keys()]).toEqual(['model.gguf.part']);
});

const large = outputOf(2001, []);
const overlapping = outputOf(500, [
  [10, 100],
  [109, 9],
]);
const beyond = outputOf(500, [[400, 101]]);

test.each([
  ['the map of another output', outputOf(500, [[10, 100]]), assembleOf(good)],
  ['a digest of another map', good, assembleOf(good, { map: sha256(new Uint8Array(1)) })],
  ['the id of another output', good, assembleOf(good, { id: sha256(new Uint8Array(1)) })],
  ['a longer file than its id says', good, assembleOf(good, { fileBytes: 501 })],
  ['a file larger than the offered space', large, assembleOf(large)],
  ['overlapping extents', overlapping, assembleOf(overlapping)],
  ['an extent past the end of the file', beyond, assembleOf(beyond)],
])('%s: refused, and nothing is written', async (_, served, asked) => {
  const speaker = await speakTo('coordinator', assemblyMap(served));
  ask(speaker, asked);
  await world.pass(600_000);
  expect(kinds()).toEqual(['refused']);
  expect([...disk.outputs.entries.keys()]).toEqual([]);
});

test('a machine declines outputs beyond its capacity, so that others take them', async () => {
  const small = outputOf(11, [[10, 1]]);
  const speaker = await speakTo('coordinator', assemblyMap(small));
  for (let output = 0; output < 70; output++) {
    ask(speaker, assembleOf(small, { output: { release: RUN, file: `${output}.gguf` } }));
  }
  await world.pass(60_000);
  const declined = heard.filter((each) => each.kind === 'refused');
  expect(kinds().filter((phase) => phase === 'assemble')).toHaveLength(64);
  expect(declined).toHaveLength(6);
  expect(disk.outputs.entries.size).toBe(64);
});

test('a request to delete an output is confirmed only after the deletion, and can be repeated', async () => {
  const remove = (): Promise<void> =>
    new Promise((resolve) => {
      world.at(20_000, undefined, 'deleted', resolve);
    });
  const speaker = await speakTo('coordinator', assemblyMap(good), { remove });
  ask(speaker, assembleOf(good));
  await world.pass(5000);
  ask(speaker, end);
  await world.pass(5000);
  ask(speaker, end);
  await world.pass(5000);
  expect(kinds()).toEqual(['assemble', 'refused']);
  await world.pass(35_000);
  expect(kinds()).toEqual(['assemble', 'refused', 'done', 'done']);
  ask(speaker, end);
  await world.pass(25_000);
  expect(kinds()).toEqual(['assemble', 'refused', 'done', 'done', 'done']);
});

test('an output that could not be deleted is not reported as deleted', async () => {
  const remove = (): Promise<void> => Promise.reject(new Error('the disk is gone'));
  const speaker = await speakTo('coordinator', assemblyMap(good), { remove });
  ask(speaker, assembleOf(good));
  await world.pass(5000);
  for (let time = 0; time < 2; time++) {
    ask(speaker, end);
    await world.pass(5000);
  }
  expect(kinds()).toEqual(['assemble', 'refused', 'refused', 'refused']);
});

test('refuses a member that is not a coordinator', async () => {
  const speaker = await speakTo('worker', assemblyMap(good));
  ask(speaker, assembleOf(good));
  await world.pass(60_000);
  expect(kinds()).toEqual(['refused']);
  expect([...disk.outputs.entries.keys()]).toEqual([]);
});

test('an extent with a wrong digest is not written, and an incomplete output is not sealed', async () => {
  const speaker = await speakTo('coordinator', assemblyMap(good));
  speaker.serve({
    read: async (_, blob, offset, bytes) =>
      blob.kind === 'extent'
        ? new Uint8Array(blob.bytes).subarray(offset, offset + bytes)
        : undefined,
  });
  ask(speaker, assembleOf(good));
  await world.pass(5000);
  const digest = sha256(new Uint8Array(99));
  for (const extent of [0, 2])
    ask(speaker, { kind: 'write', output, extent, digest, from: COORDINATOR, isUnverified: false });
  await world.pass(60_000);
  expect(heard.slice(1)).toMatchObject([{ isWritten: false }, { isWritten: false }]);
  ask(speaker, { kind: 'seal', output });
  await world.pass(60_000);
  expect(heard.at(-1)).toEqual({ kind: 'seal', bytes: 0, stored: Uint8Array.of(0) });
  expect([...disk.outputs.entries.keys()]).toEqual(['model.gguf.part']);
});

test('an output survives the loss of its coordinator, and no other can modify it while it is open', async () => {
  ask(await speakTo('coordinator', assemblyMap(good)), assembleOf(good));
  const other = join(peerIdOf('other'), 'coordinator').network;
  await world.pass(5000);
  for (const request of [end, assembleOf(good), { kind: 'seal', output } as const])
    ask(other, request);
  await world.pass(5000);
  expect(kinds()).toEqual(['assemble', 'refused', 'refused', 'refused']);
  network.breakLink(network.linkOf(COORDINATOR, MEMBER), 7_200_000);
  await world.pass(3_600_000);
  expect([...disk.outputs.entries.keys()]).toEqual(['model.gguf.part']);
});

test('a coordinator ignores nonexistent extents, and rejects a seal without a digest', async () => {
  const { process, network: own } = join(COORDINATOR, 'coordinator');
  const liar = join(MEMBER, 'worker').network;
  const move = (why: unknown) => Promise.reject(why);
  const parts = { network: own, clock: process.clock, sha256, run: RUN, release: RUN, move };
  const record = { markSuspect: async () => undefined, clearSuspect: async () => undefined };
  const remote = new RemoteAssembler(good, { peer: MEMBER, name: 'member' }, { ...parts, record });
  const failures: unknown[] = [];
  const nothing = (): undefined => undefined;
  void remote.open();
  remote.follow({
    stored: nothing,
    lost: nothing,
    moved: nothing,
    failed: (why) => failures.push(why),
  });
  await world.pass(2000);
  const stored = Uint8Array.of(0xfe, 0xff);
  liar.send(COORDINATOR, {
    kind: 'reply',
    id: 0,
    isPart: true,
    result: { kind: 'assemble', stored, isAll: true, isUnverified: false },
  });
  await world.pass(2000);
  expect(remote.storedExtents()).toEqual([1]);
  void remote.verify(nothing, new AbortController().signal);
  liar.send(COORDINATOR, {
    kind: 'reply',
    id: 1,
    isPart: false,
    result: { kind: 'seal', bytes: 0, stored },
  });
  await world.pass(2000);
  expect([remote.isSealed, String(failures)]).toEqual([false, expect.stringContaining('QD-6702')]);
});

test('two runs of one daemon cannot write the same remote output concurrently', async () => {
  const speaker = await speakTo('coordinator', assemblyMap(good));
  const process = new Process(world, COORDINATOR);
  const record = new PlacementRecord(keptFiles(new Map()));
  await record.set(good, { peer: MEMBER, name: 'member' });
  const open = async () => {
    const spread = {
      network: speaker,
      clock: process.clock,
      run: RUN,
      release: RUN,
      record,
      placedBefore: [],
    };
    const directory = new FakeDisk(world.rng, unwatched, () => undefined).openFor(process);
    const plan = { outputs: [good] };
    return (
      await Promise.all([
        openAssemblers({ plan, directory, sha256, spread } as never).catch(String),
        world.pass(5000),
      ])
    )[0];
  };
  const first = await open();
  expect(await open()).toContain('QD-6705');
  await Promise.all([typeof first === 'string' || first.close(), world.pass(5000)]);
  expect(await open()).toMatchObject({ assemblers: [{ peer: MEMBER }] });
});

test('a sealed output is served only to coordinators that give its release and id', async () => {
  const { layout, id, extents, file } = good;
  const bytes = new Uint8Array(layout.fileBytes).map((_, index) => index);
  const lay = async (name: string): Promise<void> => {
    const journal = journalHead(sha256, id, extents.length);
    const process = new Process(world, 'before');
    const output = await disk.openFor(process).open(name, bytes.length, { overwrite: false });
    await output.restart(journal, bytes);
    await output.commit(new Uint8Array(0));
    if (name === file) await output.seal();
    process.end();
  };
  void lay(file).then(() => lay('growing.gguf'));
  await world.pass(1000);
  const asked = async (
    role: MemberRole,
    more: Partial<Extract<BlobName, { kind: 'output' }>> = {},
  ): Promise<Uint8Array | undefined> => {
    const name = `${role} ${joined++}`;
    const { network: own } = join(peerIdOf(name), role);
    await world.pass(1000);
    const blob = { kind: 'output', run: RUN, id, offset: 100, bytes: 300, ...more } as const;
    const into = new Uint8Array(blob.bytes);
    let isThere: boolean | undefined;
    const { signal } = new AbortController();
    void own.pull([MEMBER], blob, into, { signal }).then(
      () => {
        isThere = true;
      },
      () => {
        isThere = false;
      },
    );
    await world.pass(60_000);
    expect(isThere).toBeDefined();
    return isThere ? into : undefined;
  };
  let joined = 0;
  await speakTo('worker', new Uint8Array(0));
  expect(await asked('coordinator')).toEqual(bytes.subarray(100, 400));
  expect(await asked('coordinator', { offset: 499, bytes: 1 })).toEqual(bytes.subarray(499));
  expect(await asked('worker')).toBe(undefined);
  expect(await asked('coordinator', { run: '6'.repeat(32) })).toBe(undefined);
  expect(await asked('coordinator', { id: sha256(bytes) })).toBe(undefined);
  expect(await asked('coordinator', { offset: 499, bytes: 2 })).toBe(undefined);
  disk.remove(file);
  await world.pass(200_000);
  // What is not sealed is of no use to anyone.
  expect(await asked('coordinator')).toBe(undefined);
});
