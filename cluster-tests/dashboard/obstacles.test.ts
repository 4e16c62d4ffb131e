/**
 * Goal: when a run cannot start or finish, the page says why, and has the control that helps.
 * Method: Chromium and a real daemon, with a loopback hub, a small disk, and the shapes of a real model.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { Page } from 'playwright-core';
import { describe, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { root } from '../support/built.ts';
import { writeSparseModel } from '../support/checkpoints/real-shapes.ts';
import { TOKEN } from '../support/hub/loopback-hub.ts';
import {
  directoryRepository,
  memoryRepository,
  type RepositoryFile,
} from '../support/hub/repository.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { soakTest } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import {
  CHECKPOINT,
  type Desk,
  GATED_MODEL,
  OPEN_MODEL,
  readLine,
  untilEstimated,
  useDesks,
} from './desk.ts';

const startButton = (page: Page) => page.getByRole('button', { name: /^Start/ });

/** The hub answers dry runs, and hangs once a real run wants the weights. */
async function stallFirstRun({ hub, data }: Desk): Promise<void> {
  const repository = await directoryRepository(CHECKPOINT, { name: OPEN_MODEL });
  const hasRun = (): boolean => existsSync(join(data, 'runs/1.json'));
  const files = repository.files.map(
    (file): RepositoryFile => ({
      ...file,
      read: (offset, bytes) => (hasRun() ? new Promise(() => undefined) : file.read(offset, bytes)),
    }),
  );
  hub.serve({ ...repository, files });
}

