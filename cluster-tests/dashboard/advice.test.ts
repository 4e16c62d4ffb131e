/**
 * Goal: the page's advice leads to a file that is worth having, and its words about pauses and clusters are true.
 * Method: Chromium and real daemons. The large model has published shapes, with holes for weights.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { labIn, typeOn } from '../home-lab/lab.ts';
import { writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { endDaemons } from '../support/cluster.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { soakTest } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, readLine, useDesks } from './desk.ts';

const WAIT = { timeout: 60_000 };

describe.skipIf(requireOrSkip('advice in a browser', whyNoBrowser))('the page', () => {
  const makeDesk = useDesks();

  test('leads from too little memory to a usable file that stays on the card', async () => {
    const desk = await makeDesk();
    const model = join(desk.home, 'gemma');
    await writeSparseModel('gemma-4-31B-it', model, 'marked weights');
    const page = await desk.open();
    const answer = page.locator('.side .answer');
    // Dry runs of such a model take long, and nothing here depends on them.
    await page.route('**/plan', (route) => route.fulfill({ body: '' }));
    await page.goto(
      `${page.url().split('#')[0]}#${new URLSearchParams({ model, ram: '8', card: '0' })}`,
    );
    await sees(page, 'Nothing fits');
    const [, enough = ''] =
      /For a usable file \(IQ3_M\), (\d+)\sGB/.exec(await answer.innerText()) ?? [];
    expect((await answer.innerText()).match(/would be enough/g)).toHaveLength(1);
    await enter(page, 'RAM', '22');
    await sees(page, 'Fits, but is not worth making');
    await sees(page, 'fits with a shorter context');
    await look(page, 'poor-file');
    await enter(page, 'RAM', enough);
    await answer.getByText(/^Usable/).waitFor();

    await press(page, "Enter a card's size");
    await page.keyboard.insertText('20');
    await page.keyboard.press('Enter');
    await sees(page, 'stays on the graphics card, and should run');
    await look(page, 'card-offer');
    // Each label of the chart touches its own line.
    await page.setViewportSize({ width: 320, height: 720 });
    for (const limit of ['.limit-card', '.limit-memory']) {
      const readGap = async (): Promise<number> => {
        const text = (await page.locator(`${limit} text`).boundingBox()) ?? expect.unreachable();
        const line = (await page.locator(`${limit} line`).boundingBox()) ?? expect.unreachable();
        return Math.min(Math.abs(text.x - line.x), Math.abs(text.x + text.width - line.x));
      };
      await expect.poll(readGap, WAIT).toBeLessThan(12);
    }
    await press(page, /^Take /);
    await sees(page, 'It runs entirely on the graphics card.');
    await press(page, 'Use an 8-bit cache');
    await sees(page, 'This counts a q8_0 cache');
    expect(await page.locator(':focus').innerText()).toBe('Use the usual cache');
    expect(await readLine(page, 'The same in a terminal')).toContain('--cache-type q8_0');
    await look(page, 'quantized-cache');
  });

  soakTest('says what a pause means, and what Resume cannot do', async () => {
    const desk = await makeDesk();
    onTestFinished(endDaemons);
    const lab = labIn((name) => (name === 'desk' ? desk.data : join(desk.home, name)));
    const hours = [3, 4].map((ahead) => (new Date().getHours() + ahead) % 24).join('-');
    const own = await lab.up('desk', '--hours', hours);
    const tower = await lab.join(own, 'tower');
    await typeOn(tower, 'pause');
    const page = await desk.open();
    await enter(page, 'Model', CHECKPOINT);
    await sees(page, 'This machine is paused outside its hours');
    await sees(page, 'after the pause');
    await press(page, 'Resume tower');
    await sees(page, 'tower is still paused by its owner. Its owner can change that');
    await press(page, 'Resume desk');
    await page.getByRole('button', { name: 'Work for 3 hours anyway' }).waitFor();
    await look(page, 'still-paused');

    // The worker makes the file, and the run says nothing of a pause that is over.
    await typeOn(tower, 'resume');
    await page.getByText('after the pause').first().waitFor({ state: 'detached' });
    await typeOn(own, 'quantize', CHECKPOINT, '--type=Q8_0', `--out=${desk.outputs}`);
    await sees(page, 'Run it with llama.cpp');
    await press(page, 'Work for 3 hours anyway');
    await page.getByRole('button', { name: 'Pause desk' }).waitFor();
    expect(await page.getByText(/is (still )?paused/).count()).toBe(0);
  });
});
