import { expect, test } from 'vitest';
import { sha256 } from '../../../cluster-tests/simulator/sha256.ts';
import { layoutGguf } from '../../core/gguf/layout.ts';
import type { ModelTensor } from '../../core/models/family.ts';
import { type Plan, planRun } from '../../core/plan/plan.ts';
import { Schedule } from '../../core/schedule/schedule.ts';
import { LOCAL_PEER, localOffer, soloOffer } from './offers.ts';

const COLUMNS = 1024;
const EXPERTS = 64;
const offer = {
  threads: 2,
  bytesPerSecond: 1e8,
  multiplicationsPerSecond: 1e10,
  memoryBytes: 2 ** 32,
};

/** One task for each expert. */
function planExperts(rows: number): Plan {
  const [name, file] = ['blk.0.ffn_up_exps.weight', 'model.safetensors'];
  const shape = [COLUMNS, rows, EXPERTS];
  const bytes = 2 * COLUMNS * rows * EXPERTS;
  const part = { name, dtype: 'BF16', shape: shape.toReversed(), file, offset: 0, bytes } as const;
  const source = { kind: 'checkpoint', dtype: 'BF16', parts: [part] } as const;
  const tensor: ModelTensor = { name, shape, keepF32: false, source };
  const layout = layoutGguf({ metadata: [], tensors: [{ name, shape, type: 'Q8_0' }] });
  const outputs = [{ file: 'model.gguf', layout, types: new Map([[name, 'Q8_0' as const]]) }];
  return planRun({ tensors: [tensor], outputs, fileDigests: new Map([[file, 'digest']]), sha256 });
}

/** How many tasks start at first, and then after each of the first eight answers. */
function countStarts(plan: Plan): number[] {
  const schedule = new Schedule(plan);
  const first = schedule.step({ kind: 'peers-joined', peers: [soloOffer(offer, plan)] }, 0);
  const leases = first.filter((effect) => effect.kind === 'lease');
  const later = leases.slice(0, 8).map(({ task, extents }) => {
    return schedule.step({ kind: 'task-answered', peer: LOCAL_PEER, task, extents }, 1).length;
  });
  return [leases.length, ...later];
}

test('without a cluster, small tasks start eight at a time', () => {
  expect(countStarts(planExperts(512)).slice(1)).toEqual([0, 0, 0, 0, 0, 0, 0, 8]);
});

test('large tasks start one at a time, and take no more memory than in a cluster', () => {
  const plan = planExperts(4096);
  const { leasesMax } = localOffer(offer, plan);
  expect(countStarts(plan)).toEqual([leasesMax, ...Array(leasesMax).fill(1)]);
});
