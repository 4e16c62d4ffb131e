/**
 * Goal: a mistake is reported before its run is queued, and one command queues several models.
 * Method: whole processes that share a daemon.
 *
 * @module-tag long
 */

import { cpSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);

beforeAll(async () => {
  scratch = await makeScratch('queue-checks');
  for (const name of ['one', 'two']) {
    cpSync(join(root, 'fixtures/tiny-gemma4'), at(name), { recursive: true });
  }
});
afterAll(() => scratch.remove());

test('nothing is queued if a type or one of the models is wrong', async () => {
  const data = at('refusing');
  for (const [args, code] of [
    [['release', at('one'), '--type', 'Q4_KM'], 2],
    [['release', at('one'), '--type', 'IQ2_XXS', '--calibration', 'none'], 2],
    [['imatrix', at('missing')], 4],
    [['quantize', at('one'), scratch.path, '--type', 'Q8_0'], 4],
  ] as const) {
    const run = await runQuantd([...args, '--out', at('none'), '--detach', '--json'], { data });
    expect(parseEvents(run)).toMatchObject([{ type: 'fault', exit: code }]);
  }
  expect((await mustRunQuantd(['runs', '--json'], { data })).stdout).toBe('');
});

test('each model gets a run of its own', async () => {
  const args = ['quantize', at('one'), at('two'), '--type', 'Q8_0', '--out', at('out'), '--json'];
  const events = parseEvents(await mustRunQuantd(args, { data: at('data') }));
  expect(events.filter(({ type }) => type === 'done')).toHaveLength(2);
  for (const name of ['one', 'two']) expect(existsSync(at(`out/${name}-Q8_0.gguf`))).toBe(true);
});

test("a trainer's checkpoints are named after base and step, and a retrained one is recognized", async () => {
  const [first = '', last = ''] = ['80', '120'].map((step) => at(`outputs/checkpoint-${step}`));
  const copyAdapter = (name: string, to: string): void =>
    cpSync(join(root, 'fixtures/adapters', name), to, { recursive: true });
  for (const folder of [first, last]) copyAdapter('gemma4-lora', folder);
  const base = join(root, 'fixtures/published/gemma4-moe-vision');
  const args = ['quantize', first, last, '--base', base, '--type', 'Q8_0', '--out', at('steps')];
  await mustRunQuantd(args, { data: at('data') });
  const names = ['120', '80'].map((step) => `gemma4-moe-vision-step${step}`);
  expect(readdirSync(at('steps')).filter((file) => file.endsWith('.gguf'))).toEqual([
    ...names.map((name) => `${name}-Q8_0.gguf`),
    ...names.map((name) => `mmproj-${name}-F16.gguf`),
  ]);
  copyAdapter('gemma4-rslora', last);
  const { stderr } = await runQuantd(args, { data: at('data') });
  expect(stderr).toMatch(/QD-6001.*the adapter or an option has changed.*hint: add --overwrite/s);
});

test('two different models with the same name are refused before either is queued', async () => {
  cpSync(at('one'), at('other/one'), { recursive: true });
  const args = ['quantize', at('one'), at('other/one'), '--type', 'Q8_0', '--out', at('clash')];
  for (const options of [[], ['--overwrite']]) {
    const run = await runQuantd([...args, ...options], { data: at('data') });
    expect(run).toMatchObject({ code: 2, stderr: expect.stringContaining('are both called one') });
  }
  expect(existsSync(at('clash'))).toBe(false);
});
