/**
 * Goal: the commands that quantd prints with --vram work, and make a file that fits.
 * Method: whole processes on a tiny mixture of experts, with a card that is just too small for it.
 *
 * @module-tag long
 */

import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { outputOptionsOf } from '../../cli/library/options.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import { writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const MODEL = 'fixtures/published/qwen3-moe';
const TEXT = ['--chunks', '2', '--ctx', '64', '--no-score'];
const MIB = 1024 ** 2;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('vram');
});
afterAll(() => scratch.remove());

async function choose(...args: string[]): Promise<ChoiceReport> {
  const [report] = parseEvents(await mustRunQuantd(['choose', MODEL, ...args, '--json']));
  return report as unknown as ChoiceReport;
}

async function quantize(out: string, ...args: string[]) {
  const command = ['quantize', MODEL, ...args, '--out', join(scratch.path, out), '--json'];
  const events = parseEvents(await mustRunQuantd(command)) as unknown as RunEvent[];
  return {
    advice: events.find((event) => event.type === 'recommendation'),
    recipe: events.find((event) => event.type === 'mix')?.recipe,
  };
}

test('if the GPU is too small, suggests a command that also uses RAM', async () => {
  const refused = await runQuantd(['choose', MODEL, '--vram', '1GB']);
  expect(refused.code).toBe(3);
  const [, command = ''] = /^try +quantd (.*)$/m.exec(refused.stdout) ?? [];
  const { stdout } = await mustRunQuantd(command.split(' '));
  expect(stdout).toMatch(/^ {2}Q8_0 .* 0\.\d×.*^> Q4_K_M .*^larger +Q8_0/ms);
  expect(stdout).toContain('360 GB/s for VRAM');
  expect(stdout).not.toContain('-ngl 999');
  const { stderr } = await runQuantd(['plan', MODEL, '--vram', '1GB']);
  expect(stderr).toMatch(/QD-5601.*--fits 1GB/s);
});

test.each(['choose', 'plan'])(
  '%s suggests --vram if an MoE model does not fit',
  async (command) => {
    const { stdout, stderr } = await runQuantd([command, MODEL, '--fits', '1MB']);
    expect(stdout + stderr).toContain('--vram 8GB --fits 24GB');
  },
);

test('with a type, --vram only reports the split', async () => {
  const args = ['--type', 'Q4_K_M', '--vram', '8GB', '--fits-ctx', '256'];
  const { stdout } = await mustRunQuantd(['plan', MODEL, ...args]);
  expect(stdout.match(/^gpu .* of VRAM and .* of RAM$/gm)).toHaveLength(1);
  const { advice } = await quantize('plain', ...args);
  expect(advice).toMatchObject({ name: 'Q4_K_M', context: 256, offload: { isSplit: false } });
});

test('the --best file for a GPU fits in its VRAM, and its recipe rebuilds it', async () => {
  const { best: { offload = expect.unreachable() } = {} } = await choose('--vram', '8GB');
  const needed = offload.gpuBytes + offload.driverBytes + offload.marginBytes;
  const card = ['--vram', `${(needed / MIB - 0.05).toFixed(3)}MB`];
  expect((await choose(...card)).mix).toMatchObject({
    make: expect.stringMatching(/ --vram [\d.]+MB --best /),
  });
  const { advice = expect.unreachable(), recipe = '' } = await quantize(
    'best',
    ...card,
    '--best',
    ...TEXT,
  );
  expect(advice).toMatchObject({
    name: expect.stringMatching(/_MIXR$/),
    offload: { isSplit: false },
  });
  await quantize('again', '--recipe', recipe);
  const rebuilt = readFileSync(join(scratch.path, 'again', basename(advice.path)));
  expect(rebuilt.equals(readFileSync(advice.path))).toBe(true);
});

test('with several cards, the plan places each file on its own', async () => {
  const model = join(scratch.path, 'gemma');
  await writeSparseModel('gemma-4-26B-A4B-it', model, 'marked weights');
  const { stdout } = await runQuantd(['plan', model, '--vram', '16GB,24GB']);
  const lines = stdout.matchAll(
    /^gpu .* on the card with ([\d.]+) GiB: about ([\d.]+) GiB of VRAM/gm,
  );
  const placed = [...lines].map(([, card, used]) => ({ card: Number(card), used: Number(used) }));
  expect(placed.map(({ card }) => card)).toEqual([16, 24]);
  for (const { card, used } of placed) {
    expect(used).toBeLessThan(card);
    expect(used).toBeGreaterThan(card - 3);
  }
});

test('the library reads vram as the command line does', () => {
  expect(outputOptionsOf({ vram: '8GB' }).vram).toEqual([8192 * MIB]);
  expect(outputOptionsOf({ vram: '8GB,12GB' }).vram).toEqual([8192 * MIB, 12288 * MIB]);
  expect(() => outputOptionsOf({ vram: '8' })).toThrow();
});
