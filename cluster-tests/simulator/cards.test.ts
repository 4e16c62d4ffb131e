/**
 * Goal: slow machines do not slow down a machine with a graphics card, and a second card speeds it up.
 * Method: `--best` with the real roles, on devices and links that take virtual time (speeds.ts).
 *
 * @module-tag long
 */

import { beforeAll, expect, test } from 'vitest';
import { soakTest } from '../support/soak.ts';
import { calmCalibration } from './scenario.ts';
import { simulateBest } from './simulate.ts';
import { LAN_BYTES_PER_SECOND, type Speeds } from './speeds.ts';

const usual = { speed: 1, offered: 1 };
const withCard = { ...usual, card: 10 };
// The default score has 16 chunks. The default calibration has nine times these tokens, which would take too long here.
const TEXTS = { chunks: 256, scoreChunks: 16 };

const secondsOf = (...machines: Speeds['machines']): Promise<number> => timeBest(TEXTS, machines);

async function timeBest(texts: typeof TEXTS, machines: Speeds['machines']): Promise<number> {
  const speeds = { linkBytesPerSecond: LAN_BYTES_PER_SECOND, machines };
  const calm = { ...calmCalibration(machines.length - 1), chunkMs: 1, isStreamed: false };
  const { violation, doneMs } = await simulateBest(1, {
    scenario: { ...calm, ...texts, best: 'MIXR', speeds },
  });
  expect(violation).toBeUndefined();
  const named = machines.map(({ speed, card }) => (card ? `${speed} with a card` : speed));
  console.log(`machines of speed ${named.join(', ')}: ${(doneMs / 1000).toFixed(1)} s`);
  return doneMs / 1000;
}

let alone: number;
beforeAll(async () => {
  alone = await secondsOf(withCard);
}, 120_000);

test('three slow machines make the run at most 3 % longer', async () => {
  // A cluster takes this model in one window, which is faster, so a worker that offers nothing is the stricter baseline.
  const least = Math.min(alone, await secondsOf(withCard, { speed: 1, offered: 0 }));
  expect(await secondsOf(withCard, usual, usual, usual)).toBeLessThanOrEqual(1.03 * least);
});

test('a second machine with a card makes it at least 1.6 times as fast', async () => {
  expect(alone / (await secondsOf(withCard, withCard))).toBeGreaterThanOrEqual(1.6);
});

test("a slow coordinator leaves the layers to a worker's card", async () => {
  // In so short a run, the first layer seems to fit on it.
  const texts = { chunks: 70, scoreChunks: 8 };
  // It still projects the embeddings, which are a fifteenth of this model.
  const most = 1.4 * (await timeBest(texts, [withCard]));
  expect(await timeBest(texts, [usual, withCard])).toBeLessThanOrEqual(most);
});

soakTest('much slower machines cost nothing either', async () => {
  const old = { speed: 0.2, offered: 0.2 };
  expect(await secondsOf(withCard, old, old, old)).toBeLessThanOrEqual(1.03 * alone);
  expect(await secondsOf(usual)).toBeGreaterThan(8 * alone);
});
