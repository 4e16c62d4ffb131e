/**
 * Goal: a user without a terminal gets from a model's name to a file that they can use.
 * Method: Chromium and a real daemon, with a tiny model on a loopback hub. The soak takes the real SmolLM2-135M.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { describe, expect, test } from 'vitest';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import { isWithoutOllama, startOllama } from '../import/ollama-server.ts';
import { launcher, root } from '../support/built.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { HUB, isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { isLeftToSoak } from '../support/soak.ts';
import { enter, look, press, sees, tabTo, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, type Desk, OPEN_MODEL, readLine, untilEstimated, useDesks } from './desk.ts';

const OLLAMA = '0.24.0';
const RUN_MS_MAX = 1_200_000;

const sha256 = (path: string): string =>
  createHash('sha256').update(readFileSync(path)).digest('hex');

function findOnlyGguf(folder: string): string {
  const files = readdirSync(folder).filter((name) => /(?<!-imatrix)\.gguf$/.test(name));
  expect(files).toHaveLength(1);
  return join(folder, files[0] ?? '');
}

/** The RAM, in the page's unit, that is just enough for a type. */
async function findRamFor(type: string, model: string, desk: Desk) {
  const command = ['choose', model, '--fits', '8GB', '--no-times', '--json'];
  const report = parseEvents(await mustRunQuantd(command, desk))[0] as unknown as ChoiceReport;
  const { memoryBytes = 0 } = report.types.find(({ ftype }) => ftype === type) ?? {};
  // The option for the memory counts tenths of a MiB.
  return ((memoryBytes + 2 ** 20 / 9) / 0.75 / 2 ** 30).toFixed(8);
}

/** Runs the page's command in a shell, with another data directory, after its output has been deleted. */
async function expectSameBytes(command: string, file: string, { environment, home }: Desk) {
  const digest = sha256(file);
  rmSync(dirname(file), { recursive: true });
  const script = `quantd() { "${process.execPath}" "${launcher}" "$1" --solo "\${@:2}"; }; ${command}`;
  const env = { ...process.env, ...environment, QUANTD_DATA: join(home, 'other-data') };
  await promisify(execFile)('bash', ['-c', script], { env, cwd: '/' });
  expect(sha256(file)).toBe(digest);
}

/** One paste and one click, on a computer that is too small for Q8_0. @returns the shown command */
async function makeBestFile(page: Page, model: string, ram: string, step: string): Promise<string> {
  await page.evaluate(`navigator.clipboard.writeText('https://huggingface.co/${model}')`);
  await page.keyboard.press('Control+V');
  await enter(page, 'Graphics card', '');
  await enter(page, 'RAM', ram);
  await sees(page, 'No better one fits');
  await untilEstimated(page);
  await look(page, `${step}-choice`);
  const command = await readLine(page, 'The same in a terminal');
  expect(command).toMatch(/^quantd quantize \S+ --fits [\d.]+MB --best --out \S+quantd-models$/);
  await page.getByRole('button', { name: /^Start/ }).click();
  await sees(page, 'You can close this page');
  await page.getByText('Measured quality').waitFor({ timeout: RUN_MS_MAX });
  await sees(page, /^\d+ % (less|more) error$/);
  return command;
}

