/**
 * Goal: every output is whole, once, wherever it grows and whatever happens to those who have it.
 * Method: the seeds of the other runs with outputs on workers' disks, half of them collected in the
 * end; a worker dies at a step of its disk where the coordinator would have.
 */

import { simulatePooled } from './simulate.ts';
import { testSeeds } from './test-seeds.ts';

const WHAT = 'every output is completed exactly once, whichever machine stores it';
const AGAIN = 'npm run simulate -- --pooled --seed';

testSeeds(WHAT, { from: 1, to: 10 }, simulatePooled, AGAIN);
testSeeds(WHAT, { from: 11, to: 100, tags: 'long' }, simulatePooled, AGAIN);
