/**
 * Goal: a file with the widths, experts and vocabulary of Gemma 4 26B is tuned.
 * Method: two generated layers, and a few tokens. Only the soak runs it.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { writeLayers } from '../support/checkpoints/real-shapes.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

const MODEL = 'gemma-4-26B-A4B-it';
const timeoutMs = 30 * 60 * 1000;

test(`two layers of ${MODEL} are trained`, { timeout: timeoutMs }, async ({ skip }) => {
  if (process.env['QUANTD_SOAK'] === undefined) skip('npm run soak runs it');
  const scratch = await makeScratch('tune-widths');
  onTestFinished(scratch.remove);
  const at = (name: string): string => join(scratch.path, name);
  await writeLayers(MODEL, at(MODEL), 2);
  const run = (...args: string[]) => mustRunQuantd([...args, '--solo', '--json'], { timeoutMs });
  await run('quantize', at(MODEL), '--type=Q4_0', '--out', at('plain.gguf'));
  const short = ['--steps=1', '--ctx=16', '--score-chunks=0'];
  const tuned = await run('tune', at(MODEL), at('plain.gguf'), '--out', at('tuned.gguf'), ...short);
  const events = parseEvents(tuned) as RunEvent[];
  const divergences = events.flatMap((event) => (event.type === 'held-out' ? [event.kld] : []));
  expect(new Set(divergences).size).toBe(2);
  for (const divergence of divergences) expect(divergence).toBeGreaterThan(0);
});
