/** Goal: every output is whole, once, whatever happens. Method: simulate.ts. */

import { simulate } from './simulate.ts';
import { testSeeds } from './test-seeds.ts';

const WHAT = 'every output is completed exactly once despite random failures';

testSeeds(WHAT, { from: 1, to: 30 }, simulate);
testSeeds(WHAT, { from: 31, to: 200, tags: 'long' }, simulate);
