/** Goal: a busy machine gets a longer estimate. Method: an estimate with round numbers. */

import { expect, test } from 'vitest';
import type { RunEstimate } from '../../../proto/events/estimate.ts';
import { underLoad } from './load.ts';

const estimate: RunEstimate = {
  ...{ sourceBytes: 0, outputBytes: 0, downloadBytes: 0, fetchBytes: 0, seconds: 30 },
  ...{ peers: [], weak: [], faults: [], basis: [] },
  stages: [
    { stage: 'download', seconds: 20 },
    { stage: 'quantize', seconds: 10 },
  ],
};

test('other programs slow everything but the download', () => {
  expect(underLoad(estimate, 8)).toMatchObject({
    seconds: 100,
    stages: [{ seconds: 20 }, { seconds: 80 }],
  });
  expect(underLoad(estimate, 1.5)).toEqual(estimate);
});
