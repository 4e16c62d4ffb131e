/**
 * Goal and method: seeds-1.test.ts.
 *
 * @module-tag long
 */

import { simulate } from './simulate.ts';
import { testSeeds } from './test-seeds.ts';

const seeds = { from: 1351, to: 1800 };
testSeeds('every output is completed exactly once despite random failures', seeds, simulate);
