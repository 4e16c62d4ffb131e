/**
 * Goal: the owner of a 12 GB card is led to a file of 4 to 6 bits, and learns what a long run will make.
 * Method: published shapes with holes for weights. A shell runs the printed commands in the clone, as dry runs.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { root } from '../support/built.ts';
import { writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { makeScratch, parseEvents, runQuantd } from '../support/quantd.ts';

const DENSE = 'phi-4';
const LARGE_DENSE = 'gemma-3-27b-it';
// Its text model has the shapes of Qwen3-30B-A3B.
const MOE = 'Qwen3-VL-30B-A3B-Instruct';
const PACKED = 'gpt-oss-20b';
const PC = ['--vram', '12GB', '--fits', '24GB'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('gaming-pc');
  for (const model of [DENSE, LARGE_DENSE, MOE, PACKED])
    await writeSparseModel(model, at(model), 'marked weights');
});
afterAll(() => scratch.remove());

/** Runs a command at the top of the clone, where no `quantd` is in PATH. */
async function runInClone(command: string): Promise<string> {
  const env = { ...process.env, PATH: dirname(process.execPath), QUANTD_DATA: at('data') };
  return (await promisify(execFile)('/bin/sh', ['-c', command], { cwd: root, env })).stdout;
}

async function plan(model: string, ...options: string[]) {
  const run = await runQuantd(['plan', at(model), ...options, '--json']);
  const events = parseEvents(run) as unknown as RunEvent[];
  const { preview } = events.find((event) => event.type === 'plan') ?? {};
  return { ...(preview ?? expect.unreachable(run.stdout)), warnings: run.stderr };
}

test.each([DENSE, LARGE_DENSE, MOE])(
  "choose's first command for %s runs as printed, and makes 4 to 6 bits",
  async (model) => {
    const printed = await runInClone(`cli/quantd choose ${at(model)} ${PC.join(' ')}`);
    const commands = printed.match(/(?<=^make +)\S.*/gm) ?? [];
    expect(commands.at(-1)).toContain('--type Q8_0');
    const planned = await runInClone(`${commands[0]} --dry-run`);
    const bits = planned.match(/[\d.]+(?= bits per weight)/g)?.map(Number);
    expect(bits).toEqual([expect.toSatisfy((each: number) => each >= 4 && each <= 6)]);
  },
);

test('with only a card, choose leads with Q4_K_M, and keeps `best` for what fits on the card', async () => {
  const [choice] = parseEvents(await runQuantd(['choose', at(MOE), '--vram', '12GB', '--json']));
  expect(choice).toMatchObject({
    recommended: { ftype: 'Q4_K_M', offload: { isSplit: true } },
    best: { ftype: expect.stringContaining('Q2'), offload: { isSplit: false } },
  });
});

test('choose offers the usable file that stays on the card, and a better one with a quantized cache', async () => {
  const choose = async (...options: string[]): Promise<string> => {
    const memory = ['--vram', '15GB', '--fits', '24GB', '--fits-ctx', '32k', '--no-times'];
    return (await runQuantd(['choose', at(DENSE), ...memory, ...options])).stdout;
  };
  const usual = await choose();
  expect(usual).toMatch(/^faster +I?Q3_/m);
  expect(usual).toMatch(/^make .*phi-4 --vram 15GB --fits-ctx 32768 --best/m);
  const [, type] = /^note +with --cache-type q8_0, (Q5\w+) stays on the card$/m.exec(usual) ?? [];
  const quantized = await choose('--cache-type', 'Q8_0');
  expect(quantized).toMatch(new RegExp(`^make .*--type ${type} .*--cache-type q8_0`, 'm'));
  expect(quantized).toContain('-c 32768 --cache-type-k q8_0 --cache-type-v q8_0');
  expect(quantized).not.toMatch(/^faster/m);
});

test('experts that fit in RAM but not on the card get a second command, whose cache fills the card', async () => {
  const cacheOf = async (model: string, ram: string) => {
    const { stdout } = await runQuantd([
      'choose',
      at(model),
      '--vram=8GB',
      '--fits',
      ram,
      '--no-times',
    ]);
    return /^cache +from llama.cpp v1.0.0 on.*\n.* --cpu-moe --moe-cache-mib (\d+)$/m.exec(
      stdout,
    )?.[1];
  };
  // The reserves take 1.6 GiB, and the other layers with their KV cache about as much.
  expect(Number(await cacheOf(MOE, '24GB'))).toSatisfy(
    (size: number) => size > 3000 && size < 5500,
  );
  expect([await cacheOf(MOE, '14GB'), await cacheOf(DENSE, '24GB')]).toEqual([
    undefined,
    undefined,
  ]);
});

test('if no type fits, choose shows the way out instead of a table', async () => {
  const refused = await runQuantd(['choose', at(PACKED), '--vram', '12GB']);
  expect(refused.code).toBe(3);
  expect(refused.stdout).not.toContain('KLD');
  const [, command = ''] = /^try +quantd (.*)$/m.exec(refused.stdout) ?? [];
  const { code, stdout } = await runQuantd(command.split(' '));
  expect(code).toBe(0);
  // With experts in MXFP4, Q2_K is hardly smaller.
  expect(stdout).not.toContain('Q2_K');
});

test('--vram with --ram warns, and the plan offers 4 bits in place of its 2-bit file', async () => {
  const options = ['--vram', '12GB', '--ram', '16GB', '--best'];
  const { files, alternatives, warnings } = await plan(MOE, ...options);
  expect(warnings).toMatch(/--ram limits .* --fits/);
  expect(files).toMatchObject([{ verdict: 'a large loss' }]);
  expect(alternatives).toEqual([
    {
      reason: expect.stringMatching(/^Q4_K_M .* \d+ GiB of free RAM/),
      args: expect.arrayContaining(['Q4_K_M', '--vram', '12GB', '--best']),
    },
  ]);
});

test('where Q8_0 fits, the plan offers the faster type and the plain Q8_0', async () => {
  const { files, alternatives } = await plan(DENSE, ...PC);
  expect(files[0]?.relativeSpeed).toBeLessThan(0.3);
  expect(alternatives.map(({ args }) => args.slice(2, -2).join(' '))).toEqual([
    '--type Q4_K_M --vram 12GB --calibration default --chunks 10',
    '--type Q8_0',
  ]);
});

test.each([
  ['--vram 8GB --vram 12GB --type Q4_K_M', 'only the last --vram counts', 1],
  ['--vram 12GB --fits 24GB --type Q4_K_M', '--fits asks for another file', 2],
])('%s warns, and still plans its files', async (options, warning, count) => {
  const { files, warnings } = await plan(DENSE, ...options.split(' '));
  expect(warnings).toContain(warning);
  expect(files).toHaveLength(count);
});

test("a model's name in Ollama is explained", async () => {
  const { stderr } = await runQuantd(['choose', 'qwen3:8b']);
  expect(stderr).toMatch(/QD-6201.*Ollama.*Hugging Face/s);
});
