/**
 * Goal: a mistake is reported before its run is queued, and one command queues several models.
 * Method: whole processes that share a daemon.
 */

import { cpSync, existsSync } from 'node:fs';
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
    [['release', at('one'), '--type', 'IQ2_XXS'], 2],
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
