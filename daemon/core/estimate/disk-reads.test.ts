import { expect, test } from 'vitest';
import type { RunEstimate } from '../../../proto/events/estimate.ts';
import { withDiskReads } from './disk-reads.ts';
import { FAST_DISKS } from './estimate-run.ts';

const estimate: RunEstimate = {
  sourceBytes: 50e9,
  outputBytes: 17e9,
  downloadBytes: 0,
  fetchBytes: 0,
  peers: [],
  weak: [],
  faults: [],
  stages: [
    { stage: 'fingerprint', seconds: 30 },
    { stage: 'measure', seconds: 900 },
    { stage: 'verify', seconds: 10 },
  ],
  seconds: 940,
  basis: [FAST_DISKS],
};

test('a slow disk lengthens only the stages that compute faster than it reads', () => {
  expect(withDiskReads(estimate, { fingerprint: 1, measure: 1 }, 100e6)).toMatchObject({
    stages: [{ seconds: 500 }, { seconds: 900 }, { seconds: 10 }],
    seconds: 1410,
    reads: { count: 2, waitSeconds: 470 },
    basis: ['reading the source at 100 MB/s'],
  });
});
