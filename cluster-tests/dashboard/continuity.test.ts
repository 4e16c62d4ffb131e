/**
 * Goal: nothing that the user has typed, pressed or started gets lost, and a wait is shown as one.
 * Method: Chromium and a real daemon, with a hub that stalls and an imitated Ollama that hangs.
 *
 * @module-tag long
 */

import { cpSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { findDaemon, stopDaemon } from '../../cli/client/daemon.ts';
import { MockOllama } from '../import/mock-ollama.ts';
import { root } from '../support/built.ts';
import { startRun } from '../support/cluster-run.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { mustRunQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, OPEN_MODEL, readLine, untilEstimated, useDesks } from './desk.ts';

const PATIENT = { timeout: 60_000 };

describe.skipIf(requireOrSkip('continuity in a browser', whyNoBrowser))('the page', () => {
  const makeDesk = useDesks();

  soakTest(
    'shows a rate limit, follows Back, keeps an advised context to its model, and takes a hasty click',
    async () => {
      const desk = await makeDesk();
      const page = await desk.open();
      const [model, context] = [
        page.getByLabel('Model', { exact: true }),
        page.getByLabel('Context'),
      ];
      const countEntries = () => page.evaluate<number>('history.length');
      const headers = { 'retry-after': '300' };
      desk.hub.rule({ at: 'hub', path: '/', trouble: { kind: 'status', status: 429, headers } });
      await enter(page, 'Model', 'test-org / Tiny-Chat');
      await sees(page, 'Waiting 300 s for the hub');
      await look(page, 'hub-limit');

      await enter(page, 'Model', '');
      const before = await countEntries();
      for (const typed of ['test-', 'test-org', OPEN_MODEL]) {
        await model.fill(typed);
        await page.waitForURL((url) => url.hash === `#model=${encodeURIComponent(typed)}`);
      }
      await context.waitFor();
      expect(await countEntries()).toBe(before + 1);
      await model.fill(join(root, 'fixtures/published/bert'));
      await page.waitForURL(/bert/);
      await page.goBack();
      await expect.poll(() => model.inputValue()).toBe(OPEN_MODEL);
      await model.blur();
      await page.goForward();

      await context.selectOption('4096');
      await press(page, /^Use \d+ tokens$/);
      expect(await page.locator(':focus').getAttribute('id')).toBe('context');
      await enter(page, 'RAM', '24');
      const outputs = join(desk.home, 'outputs');
      cpSync(CHECKPOINT, join(outputs, 'checkpoint-20'), { recursive: true });
      await enter(page, 'Model', outputs);
      await press(page, `Use ${outputs}/checkpoint-20`);
      expect(await context.inputValue()).toBe('4096');
      await context.selectOption('');
      await untilEstimated(page);
      expect(await readLine(page, 'The same in a terminal')).not.toContain('--fits-ctx');
      await look(page, 'automatic-context');

      await page.getByLabel('Save in').fill(join(desk.home, 'hasty'));
      await page.getByRole('button', { name: /^Start/ }).click({ force: true, delay: 50 });
      expect(await readLine(page, 'Folder')).toBe(join(desk.home, 'hasty'));
    },
  );

  soakTest('says when the hub sends nothing, and counts the time before a failure', async () => {
    const desk = await makeDesk();
    const page = await desk.open();
    const sharded = join(root, 'fixtures/tiny-gemma4');
    desk.hub.serve(await directoryRepository(sharded, { name: 'test-org/Large' }));
    await enter(page, 'Model', `${desk.hub.url}/test-org/Large/blob/main/model.safetensors.`);
    await untilEstimated(page);
    const { promise: silence, resolve: endSilence } = Promise.withResolvers<void>();
    onTestFinished(() => endSilence());
    const shard = { at: 'storage', path: 'model-00002', sparesHeader: true, times: 1000 } as const;
    desk.hub.rule({ ...shard, trouble: { kind: 'stall', afterBytes: 1, reached: () => silence } });
    await press(page, 'Start');
    await page.locator('.headline', { hasText: 'Waiting for the hub' }).waitFor();
    expect(await page.locator('.run').innerText()).not.toMatch(/\d s left/);
    expect((await mustRunQuantd(['status'], desk)).stdout).toContain('has sent nothing');
    await look(page, 'hub-silent');

    desk.hub.calm();
    desk.hub.rule({ ...shard, trouble: { kind: 'gzip' } });
    endSilence();
    await page.getByRole('button', { name: 'Resume run 1' }).waitFor();
    desk.hub.calm();
    await press(page, 'Resume run 1');
    // The silence alone has taken ten seconds.
    await sees(page, /^Done in (\d\d s|\d+ min)/);
  });

  test('keeps a file whose score was cancelled, and imports across a cancel and restarts', async () => {
    const ollama = new MockOllama();
    onTestFinished(() => ollama.close());
    const desk = await makeDesk({ OLLAMA_HOST: await ollama.listen() });
    mkdirSync(desk.outputs);
    const first = await desk.open();
    const best = ['--type', 'Q4_K_M', '--best', '--chunks', '1', '--score-chunks', '200'];
    const run = startRun(
      ['quantize', CHECKPOINT, ...best, '--out', desk.outputs, '--json'],
      desk.data,
    );
    const { path } = (await run.until(({ type }) => type === 'output')) as { path: string };
    await run.until((event) => event.type === 'progress' && event.stage === 'score');
    await mustRunQuantd(['cancel', '1'], desk);
    await sees(first, 'the run ended before a score');
    expect(existsSync(path)).toBe(true);
    await look(first, 'unscored');

    ollama.reset({ hangsAt: 'create' });
    await press(first, 'Add to Ollama');
    await expect.poll(() => ollama.hanging, PATIENT).toBe(1);
    await look(first, 'importing');
    await press(first, /^Cancel the import/);
    await sees(first, 'The import into Ollama was cancelled.');
    await expect.poll(() => ollama.hanging, PATIENT).toBe(0);
    await look(first, 'import-cancelled');
    await press(first, 'Add to Ollama');
    await expect.poll(() => ollama.hanging, PATIENT).toBe(1);
    await first.close();

    const stop = async (): Promise<void> => {
      const { client } = (await findDaemon(desk.data)) ?? expect.unreachable();
      await stopDaemon(client, desk.data);
    };
    await stop();
    ollama.reset({ createError: 'no space left on device' });
    // This command's daemon knows Ollama's address only from the record.
    await mustRunQuantd(['quantize', CHECKPOINT, '--type', 'Q8_0', '--out', desk.outputs], {
      data: desk.data,
    });
    await expect
      .poll(() => readFileSync(join(desk.data, 'imports'), 'utf8'), PATIENT)
      .toContain('failed');
    await stop();
    const page = await desk.open();
    await press(page, /^Show the import/);
    const row = page.locator('.earlier', { hasText: 'no space left on device' });
    expect(await row.locator(':focus').innerText()).toBe('Add to Ollama');
    await page.getByRole('button', { name: 'Resume run 1' }).waitFor();
    await look(page, 'import-failed');
    ollama.reset();
    await page.keyboard.press('Enter');
    await sees(page, 'Added to Ollama.');
    expect(await page.locator('.earlier :focus').innerText()).toBe('Add to Ollama');
  });
});
