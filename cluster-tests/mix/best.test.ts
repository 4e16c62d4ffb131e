/**
 * Goal: `--best` makes one file, says how to use it, and its name is a type that makes the same file.
 * Method: whole processes on a small trained model.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import { endDaemons } from '../support/cluster.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const MODEL = 'fixtures/published/qwen3-moe';
const TEXT = ['--chunks', '2', '--ctx', '64'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
const filesIn = (out: string): string[] =>
  readdirSync(at(out)).filter((file) => /(?<!imatrix)\.gguf$/.test(file));

async function run(command: string, out: string, ...args: string[]): Promise<RunEvent[]> {
  const all = [command, MODEL, '--name', 'm', ...TEXT, ...args, '--out', at(out), '--json'];
  return parseEvents(await mustRunQuantd(all, { data: at('data') })) as unknown as RunEvent[];
}

beforeAll(async () => {
  scratch = await makeScratch('best');
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('--best writes one scored file, and its type name rebuilds it in a reproducible release', async () => {
  const file = 'm-Q5_K_M_MIXR.gguf';
  const events = await run('quantize', 'best', '--type', 'Q5_K_M', '--best', '--score-chunks', '2');
  expect(filesIn('best')).toEqual([file]);
  expect(events.find(({ type }) => type === 'recommendation')).toMatchObject({
    kld: events.find((event) => event.type === 'score')?.all.kld ?? 'a score',
    run: expect.stringContaining(`-m ${at(`best/${file}`)} `),
    expertsOnCpu: { gpuBytes: expect.any(Number) },
  });
  const scoring = events.findIndex((event) => event.type === 'progress' && event.stage === 'score');
  expect(events.slice(0, scoring).find(({ type }) => type === 'ready')).toMatchObject({
    run: events.find((event) => event.type === 'recommendation')?.run,
  });
  expect(JSON.stringify(events)).toContain('LoRA adapters of the original model do not fit');
  await run('release', 'named', '--type', 'q5_k_m_mixr,Q4_0_R', '--no-score');
  expect(filesIn('named/m-GGUF').sort()).toEqual(['m-Q4_0_R.gguf', file]);
  const bytes = readFileSync(at(`named/m-GGUF/${file}`));
  expect(bytes.equals(readFileSync(at(`best/${file}`)))).toBe(true);
  const again = ['reproduce', at('named/m-GGUF'), '--source', MODEL];
  await mustRunQuantd(again, { data: at('data') });
});

test("--chunks overrides a recipe's calibration, and is refused if there is none", async () => {
  const recipe = at('chunks.toml');
  const output = '[[output]]\nftype = "Q4_0"\n';
  const args = [
    'quantize',
    MODEL,
    '--recipe',
    recipe,
    '--chunks',
    '2',
    '--out',
    at('chunks'),
    '--json',
  ];
  const quantize = async () => parseEvents(await runQuantd(args, { data: at('data') }));
  writeFileSync(recipe, `recipe = 1\n${output}`);
  expect((await quantize()).at(-1)).toMatchObject({
    code: 'QD-1002',
    why: '--chunks needs --calibration',
  });
  writeFileSync(
    recipe,
    `recipe = 1\n[calibration]\ndefault = true\nctx = 16\nchunks = 5\n${output}`,
  );
  expect(await quantize()).toContainEqual(expect.objectContaining({ type: 'imatrix', chunks: 2 }));
});

test.each(['--best', '--refine'])('%s makes Q8_0 where it fits, without measuring', async (way) => {
  await run('quantize', way, '--fits', '8GB', way, '--no-score');
  expect(readdirSync(at(way)).filter((file) => file.endsWith('.gguf'))).toEqual(['m-Q8_0.gguf']);
});

test('a mix whose name is taken by one of another size is refused before calibration', async () => {
  const [plan] = (
    await run('plan', 'taken', '--type', 'Q4_K_M', '--calibration', 'default')
  ).filter((event) => event.type === 'plan');
  const bytes = plan?.outputs[0]?.bytes ?? 0;
  await run('quantize', 'taken', '--size', String(bytes + 2000));
  const options = [
    '--name',
    'm',
    ...TEXT,
    '--size',
    String(bytes + 3000),
    '--out',
    at('taken'),
    '--json',
  ];
  const events = parseEvents(
    await runQuantd(['quantize', MODEL, ...options], { data: at('data') }),
  );
  expect(events.at(-1)).toMatchObject({ code: 'QD-6001', file: 'm-Q4_K_M_MIX.gguf' });
  expect(events.filter(({ type }) => type === 'progress')).toEqual([]);
});

test('choose estimates the time of a quick command and of a --best one', async () => {
  const choose = async (...args: string[]) =>
    parseEvents(await mustRunQuantd(['choose', MODEL, ...args, '--json'], { data: at('data') }))[0];
  const { types, mix } = (await choose()) as unknown as ChoiceReport & { mix: unknown };
  expect(mix).toBeUndefined();
  const fits = `${Math.floor((10 * (types[0]?.memoryBytes ?? 0)) / 2 ** 20) / 10}MB`;
  const seconds = expect.any(Number);
  expect(await choose('--fits', fits)).toMatchObject({
    best: { make: expect.stringContaining('--calibration default --chunks 10'), seconds },
    mix: { make: expect.stringMatching(/ --fits [\d.]+MB --best /), seconds },
  });
});
