/**
 * Goal: a file that the page has made answers in the real Ollama.
 * Method: Chromium, and Ollama from conda-forge. The soak makes the best file of the real SmolLM2-135M.
 *
 * @module-tag long
 */

import { beforeAll, describe, expect, test } from 'vitest';
import { isWithoutOllama, type OllamaServer, startOllama } from '../import/ollama-server.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { HUB, isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { isLeftToSoak } from '../support/soak.ts';
import {
  expectSameBytes,
  findOnlyGguf,
  findRamFor,
  makeBestFile,
  RUN_MS_MAX,
} from './best-file.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, OPEN_MODEL, useDesks } from './desk.ts';

const VERSION = '0.24.0';
const REAL = 'the real model in the dashboard';
const isSkipped = requireOrSkip('Ollama from a browser', whyNoBrowser) || isWithoutOllama(VERSION);
const isWithoutModel = isSkipped || isLeftToSoak(REAL) || (await isWithoutRealModel(REAL));

interface ChatAnswer {
  readonly message: { readonly content: string };
  readonly eval_count: number;
}

describe.skipIf(isSkipped)('the page', () => {
  const makeDesk = useDesks();
  let ollama: OllamaServer;
  beforeAll(async () => {
    const scratch = await makeScratch('page-ollama');
    ollama = await startOllama(VERSION, scratch.path);
    return () => ollama.stop().then(scratch.remove);
  });
  const chat = (model: string, content: string): Promise<ChatAnswer> => {
    const options = { num_predict: 16, temperature: 0 };
    return ollama.ask('chat', {
      model,
      messages: [{ role: 'user', content }],
      stream: false,
      options,
    });
  };

  test('adds a result to Ollama, and asks for another name if its own is taken', async () => {
    const desk = await makeDesk({ OLLAMA_HOST: ollama.host });
    const other = ['quantize', CHECKPOINT, '--type', 'Q4_0', '--out', desk.home];
    // This starts a daemon that lacks the address of the hub, as a service would.
    await mustRunQuantd([...other, '--ollama', 'tiny-chat'], {
      data: desk.data,
      environment: { OLLAMA_HOST: ollama.host },
    });
    const page = await desk.open();
    await enter(page, 'Model', OPEN_MODEL);
    await press(page, 'Start');
    await page.getByRole('region', { name: 'Earlier results' }).waitFor();
    await page.getByRole('heading', { name: 'Tiny-Chat-Q8_0.gguf' }).waitFor();
    await press(page, /^Add to Ollama$/);
    await sees(page, 'Ollama already has a different model called tiny-chat');
    await look(page, 'name-taken');
    await enter(page, 'Name in Ollama', 'mine');
    await sees(page, 'Added to Ollama.');
    expect((await chat('mine', 'Hello')).eval_count).toBeGreaterThan(0);
  });

  test.skipIf(isWithoutModel)(
    "goes from a real model's name to a chat",
    { timeout: 2 * RUN_MS_MAX },
    async () => {
      const environment = { HF_ENDPOINT: HUB, OLLAMA_HOST: ollama.host, QUANTD_SCORE_CHUNKS: '16' };
      const desk = await makeDesk(environment);
      const page = await desk.open();
      const ram = await findRamFor('Q4_K_M', REAL_MODEL, desk);
      const command = await makeBestFile(page, REAL_MODEL, ram, 'real');
      await page.getByRole('button', { name: 'Add to Ollama' }).click();
      await sees(page, 'Added to Ollama.');
      await look(page, 'real-result');
      const name = await page.locator('.outcome code').first().innerText();
      expect((await chat(name, 'What is the capital of France?')).message.content).toContain(
        'Paris',
      );
      await expectSameBytes(command, findOnlyGguf(desk.outputs), desk);
    },
  );
});
