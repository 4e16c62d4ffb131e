/**
 * Goal: the form keeps what the user has entered, and starts only what it shows.
 * Method: Chromium and a real daemon, with tiny models on the disk and on a loopback hub.
 *
 * @module-tag long
 */

import { cpSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { describe, expect, test } from 'vitest';
import { withExpertCache } from '../../proto/reports/expert-cache.ts';
import { root } from '../support/built.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { soakTest } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { OPEN_MODEL, readLine, untilEstimated, useDesks } from './desk.ts';

describe.skipIf(requireOrSkip('the form in a browser', whyNoBrowser))('the form', () => {
  const makeDesk = useDesks();

  soakTest(
    'survives a reload and Back, remembers the memory, and refuses a wrong size',
    async () => {
      const desk = await makeDesk();
      const page = await desk.open();
      const readCommand = () => readLine(page, 'The same in a terminal');
      const field = (label: string) => page.getByLabel(label, { exact: true });
      await enter(page, 'Model', OPEN_MODEL);
      await enter(page, 'RAM', '24');
      await page.locator('.types label', { hasText: 'Q4_K_M' }).click();
      // The error grows upwards, so a line without zigzags only descends. It leaves out some points of this model.
      const line = (await page.locator('.size-chart polyline').getAttribute('points')) ?? '';
      const depths = line.split(' ').map((point) => Number(point.split(',')[1]));
      expect(depths).toEqual(depths.toSorted((a, b) => a - b));
      expect(depths.length).toBeLessThan(await page.locator('.size-chart .point').count());
      await page.getByRole('radio', { name: 'Quick file' }).check();
      await field('Context').selectOption('131072');
      await sees(page, 'The model was not trained for such a long context.');
      await look(page, 'long-context');
      await field('Context').selectOption('2048');
      await expect
        .poll(readCommand, { timeout: 60_000 })
        .toMatch(/--type Q4_K_M --cal.*--fits-ctx 2048/);
      const command = await readCommand();
      await page.reload();
      expect(await readCommand()).toBe(command);

      await enter(page, 'Model', `hf_${'a'.repeat(34)}`);
      expect(page.url()).not.toContain('hf_');
      await page.goBack();
      expect(await readCommand()).toBe(command);

      for (const text of ['abc', '', '16000']) {
        await enter(page, 'RAM', text);
        await sees(page, 'Enter a number of GB');
        expect(await page.getByText(/^(Start|A file of)/).count()).toBe(0);
        expect(await page.getByRole('radio').count()).toBe(0);
      }
      await look(page, 'wrong-size');
      await enter(page, 'RAM', '24');
      await press(page, 'Start the quick file');
      expect(await readLine(page, 'Run it with llama.cpp')).toContain('-c 2048');
      // Only a model that exceeds a real card gets a command with the expert cache.
      await page.route('**/results', async (route) => {
        const [result] = await (await route.fetch()).json();
        const cacheCommand = withExpertCache(result.usage.command, {
          mebibytes: 4000,
          ramBytes: 0,
        });
        await route.fulfill({ json: [{ ...result, usage: { ...result.usage, cacheCommand } }] });
      });
      expect(await readLine(page, 'from llama.cpp v1.0.0 on')).toContain('--moe-cache-mib 4000');
      await look(page, 'expert-cache');
      await page.unrouteAll({ behavior: 'wait' });

      const next = await desk.open();
      await next.route('**/setup', async (route) => {
        const setup = await (await route.fetch()).json();
        const computer = { ...setup.computer, card: undefined, unknownCard: 'Radeon' };
        await route.fulfill({ json: { ...setup, computer } });
      });
      await next.reload();
      await enter(next, 'Model', join(root, 'fixtures/published/gemma3-vision'));
      expect(await next.getByLabel('RAM', { exact: true }).inputValue()).toBe('24');
      expect(await next.getByLabel('Context').inputValue()).toBe('2048');
      await press(next, 'Use these');
      expect(await next.locator(':focus').getAttribute('id')).toBe('ram');
      await sees(next, 'reads images');
      await sees(next, 'How much memory does your graphics card (Radeon) have?');
      await look(next, 'vision');
      await press(next, 'Start');
      await expect
        .poll(() => readLine(next, 'Run it with llama.cpp'), { timeout: 60_000 })
        .toContain('--mmproj');
      await next.unrouteAll({ behavior: 'wait' });

      const textOnly = join(desk.home, 'text-only');
      cpSync(join(root, 'fixtures/published/gemma3-vision'), textOnly, { recursive: true });
      rmSync(join(textOnly, 'preprocessor_config.json'));
      await enter(next, 'Model', textOnly);
      await sees(next, 'the file will read only text');
      await look(next, 'text-only');
    },
  );

  test('understands a pasted folder, and makes a new one', async () => {
    const desk = await makeDesk();
    const models = join(desk.home, 'models');
    mkdirSync(join(desk.home, '.cache/inside'), { recursive: true });
    const page = await desk.open();
    await enter(page, 'Model', OPEN_MODEL);
    const pastes = [`"${models}/a"`, '$HOME/models/b', pathToFileURL(`${models}/c`).href];
    for (const [at, text] of pastes.entries()) {
      await enter(page, 'Save in', text);
      await sees(page, `The file goes to ${models}/${'abc'[at]}`);
    }
    await enter(page, 'Save in', '$MODELS/x');
    await sees(page, 'This is not the path of a folder');
    expect(await page.getByRole('button', { name: /^Start/ }).isDisabled()).toBe(true);

    await enter(page, 'Save in', '~');
    await press(page, 'Change…');
    await sees(page, 'No folders here.');
    await page.getByLabel('Show hidden folders').check();
    await press(page, '.cache');
    await page.getByRole('button', { name: 'inside' }).waitFor();
    await press(page, 'New folder');
    await page.waitForFunction(
      'document.activeElement.selectionEnd > document.activeElement.selectionStart',
    );
    await page.keyboard.insertText('mine');
    await page.keyboard.press('Enter');
    await sees(page, 'This folder is new.');
    expect(await page.getByRole('button', { name: 'inside' }).count()).toBe(0);
    await look(page, 'new-folder');
    await press(page, 'Use this folder');
    await sees(page, join(desk.home, '.cache/mine'));
    await untilEstimated(page);
  });
});
