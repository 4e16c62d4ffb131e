/**
 * Goal: the form makes the same bytes as the command that it shows, with the mouse or the keyboard.
 * Method: Chromium and a real daemon, with tiny models on the disk and on a loopback hub.
 *
 * @module-tag long
 */

import { cpSync, existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { mustRunQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { expectSameBytes, findOnlyGguf, findRamFor, makeBestFile, sha256 } from './best-file.ts';
import { enter, look, press, sees, tabTo, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, OPEN_MODEL, readLine, untilEstimated, useDesks } from './desk.ts';

describe.skipIf(requireOrSkip('starting runs in a browser', whyNoBrowser))('the form', () => {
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

    // A finished file is a source too, if it has 8 bits or more. The folder is remembered.
    const next = await desk.open();
    await enter(next, 'Model', file);
    await sees(next, "Use the model's checkpoint");
    const q8 = join(desk.home, 'q8.gguf');
    await mustRunQuantd(['quantize', CHECKPOINT, '--type', 'Q8_0', '--out', q8]);
    await enter(next, 'Model', q8);
    await next.locator('.types label', { hasText: 'Q6_K' }).click();
    await next.getByRole('radio', { name: 'Quick file' }).check();
    await untilEstimated(next);
    expect(await readLine(next, 'The same in a terminal')).toContain('--allow-requantize');
    expect(await next.getByLabel('Save in').inputValue()).toBe(folder);
  });

  soakTest(
    'answers in more tabs than a browser has connections, also after the first is closed',
    async () => {
      const first = await (await makeDesk()).open();
      let last = first;
      for (let tabs = 1; tabs < 7; tabs++) {
        last = await first.context().newPage();
        await last.goto(first.url());
      }
      await enter(last, 'Model', OPEN_MODEL);
      await first.close();
      await press(last, 'Start');
      await sees(last, 'Done in');
    },
  );
});
