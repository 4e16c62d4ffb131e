/**
 * Goal: a machine whose memory is damaged is found and named, and nothing that it made stays.
 * Method: simulate.ts, with a worker that makes other blocks than it should; where nothing is repeated, an
 * output has them.
 */

import { expect, test } from 'vitest';
import { calmNetwork } from './fakes/network.ts';
import type { QuantizeScenario } from './scenario.ts';
import { simulate } from './simulate.ts';

const damaged: Partial<QuantizeScenario> = {
  ...{ kind: 'troubled', workers: 2, startsMs: [0, 0], damaged: 1, coordinatorWorks: true },
  ...{ network: calmNetwork, misfortunes: [], badWrites: 0, deathAtDisk: undefined },
  ...{ frail: undefined, far: undefined, older: undefined },
};

test('faulty memory is detected if all tasks are rechecked, and corrupts outputs if none are', async () => {
  let found = 0;
  let spoilt = 0;
  for (let seed = 1; seed <= 12; seed++) {
    const scenario = { ...damaged, repeats: 1 };
    const { violation, trace } = await simulate(seed, { scenario, traced: true });
    expect(violation, `seed ${seed}`).toBeUndefined();
    if (trace.some((line) => line.includes('worker1 has damaged memory'))) found++;
    const silent = await simulate(seed, { scenario: { ...damaged, repeats: 0 } });
    if (silent.violation !== undefined) spoilt++;
  }
  expect(found).toBeGreaterThan(0);
  expect(spoilt).toBeGreaterThan(0);
});

// Method: it comes late, and makes again what others had made and a disk has stored wrongly.
test('a machine with faulty memory does not corrupt outputs through repairs of bad writes', async () => {
  const scenario = { ...damaged, repeats: 1, startsMs: [200, 0], badWrites: 0.3 };
  for (let seed = 1; seed <= 20; seed++) {
    const { violation } = await simulate(seed, { scenario });
    expect(violation, `seed ${seed}`).toBeUndefined();
  }
});

// Goal: the finding outlives the process that made it. Method: the coordinator is killed at each step of its
// disk; where that is after the machine was named, nothing of it may be in an output.
test.each([undefined, 'left'] as const)(
  'a machine caught with faulty memory does not corrupt outputs after a crash (outputs: %s)',
  {
    tags: 'long',
  },
  async (outputs) => {
    let crashes = 0;
    // One seed dies at the even steps, and the other at the odd ones.
    for (const [parity, seed] of [1, 7].entries()) {
      for (let step = 14 + parity; step < 54; step += 2) {
        const deathAtDisk = { step, when: 'after', how: 'kill' } as const;
        const scenario = { ...damaged, repeats: 1, outputs, deathAtDisk };
        const { violation, trace } = await simulate(seed, { scenario, traced: true });
        const lineOf = (text: string): number => trace.findIndex((line) => line.includes(text));
        const named = lineOf('worker1 has damaged memory');
        if (named < 0 || named > lineOf('coordinator is killed')) continue;
        crashes++;
        expect(violation, `seed ${seed}, step ${step}`).toBeUndefined();
      }
    }
    expect(crashes).toBeGreaterThan(0);
  },
);
