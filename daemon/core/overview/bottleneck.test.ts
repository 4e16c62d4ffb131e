import { expect, test } from 'vitest';
import { type Loads, limitOf } from './bottleneck.ts';

const machines = (...shares: number[]): Loads['machines'] =>
  shares.map((computing, at) => ({ name: `m${at}`, isLocal: at === 0, computing, hasWork: true }));

const quiet = { stage: 'quantize', name: 'm0', disk: 0, processor: 0, stuck: undefined };

test.each<[Partial<Loads>, string, string]>([
  [{ machines: machines(1, 0.9, 0.8) }, 'processor', 'the processors'],
  [{ machines: machines(0.1, 0, 1) }, 'machine', 'the others wait for m2'],
  [{ machines: machines(0.2, 0.3), disk: 0.9 }, 'disk', 'the disk of m0'],
  [{ machines: machines(0.2, 0.3) }, 'network', 'wait for data'],
  [{ machines: machines(0.2) }, 'disk', 'the disk of m0'],
  [{ stage: 'fingerprint', disk: 0.8, processor: 0.2 }, 'disk', 'the disk of m0'],
  [{ stage: 'fingerprint', disk: 0.1, processor: 0.9 }, 'processor', 'processor of m0'],
  [{ stage: 'fetch' }, 'network', 'the hub'],
  [{ machines: machines(1, 1), stuck: 'no room' }, 'stuck', 'no room'],
])('the bottleneck of %j is %s', (loads, kind, why) => {
  const limit = limitOf({ ...quiet, machines: undefined, ...loads });
  expect(limit).toEqual({ kind, why: expect.stringContaining(why) });
});

test('a machine that has just finished its work is not the bottleneck', () => {
  const finished = machines(1, 0)?.map((machine) => ({ ...machine, hasWork: false }));
  expect(limitOf({ ...quiet, machines: finished })).toBeUndefined();
});
