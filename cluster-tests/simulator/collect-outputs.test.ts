/**
 * Goal: what is collected is what its machine has sealed, whole, or has no name.
 * Method: the real role over a fake disk; the other machine is a function that gives bytes.
 */

import { expect, test } from 'vitest';
import { outputId, type UnitId } from '../../daemon/core/ids/unit-id.ts';
import type { MappedOutput } from '../../daemon/core/plan/assembly-map.ts';
import { outputExtents } from '../../daemon/core/plan/extent-list.ts';
import { type CollectParts, collectOutput } from '../../daemon/roles/outputs/collect-outputs.ts';
import { FaultError } from '../../proto/fault.ts';
import type { BlobName } from '../../proto/peer/peer-messages.ts';
import { FakeDisk, unwatched } from './fakes/disk.ts';
import { fakeKernels } from './fakes/kernels.ts';
import { peerIdOf } from './fakes/network.ts';
import { rngOf } from './rng.ts';
import { sha256, sha256Hex } from './sha256.ts';
import { Process, World } from './world.ts';

const RUNS = 40;
const RUN_BYTES = 100;
const header = new Uint8Array(64).fill(7);
const fileBytes = header.length + RUNS * (RUN_BYTES + 28);
/** Header, then extents with zeros behind each. */
const whole = new Uint8Array(fileBytes);
whole.set(header);
const planned = Array.from({ length: RUNS }, (_, run) => {
  const offset = header.length + run * (RUN_BYTES + 28);
  whole.fill(1 + run, offset, offset + RUN_BYTES);
  return { offset, bytes: RUN_BYTES, unit: sha256(Uint8Array.of(run)).toHex() as UnitId };
});
const id = outputId(sha256, header, fileBytes, planned);
const extents = outputExtents(planned);
const output: MappedOutput = { file: 'model.gguf', layout: { header, fileBytes }, extents, id };

type Give = (blob: Extract<BlobName, { kind: 'output' }>, into: Uint8Array) => void;

interface Collecting {
  readonly disk: FakeDisk;
  readonly world: World;
}

function begin(): Collecting {
  const world = new World(rngOf(3), false);
  return { world, disk: new FakeDisk(world.rng, unwatched, () => undefined) };
}

/** Collects as one process would; returns the code of what it threw. */
async function collect(
  { world, disk }: Collecting,
  give: Give,
  more: { readonly sha256?: string; readonly drain?: AbortSignal } = {},
): Promise<string | undefined> {
  const process = new Process(world, 'coordinator');
  const directory = disk.openFor(process);
  const pull: CollectParts['network']['pull'] = async (_, blob, into, { signal }) => {
    await process.later(5, 'a part comes', () => undefined);
    signal.throwIfAborted();
    if (blob.kind === 'output') give(blob, into);
  };
  const remote = {
    ...{ output, peer: peerIdOf('member'), name: 'member' },
    at: { release: '0'.repeat(32), file: output.file },
    sha256: more.sha256 ?? sha256Hex(whole),
  };
  const parts: CollectParts = {
    ...{ network: { pull }, directory, overwrite: false, sha256 },
    kernels: fakeKernels(process, { leastMs: 1, bytesPerMs: 1000 }),
    clock: process.clock,
    progress: { add: () => undefined },
    drain: more.drain ?? new AbortController().signal,
  };
  let isOver = false;
  let code: string | undefined;
  const done = collectOutput(remote, parts)
    .catch((error: unknown) => {
      if (!(error instanceof FaultError)) throw error;
      code = error.kind.code;
    })
    .finally(() => directory.close())
    .finally(() => {
      isOver = true;
    });
  await world.run(() => isOver);
  await done;
  return code;
}

const right: Give = ({ offset }, into) => into.set(whole.subarray(offset, offset + into.length));
const names = ({ disk }: Collecting): string[] => [...disk.outputs.entries.keys()];

test('collecting an output transfers each byte once, and gives the file its final name', async () => {
  const collecting = begin();
  let bytes = 0;
  const code = await collect(collecting, (blob, into) => {
    bytes += into.length;
    right(blob, into);
  });
  expect(code).toBeUndefined();
  expect(bytes).toBe(RUNS * RUN_BYTES);
  expect(names(collecting)).toEqual(['model.gguf']);
  expect(collecting.disk.outputs.entries.get('model.gguf')?.bytes).toEqual(whole);
});

test('discards a collected output that does not match its digest', async () => {
  const collecting = begin();
  const wrong: Give = (blob, into) => {
    right(blob, into);
    if (blob.offset > fileBytes / 2) into[3] = 0;
  };
  expect(await collect(collecting, wrong)).toBe('QD-6704');
  expect(names(collecting)).toEqual([]);
  expect(await collect(collecting, right, { sha256: sha256Hex(header) })).toBe('QD-6704');
  expect(names(collecting)).toEqual([]);
  expect(await collect(collecting, right)).toBeUndefined();
  expect(names(collecting)).toEqual(['model.gguf']);
});

test('blocks that arrived before an interruption are not sent again', async () => {
  const collecting = begin();
  const drain = new AbortController();
  const seen: number[] = [];
  const until =
    (count: number): Give =>
    (blob, into) => {
      right(blob, into);
      seen.push(blob.offset);
      if (seen.length === count) drain.abort();
    };
  expect(await collect(collecting, until(RUNS / 2), { drain: drain.signal })).toBe('QD-1301');
  expect(names(collecting)).toEqual(['model.gguf.part']);
  expect(await collect(collecting, until(0))).toBeUndefined();
  // What was under way when it was interrupted is not written, of each lane one at most.
  expect(seen.length).toBeGreaterThanOrEqual(RUNS);
  expect(seen.length).toBeLessThanOrEqual(RUNS + 4);
  expect(collecting.disk.outputs.entries.get('model.gguf')?.bytes).toEqual(whole);
});

test('collecting waits for a briefly offline machine, and fails if it stays offline', async () => {
  const collecting = begin();
  let refusals = 0;
  const away =
    (until: number): Give =>
    (blob, into) => {
      if (refusals++ < until) throw new Error('not connected');
      right(blob, into);
    };
  expect(await collect(collecting, away(1000))).toBe('QD-6703');
  expect(names(collecting)).toEqual(['model.gguf.part']);
  refusals = 0;
  expect(await collect(collecting, away(20))).toBeUndefined();
  expect(names(collecting)).toEqual(['model.gguf']);
});
