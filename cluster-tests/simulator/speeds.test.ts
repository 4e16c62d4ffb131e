/**
 * Goal: no cluster quantizes more slowly than its coordinator alone, and a slow type gains.
 * Method: the real roles on machines and links that take virtual time (speeds.ts).
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import type { BlockTypeName } from '../../daemon/core/gguf/block-types.ts';
import { simulateTimed } from './simulate.ts';
import { LAN_BYTES_PER_SECOND, type Speeds, WIFI_BYTES_PER_SECOND } from './speeds.ts';

const usual = { speed: 1, offered: 1 };
const four = [usual, usual, usual, usual];
const lan: Speeds = { linkBytesPerSecond: LAN_BYTES_PER_SECOND, machines: four };
const clusters = {
  lan,
  wifi: { ...lan, linkBytesPerSecond: WIFI_BYTES_PER_SECOND },
  // It was not busy when it benchmarked itself.
  slow: { ...lan, machines: [usual, usual, usual, { speed: 0.05, offered: 1 }] },
};

async function msOf(type: BlockTypeName, speeds: Speeds): Promise<number> {
  const { violation, doneMs } = await simulateTimed(type, speeds);
  expect(violation).toBeUndefined();
  return doneMs;
}

test.each([
  ['Q4_K', { lan: 0.91, wifi: 0.91, slow: 0.91 }],
  ['IQ2_XS', { lan: 1.4, wifi: 1, slow: 1.3 }],
] as const)('clusters reach their minimum speedups for %s: %o', async (type, least) => {
  const aloneMs = await msOf(type, { ...lan, machines: [usual] });
  for (const name of ['lan', 'wifi', 'slow'] as const) {
    const ms = await msOf(type, clusters[name]);
    expect(aloneMs / ms, name).toBeGreaterThan(least[name]);
  }
});
