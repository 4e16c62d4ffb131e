import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { BlockTypeName } from '../gguf/block-types.ts';
import type { UnitId } from '../ids/unit-id.ts';
import { taskExtents } from '../plan/extent-list.ts';
import type { Task } from '../plan/plan.ts';
import { layerOf, placeTasks, quantizeSeconds, TaskInputs } from './placement.ts';
import type { PeerOffer } from './task-costs.ts';

const MIB = 2 ** 20;

/** A task of a tensor, as far as the placement looks at it. */
function task(name: string, sourceBytes = 8 * MIB, type: BlockTypeName = 'Q4_K'): Task {
  const source = { kind: 'generated', values: new Float32Array(0) } as const;
  const ranges = [{ file: 'model', offset: 0, bytes: sourceBytes }];
  const bytes = sourceBytes / 4;
  return {
    tensor: { name, shape: [32], keepF32: false, source },
    group: { rowStart: 0, rows: sourceBytes / 2048, ranges, sourceBytes },
    columns: 1024,
    extents: taskExtents([{ unit: '' as UnitId, type, bytes, placements: [] }]),
    memoryBytes: sourceBytes + bytes,
  };
}

const layersOf = (count: number, type?: BlockTypeName): Task[] =>
  Array.from({ length: count }, (_, layer) => task(`blk.${layer}.ffn_up.weight`, 8 * MIB, type));

const offer = (peer: string, rest: Partial<PeerOffer> = {}): PeerOffer => ({
  ...{ peer, leasesMax: 3, memoryBytes: 1e9, speed: 1e8, diskBytes: 1e12 },
  ...{ isLocal: peer === 'local', ...rest },
});

const cluster = (bytesPerSecond: number, workers = ['a', 'b', 'c']): PeerOffer[] => {
  const link = { toBytesPerSecond: bytesPerSecond, fromBytesPerSecond: bytesPerSecond };
  return [offer('local'), ...workers.map((peer) => offer(peer, { link }))];
};

function place(tasks: Task[], offers: PeerOffer[], held: Record<string, number[]> = {}) {
  const inputs = new TaskInputs(tasks, false);
  for (const [peer, layers] of Object.entries(held)) inputs.hold(peer, layers);
  const placed = placeTasks(inputs, [...tasks.keys()], offers);
  return { ...placed, of: (peer: string) => placed.tasks.get(peer) ?? [] };
}

test('no peer is overfilled, and no task waits while a peer has space for it', async () => {
  const anyTasks = fc.array(fc.integer({ min: 1, max: 8 }), { minLength: 1, maxLength: 40 });
  const anyOffer = fc.record({ speed: fc.nat({ max: 9 }), diskBytes: fc.nat({ max: 60 }) });
  await fc.assert(
    fc.property(anyTasks, fc.array(anyOffer, { maxLength: 5 }), (sizes, wishes) => {
      const offers = wishes.map((wish, at) => offer(`p${at}`, wish));
      const { of, unplaced } = place(
        sizes.map((bytes) => task('t', bytes)),
        offers,
      );
      const left = offers.map(({ peer, speed, diskBytes }) => {
        if (speed === 0) expect(of(peer)).toEqual([]);
        return of(peer).reduce((rest, at) => rest - (sizes[at] ?? 0), speed && diskBytes);
      });
      expect(Math.min(0, ...left)).toBe(0);
      for (const at of unplaced) expect(Math.max(0, ...left)).toBeLessThan(sizes[at] ?? 0);
      const all = [...offers.flatMap(({ peer }) => of(peer)), ...unplaced];
      expect(all.sort((a, b) => a - b)).toEqual([...sizes.keys()]);
    }),
    { numRuns: 300 },
  );
});

test('workers get the same tasks in whichever order they have connected', () => {
  const placed = (...names: string[]) =>
    place(
      layersOf(6),
      names.map((peer) => offer(peer)),
    ).tasks;
  expect(placed('local', 'b', 'a')).toEqual(placed('local', 'a', 'b'));
});

test.each([
  ['Q4_K', 1e7, 'processor'],
  ['IQ3_S', 1e5, 'link'],
] as const)('%s over a link of %d bytes/s stays with the coordinator', (type, speed, why) => {
  const tasks = layersOf(400, type);
  const { of, limit } = place(tasks, cluster(speed));
  expect([of('local').length, limit]).toEqual([400, why]);
  expect(quantizeSeconds({ tasks, offers: cluster(speed) })).toBeCloseTo(
    quantizeSeconds({ tasks, offers: [offer('local')] }),
  );
});

test('more workers than the coordinator’s link can feed add nothing', () => {
  const tasks = layersOf(400, 'IQ3_S');
  const secondsWith = (...workers: string[]): number =>
    quantizeSeconds({ tasks, offers: cluster(8e6, workers) });
  expect(secondsWith('a')).toBeLessThan(0.8 * secondsWith());
  expect(secondsWith('a', 'b', 'c')).toBeGreaterThan(0.98 * secondsWith('a'));
});

test('tasks are pinned to the homes of their layers, and the rest to the coordinator', () => {
  const others = ['token_embd', 'output_norm', 'blk.3.nextn.eh_proj', 'blk.3.ffn_up', 'output'];
  const tasks = [...layersOf(3), ...others.map((name) => task(`${name}.weight`))];
  const held = { local: [0], a: [1], b: [2, 3] };
  const { of } = place(tasks, cluster(1e7), held);
  expect(['local', 'a', 'b', 'c'].map(of)).toEqual([[0, 3, 5, 6], [1], [2, 4, 7], []]);
  // Tied embeddings are the head; a home that is gone leaves its layers to the coordinator.
  const tied = place(tasks.slice(0, -1), cluster(1e7, ['b', 'c']), held);
  expect(['local', 'b', 'c'].map(tied.of)).toEqual([[0, 1, 5, 6], [2, 3, 4], []]);
});

test('parses the layer number from a tensor name, if it has one', () => {
  expect(layerOf('blk.17.attn_q.weight')).toBe(17);
  expect(layerOf('token_embd.weight')).toBeUndefined();
  expect(layerOf('xblk.1.weight')).toBeUndefined();
});