describe.skipIf(requireOrSkip('starting runs in a browser', whyNoBrowser))('the form', async () => {
  const makeDesk = useDesks();

  test('makes a refined mix that has the bytes of the shown command', async () => {
    const desk = await makeDesk({ QUANTD_SCORE_CHUNKS: '1' });
    const page = await desk.open();
    await look(page, 'empty');
    const ram = await findRamFor('Q3_K_M', OPEN_MODEL, desk);
    const command = await makeBestFile(page, OPEN_MODEL, ram, 'best');
    await look(page, 'best-result');
    const file = findOnlyGguf(desk.outputs);
    expect(file).toMatch(/Tiny-Chat-\w+_MIXR\.gguf$/);
    expect(await readLine(page, 'Folder')).toBe(desk.outputs);
    expect(await readLine(page, 'llama.cpp')).toContain(`llama-cli -m ${file} `);
    await expectSameBytes(command, file, desk);
  });

  test('works with the keyboard alone, on names with HTML, quotes and a leading dash', async () => {
    const desk = await makeDesk();
    const name = `--notify=<img src=x onerror="alert(1)"> it's $(touch run)`;
    cpSync(CHECKPOINT, join(desk.home, name), { recursive: true });
    writeFileSync(join(desk.home, 'private.txt'), '');
    const page = await desk.open();
    await enter(page, 'Model', '--overwrite');
    await sees(page, 'No such file or directory');

    await press(page, 'Browse…');
    await page.getByRole('button', { name }).waitFor();
    expect(await page.getByRole('dialog').innerText()).not.toContain('private');
    await look(page, 'picker');
    await press(page, name);
    await sees(page, 'This folder has a checkpoint');
    await press(page, 'Use this folder');
    await untilEstimated(page);
    expect(await page.getByRole('radio', { name: 'Best file' }).count()).toBe(0);
    await look(page, 'roomy');

    await tabTo(page, page.getByRole('radio', { name: /Q8_0.*recommended/ }));
    await page.keyboard.press('ArrowLeft');
    await tabTo(page, page.getByRole('radio', { name: 'Best file' }));
    await page.keyboard.press('ArrowLeft');
    const folder = join(desk.home, `-o <b>"new"<b>.gguf`);
    await enter(page, 'Save in', folder);
    await untilEstimated(page);
    const command = await readLine(page, 'The same in a terminal');
    expect(command).toContain('--type Q6_K --calibration default');
    await press(page, 'Start the quick file');
    await page.getByRole('button', { name: 'Add to LM Studio' }).waitFor();
    expect(await readLine(page, 'Folder')).toBe(folder);

    await press(page, 'Add to LM Studio');
    await sees(page, 'Install LM Studio and start it once.');
    mkdirSync(join(desk.home, '.lmstudio'));
    await page.keyboard.press('Enter');
    await sees(page, 'Added to LM Studio.');
    const file = findOnlyGguf(folder);
    const library = join(desk.home, '.lmstudio/models/quantd');
    expect(sha256(findOnlyGguf(join(library, ...readdirSync(library))))).toBe(sha256(file));
    await look(page, 'quick-result');
    expect(await page.locator('main img').count()).toBe(0);
    await expectSameBytes(command, file, desk);
    expect([root, desk.home].filter((at) => existsSync(join(at, 'run')))).toEqual([]);

    // A finished file is a source too, but not once it is quantized. The folder is remembered.
    const next = await desk.open();
    await enter(next, 'Model', file);
    await sees(next, 'or its F16 or BF16 GGUF');
    await enter(next, 'Model', OPEN_MODEL);
    expect(await next.getByLabel('Save in').inputValue()).toBe(folder);
  });

  const hasOllama = whyNoBrowser === undefined && !isWithoutOllama(OLLAMA);
  const withOllama = async (
    environment: object,
    work: (desk: Desk, chat: Chat) => Promise<void>,
  ) => {
    const scratch = await makeScratch('page-ollama');
    const ollama = await startOllama(OLLAMA, scratch.path);
    const chat: Chat = (model, content) =>
      ollama.ask('chat', {
        model,
        messages: [{ role: 'user', content }],
        stream: false,
        options: { num_predict: 16, temperature: 0 },
      });
    try {
      await work(await makeDesk({ ...environment, OLLAMA_HOST: ollama.host }), chat);
    } finally {
      await ollama.stop();
      await scratch.remove();
    }
  };

  test.skipIf(!hasOllama)('adds a result to the real Ollama', () =>
    withOllama({}, async (desk, chat) => {
      // A service has started this daemon, without the user's variables.
      await mustRunQuantd(['choose', CHECKPOINT, '--no-times'], { data: desk.data });
      const page = await desk.open();
      await enter(page, 'Model', OPEN_MODEL);
      await press(page, 'Start');
      await press(page, 'Add to Ollama');
      await sees(page, 'Added to Ollama.');
      await sees(page, '--ollama tiny-chat:q8_0');
      expect((await chat('tiny-chat:q8_0', 'Hello')).eval_count).toBeGreaterThan(0);
    }),
  );

  const what = 'the real model in the dashboard';
  test.skipIf(isLeftToSoak(what) || !hasOllama || (await isWithoutRealModel(what)))(
    'goes from the name of the real model to a chat in Ollama',
    { timeout: 2 * RUN_MS_MAX },
    () =>
      withOllama({ HF_ENDPOINT: HUB }, async (desk, chat) => {
        const page = await desk.open();
        const ram = await findRamFor('Q4_K_M', REAL_MODEL, desk);
        const command = await makeBestFile(page, REAL_MODEL, ram, 'real');
        await page.getByRole('button', { name: 'Add to Ollama' }).click();
        await sees(page, 'Added to Ollama.');
        await look(page, 'real-result');
        const name = await page.locator('.outcome code').first().innerText();
        const { message } = await chat(name, 'What is the capital of France?');
        expect(message.content).toContain('Paris');
        await expectSameBytes(command, findOnlyGguf(desk.outputs), desk);
      }),
  );
});

type Chat = (
  model: string,
  content: string,
) => Promise<{ message: { content: string }; eval_count: number }>;
