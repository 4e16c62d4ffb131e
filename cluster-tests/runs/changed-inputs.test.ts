/**
 * Goal: nothing that an interrupted run has stored is used for other weights under the same name.
 * Method: a run of one adapter is killed, and a retrained adapter goes to the same folder.
 *
 * @module-tag long
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { copyAdapter, published } from '../adapters/fixtures.ts';
import { streamedPast } from '../download/streamed.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { measuredPast } from '../support/imatrix-run.ts';
import { makeScratch } from '../support/quantd.ts';

const BEST = '--type Q5_K_M --best --chunks 16 --ctx 64 --name tuned --json'.split(' ');
const RECIPE = 'tuned-Q5_K_M_MIXR.toml';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
const at = (...names: string[]): string => join(scratch.path, ...names);

function train(alpha: number): void {
  const config = { base_model_name_or_path: 'test-org/base', lora_alpha: alpha };
  copyAdapter('llama-lora', at('tuned'), { config });
}

function quantize(name: string, options: readonly string[], environment = {}) {
  const args = ['quantize', at('tuned'), ...BEST, '--hub-url', hub.url, '--out', at(name, 'out')];
  return startRun([...args, ...options], at(name, 'data'), environment);
}

beforeAll(async () => {
  scratch = await makeScratch('changed-inputs');
  const base = reshardedRepository(join(published, 'llama3'), { name: 'test-org/base', shards: 6 });
  hub = await startHub(base);
  train(16);
  await quantize('fresh', []).done;
});
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

test.each([
  // Similar weights get the same types, and so the same header.
  { name: 'drafts', alpha: 16.01, options: ['--overwrite'], moment: measuredPast(0.3) },
  { name: 'sampled rows', alpha: 400, options: ['--stream'], moment: streamedPast(0.3) },
])('a retrained adapter does not inherit $name', async ({ name, alpha, options, moment }) => {
  train(alpha);
  // The slowest kernels leave time for the kill.
  const first = quantize(name, [...options, '--solo'], { QUANTD_ISA: 'scalar' });
  await first.until(moment);
  process.kill(Number.parseInt(readFileSync(at(name, 'data', 'lock'), 'utf8'), 10), 'SIGKILL');
  await expect(first.done).rejects.toThrow();
  train(16);
  await quantize(name, options).done;
  expect(digestsOf(at(name, 'out'))).toEqual(digestsOf(at('fresh', 'out')));
  const readRecipe = (run: string): string => readFileSync(at(run, 'out', RECIPE), 'utf8');
  expect(readRecipe(name)).toBe(readRecipe('fresh'));
});
