/**
 * Goal: the page shows each graphics card, and turns the cards off and on.
 * Method: chromium, and a real daemon with two emulated cards.
 *
 * @module-tag long
 */

import { describe, expect, onTestFinished, test } from 'vitest';
import { isWithoutEmulator, withEmulatedCard } from '../gpu/emulated-card.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { launch, look, openPage, press, sees, whyNoBrowser } from './browser.ts';

const TITLE = 'graphics cards in the page';

describe.skipIf(isWithoutEmulator(TITLE) || requireOrSkip(TITLE, whyNoBrowser))(TITLE, () => {
  test('are shown, and can be turned off and on', async () => {
    const [scratch, browser] = await Promise.all([makeScratch('page-cards'), launch()]);
    onTestFinished(async () => {
      await browser.close();
      await endDaemons();
      await scratch.remove();
    });
    const options = { data: scratch.path, environment: withEmulatedCard({ cards: 2 }) };
    const tower = await startDaemon(['up', '--name', 'tower', '--listen', '127.0.0.1:0'], options);
    const { page, complaints } = await openPage(browser, tower.data);
    await sees(page, /gpu 1 Emulated card \(.* GiB\) is idle/);
    await press(page, 'Turn off the graphics cards');
    await sees(page, /gpu 0 Emulated card .* is off: this machine has the limit --gpu off/);
    await look(page, 'cards');
    expect((await mustRunQuantd(['limits'], tower)).stdout).toContain('--gpu off');
    await press(page, 'Turn on the graphics cards');
    await sees(page, /gpu 0 Emulated card .* is idle/);
    expect(complaints).toEqual([]);
  });
});
