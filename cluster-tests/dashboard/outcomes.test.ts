/**
 * Goal: the page says what has become of runs, files and imports, also after it was closed.
 * Method: Chromium and a real daemon, with a hub that goes down, files that are tampered with, and an imitated Ollama.
 *
 * @module-tag long
 */

import {
  existsSync,
  readFileSync,
  renameSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { nameTemporaryModel } from '../../cli/import/temporary-models.ts';
import { MockOllama } from '../import/mock-ollama.ts';
import { root } from '../support/built.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, OPEN_MODEL, untilEstimated, useDesks } from './desk.ts';

// Above the highest number that Linux or macOS gives a process.
const NO_PROCESS = 2 ** 22 + 1;

describe.skipIf(requireOrSkip('outcomes in a browser', whyNoBrowser))('the page', () => {
  const makeDesk = useDesks();

  test('shows every file of a run as it is on the disk, and keeps failures at the top', async () => {
    const ollama = new MockOllama();
    onTestFinished(() => ollama.close());
    const desk = await makeDesk({ OLLAMA_HOST: await ollama.listen() });
    const page = await desk.open();
    const make = (...args: string[]) =>
      mustRunQuantd(['quantize', CHECKPOINT, '--name', 'M', '--out', desk.outputs, ...args], desk);
    const result = (name: string) => page.locator('.result, .earlier', { hasText: name });
    const at = (type: string): string => join(desk.outputs, `M-${type}.gguf`);
    await runQuantd(
      ['quantize', join(desk.home, 'nothing'), '--type', 'Q8_0', '--out', desk.home],
      desk,
    );
    await make('--type', 'Q8_0,Q5_0,Q4_0,Q4_1');
    await expect
      .poll(() => page.getByText('read back and verified').count(), { timeout: 60_000 })
      .toBe(4);
    const attention = page.getByRole('region', { name: 'Needs your attention' });
    await attention.getByText('No such file or directory').waitFor();

    renameSync(at('Q5_0'), join(desk.home, 'moved.gguf'));
    truncateSync(at('Q4_0'), 1000);
    writeFileSync(at('Q4_1'), readFileSync(at('Q4_1')).reverse());
    utimesSync(at('Q8_0'), new Date(), new Date());
    await result('M-Q5_0').getByText('moved or deleted').waitFor();
    for (const name of ['M-Q4_0', 'M-Q4_1'])
      await result(name).getByText('changed since it was made').waitFor();
    await result('M-Q8_0').getByText('read back and verified').waitFor();
    expect(await page.getByText(/verified|Add to Ollama/).count()).toBe(2);
    await look(page, 'tampered');

    ollama.reset({ createError: 'no space left on device' });
    await press(page, 'Add to Ollama');
    await page.reload();
    await make('--type', 'Q5_1', '--split-max-tensors', '10');
    await result('M-Q5_1-00001-of')
      .getByText(/in \d+ parts/)
      .waitFor();
    await attention.getByText('The import failed').waitFor();
    await look(page, 'attention');

    // This version takes the parts of a split file as they are.
    ollama.reset({ version: '0.35.0' });
    const abandoned = nameTemporaryModel(NO_PROCESS);
    ollama.models.set(abandoned, { digests: [] });
    await press(page, 'Add to Ollama: M-Q8_0.gguf');
    await sees(page, 'Added to Ollama.');
    expect([...ollama.models.keys()]).toEqual(['m']);
    await press(page, /^Add to Ollama$/);
    await enter(page, 'Name in Ollama', '');
    await sees(page, 'Use NAME, NAME:TAG');
    await enter(page, 'Name in Ollama', 'other');
    await result('M-Q5_1').getByText('Added to Ollama.').waitFor();
    expect(await page.locator(':focus').innerText()).toBe('Add to Ollama');

    await press(page, 'Dismiss run 1');
    await attention.waitFor({ state: 'detached' });
    await page.reload();
    await page.getByRole('region', { name: 'Other runs' }).getByText('no such file').waitFor();
    expect(await attention.count()).toBe(0);
  });

  soakTest('waits for the hub without a time, and frees what the run has left', async () => {
    const desk = await makeDesk();
    const page = await desk.open();
    const sharded = join(root, 'fixtures/tiny-gemma4');
    desk.hub.serve(await directoryRepository(sharded, { name: OPEN_MODEL }));
    await enter(page, 'Model', OPEN_MODEL);
    await untilEstimated(page);
    const trouble = { kind: 'status', status: 503, headers: { 'retry-after': '11' } } as const;
    desk.hub.rule({ at: 'storage', path: 'model-00002', sparesHeader: true, times: 1000, trouble });
    await press(page, 'Start');
    await page.locator('.headline', { hasText: 'Waiting for the hub' }).waitFor();
    expect(await page.locator('.run').innerText()).not.toMatch(/\d s left/);
    await look(page, 'hub-down');
    desk.hub.calm();
    await sees(page, 'read back and verified');
    expect(await page.locator('.run').innerText()).not.toContain('hub');

    const disk = page.locator('.usage', { hasText: 'disk' });
    await disk.getByText(/uses [\d.]+ [KM]iB/).waitFor();
    await press(page, 'Free disk space');
    await sees(page, /This deletes [\d.]+ [KM]iB/);
    await look(page, 'free-space');
    await press(page, 'Delete them');
    await disk.getByText('uses 0 B').waitFor();
    expect(existsSync(join(desk.outputs, 'Tiny-Chat-Q8_0.gguf'))).toBe(true);
  });
});
