/**
 * Goal: no sequence of commands, edits and failures loses or reveals anything, or leaves a broken release.
 * Method: seeded random histories of whole commands against the hub on loopback, checked by model.ts after each step.
 *
 * @module-tag long
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { connectQuantd } from '../../support/quantd.ts';
import { sampleCount } from '../../support/soak.ts';
import { Publisher } from '../publisher.ts';
import { Model } from './model.ts';
import { PUBLISHERS, randomSteps } from './steps.ts';
import { World } from './world.ts';

const STEPS = 30;
const SEEDS = Array.from({ length: sampleCount(100, 4) }, (_, at) => at + 1);

let me: Publisher;
const endings: string[] = [];
beforeAll(async () => {
  me = await Publisher.start();
  const daemons = await Promise.all(PUBLISHERS.map((by) => connectQuantd(me.at(`${by}/data`))));
  return () => Promise.all(daemons.map((daemon) => daemon.close()));
});
afterAll(() => me.close());

test.for(SEEDS)('history %i', async (seed) => {
  const model = new Model(new World(me, `history-${seed}`));
  const taken: string[] = [];
  for (const step of randomSteps(seed, STEPS)) {
    taken.push(JSON.stringify(step));
    const ending = await model.take(step).catch((error: unknown) => {
      throw new Error(`after these steps:\n${taken.join('\n')}`, { cause: error });
    });
    if (ending === undefined) continue;
    taken.push(`  ${ending}`);
    endings.push(ending);
    // A refusal is about the hub, a file that is no GGUF, or the release. It is never an internal error.
    expect(ending, taken.join('\n')).toMatch(/^(done|QD-[26]\d+|QD-3101)$/);
  }
});

test('the histories had many commands that succeeded, and many kinds of refusals', () => {
  expect(endings.filter((ending) => ending === 'done').length).toBeGreaterThan(endings.length / 4);
  expect(new Set(endings).size).toBeGreaterThan(8);
});
