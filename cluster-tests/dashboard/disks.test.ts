/**
 * Goal: if a disk fills or the model disappears during a run, the page names the cause, and the run can be resumed.
 * Method: Chromium and a real daemon, with small file systems, and a hub that holds a run until the disk is full.
 *
 * @module-tag long
 */

import {
  cpSync,
  existsSync,
  mkdirSync,
  renameSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { findDaemon, stopDaemon } from '../../cli/client/daemon.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { mustRunQuantd } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { isLeftToSoak } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, type Desk, OPEN_MODEL, untilEstimated, useDesks } from './desk.ts';
import { interruptDownload } from './interrupt-download.ts';

/** The hub answers dry runs. It calls `act` before it sends a real run its first bytes. */
function interruptFirstRun(desk: Desk, act: () => void): Promise<void> {
  return interruptDownload(desk, () => existsSync(join(desk.data, 'runs/1.json')), act);
}

describe.skipIf(requireOrSkip('disks in a browser', whyNoBrowser))('the page', () => {
  const makeDesk = useDesks();
  afterEach(endDaemons);

  test.skipIf(requireOrSkip('a small disk', whyNoRoot()))(
    'names the folder whose disk is full, and resumes the run',
    async () => {
      const desk = await makeDesk();
      mkdirSync(desk.outputs);
      await withSmallDisk(desk.outputs, '80m', async () => {
        const page = await desk.open();
        await enter(page, 'Model', CHECKPOINT);
        await untilEstimated(page);
        await press(page, /^Pause /);
        await press(page, 'Start');
        await page.getByRole('button', { name: 'Cancel run 1' }).waitFor();
        await page
          .locator('.headline', { hasText: /Waiting for a paused machine|Queued/ })
          .waitFor();
        const filler = join(desk.outputs, 'filler');
        expect(() => writeFileSync(filler, Buffer.alloc(81 * 2 ** 20))).toThrow('ENOSPC');
        await press(page, /^Resume (?!run)/);
        await page
          .locator('.fault', { hasText: /disk (is full|space)/ })
          .getByText(desk.outputs)
          .first()
          .waitFor();
        // Cleaning would free the other disk.
        expect(await page.locator('.fault').innerText()).not.toContain('Free disk space');
        await look(page, 'disk-full');
        truncateSync(filler);
        await press(page, 'Resume run 1');
        await sees(page, 'read back and verified');
        expect(await page.getByText('failed').count()).toBe(0);
      });
    },
  );

  test.skipIf(
    isLeftToSoak('a disk too full for the run record') ||
      requireOrSkip('a small disk', whyNoRoot()),
  )('says that the disk is full, although the run cannot even record that', async () => {
    const desk = await makeDesk();
    await withSmallDisk(dirname(desk.data), '80m', async (disk) => {
      mkdirSync(desk.home);
      await interruptFirstRun(desk, () => disk.fill());
      const page = await desk.open();
      await enter(page, 'Model', OPEN_MODEL);
      await press(page, 'Start');
      await page.locator('.run .fault', { hasText: 'The disk is full' }).waitFor();
      expect((await mustRunQuantd(['runs'], desk)).stdout).toContain('failed');
      await look(page, 'shared-disk-full');
      rmSync(join(disk.path, 'filling'));
      await press(page, 'Resume run 1');
      await sees(page, 'read back and verified');
      // Its socket is on this disk.
      const { client = expect.unreachable() } = (await findDaemon(desk.data)) ?? {};
      await stopDaemon(client, desk.data);
    });
  });

  test('says that the model has disappeared, and resumes the run when it is back', async () => {
    const desk = await makeDesk();
    const [model, away] = [join(desk.home, 'model'), join(desk.home, 'away')];
    cpSync(CHECKPOINT, model, { recursive: true });
    // A coordinator without threads opens the model, and then waits for a worker.
    const { token } = await startDaemon(['up', '--threads', '0', '--listen', '127.0.0.1:0'], desk);
    const page = await desk.open();
    const outputs = ['--type', 'Q4_K_M', '--out', desk.outputs];
    await mustRunQuantd(['quantize', model, ...outputs, '--detach'], desk);
    await sees(page, /waiting for a worker/);
    renameSync(model, away);
    await startDaemon(['join', token, '--threads', '1'], { data: join(desk.home, 'worker') });
    const fault = page.locator('.run .fault', { hasText: 'disappeared while it was in use' });
    await fault.getByText('Put it back. Then try again.').waitFor();
    await look(page, 'source-gone');
    renameSync(away, model);
    await press(page, 'Resume run 1');
    await sees(page, 'read back and verified');
  });
});
