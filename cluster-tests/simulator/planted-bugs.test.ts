/**
 * Goal: the simulator sees it when a defence is lost.
 * Method: the real roles with one defence undone, and the trouble that it is there for; the same
 * seed without the bug must pass.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { type PlantedBug, plantedBugs, plantedInMeasuring } from './planted-bugs.ts';
import { type Outcome, type SimulateOptions, simulate, simulateMeasure } from './simulate.ts';

const SEEDS_MAX = 60;

test('there are enough planted bugs to validate the simulator', () => {
  expect(plantedBugs.length).toBeGreaterThanOrEqual(8);
});

/** The seed with the bug, or without. */
const playing =
  <Generated>(
    play: (seed: number, options: SimulateOptions<Generated>) => Promise<Outcome>,
    { plant, scenario }: PlantedBug<Generated>,
  ) =>
  (seed: number, isPlanted: boolean): Promise<Outcome> =>
    play(seed, { scenario, ...(isPlanted && { plant }) });

test.each([
  ...plantedBugs.map((bug) => ({ name: bug.name, play: playing(simulate, bug) })),
  ...plantedInMeasuring.map((bug) => ({ name: bug.name, play: playing(simulateMeasure, bug) })),
])('the simulator catches a planted bug: $name', async ({ play }) => {
  for (let seed = 1; seed <= SEEDS_MAX; seed++) {
    const { violation } = await play(seed, true);
    if (violation === undefined) continue;
    const honest = await play(seed, false);
    expect(honest.violation, `seed ${seed} without the bug`).toBeUndefined();
    return;
  }
  expect.fail(`not caught in ${SEEDS_MAX} seeds`);
});
