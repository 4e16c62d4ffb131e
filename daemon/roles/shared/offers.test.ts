/** Goal: a machine at the end of a thin link gets no more to quantize than passes there and back. */

import { expect, test } from 'vitest';
import type { Hello } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer } from '../../ports/index.ts';
import { offerOf } from './offers.ts';

const KERNELS = 1e8;
const hello: Hello = {
  ...{ kind: 'hello', version: '0.1.0', contract: 'det-1', name: 'attic', isa: 'scalar' },
  ...{ threads: 2, ramBytes: 1e9, diskBytes: 1e9 },
  ...{ bytesPerSecond: KERNELS, multiplicationsPerSecond: 1e10 },
};

test.each([
  ['on the local network its kernels count', undefined, KERNELS],
  ['a way there that is slower than they are', [2e6, 1e9], 2e6],
  ['a way back, which needs half of the source', [1e9, 5.3e6], 1e7],
  ['a fast link', [1e9, 1e9], KERNELS],
])('%s', (_, speeds, expected) => {
  const [toBytesPerSecond = 0, fromBytesPerSecond = 0] = speeds ?? [];
  const connected: ConnectedPeer = {
    ...{ peer: 'attic', role: 'worker', hello },
    ...{ isFar: speeds !== undefined, link: () => ({ toBytesPerSecond, fromBytesPerSecond }) },
  };
  expect(offerOf(connected).speed).toBeCloseTo(expected, -3);
});