describe.skipIf(requireOrSkip('obstacles in a browser', whyNoBrowser))('the page', () => {
  const makeDesk = useDesks();

  soakTest(
    'explains a mistyped name and an unsupported family, and asks for the base of an adapter',
    async () => {
      const desk = await makeDesk();
      const config = JSON.stringify({ architectures: ['GPT2LMHeadModel'], model_type: 'gpt2' });
      const weights = readFileSync(join(CHECKPOINT, 'model.safetensors'));
      const files = { 'config.json': config, 'model.safetensors': weights };
      desk.hub.serve(memoryRepository(files, { name: 'test-org/old' }));
      const page = await desk.open();
      await enter(page, 'Model', 'test-org/Tiny-Cat');
      await sees(page, 'The repository does not exist, or is private');
      await sees(page, /^Check the spelling/);
      await look(page, 'mistyped');
      await enter(page, 'Model', 'test-org/old');
      await sees(page, 'does not support this model architecture');
      await sees(page, 'GPT2LMHeadModel');
      await sees(page, 'A quick file can still be made from its BF16 or F16 GGUF');
      await look(page, 'unsupported');
      expect(await startButton(page).count()).toBe(0);

      const base = join(root, 'fixtures/published/llama3');
      cpSync(join(root, 'fixtures/adapters/llama-lora'), join(desk.home, 'my-adapter'), {
        recursive: true,
      });
      await enter(page, 'Model', '~/my-adapter');
      await enter(page, 'Base that the adapter was trained on', base);
      await untilEstimated(page);
      expect(await readLine(page, 'The same in a terminal')).toContain(`--base ${base}`);
      await look(page, 'adapter');
    },
  );

  test('asks for the token of a gated model, and never reveals it', async () => {
    const desk = await makeDesk();
    const page = await desk.open();
    await enter(page, 'Model', GATED_MODEL);
    await sees(page, 'Accept its licence. Enter an access token below.');
    const link = page.getByRole('link', { name: 'Accept its licence' });
    expect(await link.getAttribute('href')).toBe(`${desk.hub.url}/${GATED_MODEL}`);
    await look(page, 'gated');
    await enter(page, 'Access token', 'hf_wrong');
    await sees(page, 'This token is not valid');
    await look(page, 'wrong-token');
    await enter(page, 'Access token', 'hf_other');
    await sees(page, 'this account has no access yet');
    await press(page, 'Forget the token');
    await enter(page, 'Access token', TOKEN);
    await press(page, 'Start');
    await page.getByRole('button', { name: 'Add to Ollama' }).waitFor();
    const kept = await page.evaluate(`Promise.all([
      JSON.stringify([localStorage, sessionStorage, document.cookie, location.href]),
      document.documentElement.outerHTML,
      [...document.querySelectorAll('input')].map(({ value }) => value),
      ...['setup', 'results'].map(async (path) => (await fetch(path)).text()),
    ])`);
    expect(JSON.stringify(kept)).not.toContain(TOKEN);
    const search = ['-c', 'grep -rlD skip "$0" "$@"; test $? = 1', TOKEN, desk.data, desk.home];
    expect(execFileSync('sh', search, { encoding: 'utf8' })).toBe('');
  });

  test.skipIf(requireOrSkip('a small disk', whyNoRoot()))(
    'says how much space is missing, and never replaces a file',
    async () => {
      const desk = await makeDesk();
      await withSmallDisk(desk.outputs, '128k', async () => {
        const page = await desk.open();
        await enter(page, 'Model', OPEN_MODEL);
        await sees(
          page,
          /Free [\d.]+ [KM]iB on the drive \S+quantd-models. Or choose another folder/,
        );
        expect(await startButton(page).isDisabled()).toBe(true);
        await look(page, 'small-disk');

        const taken = join(desk.home, 'Tiny-Chat-Q8_0.gguf');
        writeFileSync(taken, 'mine');
        await enter(page, 'Save in', '~');
        await sees(page, 'Move that file away. Or choose another folder.');
        expect(await readLine(page, 'The same in a terminal')).toContain(`--out ${desk.home}`);
        expect(await startButton(page).isDisabled()).toBe(true);
        expect(readFileSync(taken, 'utf8')).toBe('mine');
      });
    },
  );

  soakTest(
    'advises on Gemma 4 26B for a detected card, a Mac, and a computer that is too small',
    async () => {
      const programs = await makeScratch('programs');
      const script = '#!/bin/sh\necho "NVIDIA GeForce RTX 3060, 12288"\n';
      writeFileSync(join(programs.path, 'nvidia-smi'), script, { mode: 0o755 });
      const desk = await makeDesk({ PATH: programs.path + delimiter + process.env['PATH'] });
      const model = join(desk.home, 'gemma-4-26B-A4B-it');
      await writeSparseModel('gemma-4-26B-A4B-it', model, 'marked weights');
      const page = await desk.open();
      await enter(page, 'Model', model);
      await sees(page, 'NVIDIA GeForce RTX 3060 with 12 GB');
      await programs.remove();
      await enter(page, 'RAM', '32');
      await page
        .getByRole('img', { name: /fits card \+ 32 GB of RAM.*fits the 12 GB card/ })
        .waitFor();
      await sees(page, 'A file of 15.6 GiB');
      expect(await readLine(page, 'The same in')).toContain('--type Q4_K_M --vram 12GB --best');
      await look(page, 'card');

      await enter(page, 'Graphics card', '');
      await enter(page, 'RAM', '16');
      await sees(page, 'of the 12.0 GiB of RAM that a model can use');
      expect(await readLine(page, 'The same in')).toMatch(/--type \w+ --best/);
      const size = /A file of (.*)/.exec(await page.locator('.verdict').innerText())?.[1];
      await page.locator('.cost', { hasText: 'Best file' }).getByText(`${size}`).waitFor();
      await look(page, 'mac');

      await enter(page, 'RAM', '8');
      await sees(page, /Even the smallest file needs [\d.]+\sGiB of RAM/);
      await sees(page, /For a usable file .* \d+\sGB of RAM would be enough/);
      expect(await startButton(page).count()).toBe(0);
      await look(page, 'no-fit');
      await enter(page, 'RAM', 'lots');
      await sees(page, 'Enter a number');

      const { stdout } = await mustRunQuantd(
        ['choose', model, '--fits', '12GB', '--no-times'],
        desk,
      );
      expect(stdout).toMatch(
        /^card .* 12\.0 GiB of VRAM \(NVIDIA GeForce RTX 3060\).*\ntry .* --vram 12GB --fits /m,
      );
      expect(stdout).toMatch(/^make .* --fits 12GB --best/m);
    },
  );

  test('queues a second run, survives a killed daemon, and resumes a failed run', async () => {
    const desk = await makeDesk();
    await stallFirstRun(desk);
    const first = await desk.open();
    await enter(first, 'Model', OPEN_MODEL);
    await press(first, 'Start');
    await sees(first, 'You can close this page');
    await first.close();

    const second = await desk.open();
    await enter(second, 'Model', GATED_MODEL);
    await enter(second, 'Access token', TOKEN);
    await sees(second, 'It will wait in the queue, behind 1 run.');
    await press(second, 'Start');
    await second
      .getByRole('region', { name: 'Queue' })
      .getByText('position 1 in the queue')
      .waitFor();
    await look(second, 'queue');

    const { status = expect.unreachable() } = (await findDaemon(desk.data)) ?? {};
    process.kill(status.pid, 'SIGKILL');
    await sees(second, 'quantd does not answer');
    await look(second, 'lost');
    desk.hub.serve(await directoryRepository(CHECKPOINT, { name: OPEN_MODEL }));
    const obstacle = join(desk.outputs, 'Gated-Chat-Q8_0.gguf');
    mkdirSync(desk.outputs, { recursive: true });
    writeFileSync(obstacle, 'mine');

    const third = await desk.open();
    await sees(third, 'A file that quantd did not create is in the way');
    const results = third.getByRole('region', { name: 'Earlier results' });
    await results.getByRole('heading', { name: 'Tiny-Chat-Q8_0.gguf' }).waitFor();
    await look(third, 'resume');
    rmSync(obstacle);
    // While the resumed run waits for its turn, it must not make way for the run that has ended since.
    await press(third, /^Pause /);
    await third.getByRole('button', { name: /^Resume (?!run)/ }).waitFor();
    await press(third, 'Resume run 2');
    await third.getByRole('button', { name: 'Cancel run 2' }).waitFor();
    expect(await third.getByRole('button', { name: 'Add to Ollama', exact: true }).count()).toBe(0);
    await press(third, /^Resume (?!run)/);
    // The token was lost with the daemon.
    await enter(third, 'Access token', TOKEN);
    await third.getByRole('button', { name: 'Add to Ollama', exact: true }).waitFor();
    expect(existsSync(obstacle)).toBe(true);
    expect(await third.getByRole('button', { name: /^Resume/ }).count()).toBe(0);

    rmSync(join(desk.outputs, 'Tiny-Chat-Q8_0.gguf'));
    await sees(third, 'moved or deleted');
    await look(third, 'earlier');
  });
});
