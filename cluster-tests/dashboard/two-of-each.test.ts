/**
 * Goal: the page and the terminal know both drives of a run, and both files of a vision model.
 * Method: Chromium and a real daemon, with the data directory and the outputs on file systems of their own, and a hub
 * that has a Q8_0 with its mmproj.
 *
 * @module-tag long
 */

import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { findDaemon, stopDaemon } from '../../cli/client/daemon.ts';
import { RESERVE_BYTES } from '../../daemon/core/estimate/fit.ts';
import { root } from '../support/built.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { isLeftToSoak, soakTest } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, type Desk, OPEN_MODEL, readLine, untilEstimated, useDesks } from './desk.ts';
import { interruptDownload } from './interrupt-download.ts';

const VISION = join(root, 'fixtures/published/gemma3-vision');
const KIB = 1024;
/** Enough for the small files of the model, but not for its weights. */
const SPACE_BYTES = RESERVE_BYTES + 512 * KIB;

const listIn = (folder: string, pattern: RegExp): string[] =>
  (existsSync(folder) ? readdirSync(folder) : [])
    .filter((name) => pattern.test(name))
    .map((name) => join(folder, name));
const listWorkFolders = (folder: string): string[] => listIn(folder, /^\.quantd-work-/);
const readGgufs = (folder: string): Buffer[] =>
  listIn(folder, /\.gguf$/).map((path) => readFileSync(path));

/** Its socket is on a disk that is about to be unmounted. */
async function stop({ data }: Desk): Promise<void> {
  const daemon = await findDaemon(data);
  if (daemon) await stopDaemon(daemon.client, data);
}

describe.skipIf(requireOrSkip('two drives in a browser', whyNoBrowser))('the page', () => {
  const makeDesk = useDesks();
  const withDisks = test.skipIf(requireOrSkip('small disks', whyNoRoot()));
  const slowWithDisks = test.skipIf(
    isLeftToSoak('more cases of two drives') || requireOrSkip('small disks', whyNoRoot()),
  );
  afterEach(endDaemons);

  withDisks('names a short drive, and moves the work to the drive of the outputs', async () => {
    const desk = await makeDesk({ QUANTD_SCORE_CHUNKS: '2' });
    const [tight, usual] = [join(desk.home, 'tight'), join(desk.home, 'usual')];
    await withSmallDisk(desk.data, '200m', async (system) => {
      const page = await desk.open();
      system.fill(SPACE_BYTES);
      await withSmallDisk(tight, '1m', async () => {
        await enter(page, 'Model', OPEN_MODEL);
        await enter(page, 'Save in', tight);
        await sees(page, new RegExp(`Free .* on the drive ${desk.data}\\.`));
        await sees(page, new RegExp(`Free .* on the drive ${tight}\\.`));
        await page.getByRole('button', { name: /^Start/, disabled: true }).waitFor();
        await look(page, 'both-drives-short');
      });
      await enter(page, 'Save in', desk.outputs);
      await untilEstimated(page);
      const modes: number[] = [];
      const noteMode = (): void => {
        modes.push(...listWorkFolders(desk.outputs).map((path) => statSync(path).mode & 0o777));
      };
      await interruptDownload(desk, () => listWorkFolders(desk.outputs).length > 0, noteMode);
      const [, ...command] = (await readLine(page, 'The same in a terminal')).split(' ');
      await press(page, /^Start/);
      await sees(page, 'read back and verified');
      await sees(page, /so the run keeps its downloads and sums on the drive/);
      await look(page, 'work-moved');
      expect(modes).toEqual([0o700]);
      await expect.poll(() => listWorkFolders(desk.outputs)).toEqual([]);
      await stop(desk);
      const elsewhere = { ...desk, data: join(desk.home, 'large') };
      await mustRunQuantd([...command.slice(0, -1), usual, '--solo'], elsewhere);
      expect(readGgufs(desk.outputs)).toHaveLength(1);
      expect(readGgufs(desk.outputs)).toEqual(readGgufs(usual));
    });
  });

  withDisks('after a crash, clean knows the work folder, and the run resumes in it', async () => {
    const desk = await makeDesk();
    await withSmallDisk(desk.data, '200m', async (system) => {
      const daemon = await startDaemon(['up', '--listen', '127.0.0.1:0'], desk);
      system.fill(SPACE_BYTES);
      // The restarted daemon resumes the run by itself, and would remove the folder at any moment.
      const options = ['--type', 'Q8_0', '--keep-source', '--out', desk.outputs, '--json'];
      const args = ['quantize', OPEN_MODEL, ...options];
      const hasDownload = (): boolean =>
        listWorkFolders(desk.outputs).some((path) =>
          readdirSync(path, { recursive: true }).some((file) => file.includes('config.json')),
        );
      await interruptDownload(desk, hasDownload, () => process.kill(daemon.pid, 'SIGKILL'));
      await runQuantd(args, desk);
      const [folder = expect.unreachable()] = listWorkFolders(desk.outputs);
      expect((await mustRunQuantd(['clean', '--dry-run', '--json'], desk)).stdout).toContain(
        folder,
      );
      const resumed = await mustRunQuantd(args, desk);
      expect(resumed.stdout).not.toContain('keeps its downloads');
      expect(listWorkFolders(desk.outputs)).toEqual([folder]);
      await mustRunQuantd(['clean', '--all'], desk);
      expect(listWorkFolders(desk.outputs)).toEqual([]);
      expect(readGgufs(desk.outputs)).toHaveLength(1);
      await stop(desk);
    });
  });

  slowWithDisks(
    'names the drive that fills, and repeats a failed job in another folder',
    async () => {
      const desk = await makeDesk();
      const run = (out: string) =>
        runQuantd(['quantize', OPEN_MODEL, '--type', 'Q4_K_M', '--out', out, '--json'], desk);
      await withSmallDisk(desk.data, '200m', async (system) => {
        const page = await desk.open();
        await interruptDownload(
          desk,
          () => existsSync(join(desk.data, 'runs/1.json')),
          system.fill,
        );
        await run(join(desk.home, 'first'));
        await page.locator('.fault', { hasText: `on the drive ${desk.data}` }).waitFor();
        await look(page, 'data-drive-full');
        rmSync(join(system.path, 'filling'));

        const second = await desk.open();
        await second.getByRole('button', { name: 'Dismiss run 1' }).waitFor();
        await press(page, 'Dismiss run 1');
        await second.getByRole('button', { name: 'Dismiss run 1' }).waitFor({ state: 'detached' });
        await second.close();

        await withSmallDisk(desk.outputs, '200m', async (disk) => {
          await enter(page, 'Model', CHECKPOINT);
          await page.locator('.types label', { hasText: 'Q4_K_M' }).click();
          await page.getByRole('radio', { name: 'Quick file' }).check();
          await untilEstimated(page);
          const command = await readLine(page, 'The same in a terminal');
          disk.fill(KIB * KIB);
          await press(page, /^Start/);
          await page.locator('.run .fault', { hasText: `the drive ${desk.outputs}` }).waitFor();
          await page.goto(page.url().replace(/#.*/, '#effort=best'));
          await press(page, 'Choose another folder');
          await page.locator('#folder:focus').waitFor();
          expect(await readLine(page, 'The same in a terminal')).toBe(command);
          await enter(page, 'Save in', join(desk.home, 'other'));
          await press(page, /^Start/);
          await sees(page, 'read back and verified');
          await page.getByText('Needs your attention').waitFor({ state: 'detached' });
        });
        await stop(desk);
      });
    },
  );

  test('treats a GGUF and its mmproj as one model, and as one result', async () => {
    const desk = await makeDesk();
    const [made, published] = [join(desk.home, 'made'), join(desk.home, 'models/published')];
    const page = await desk.open();
    await mustRunQuantd(['quantize', VISION, '--type', 'Q8_0', '--out', made], desk);
    const [model = '', mmproj = ''] = [/Q8_0\.gguf$/, /^mmproj/].flatMap((name) =>
      listIn(made, name),
    );
    mkdirSync(published, { recursive: true });
    renameSync(model, join(published, 'seer-Q8_0.gguf'));
    copyFileSync(mmproj, join(published, 'mmproj-F16.gguf'));
    writeFileSync(join(published, 'imatrix.gguf'), '');
    desk.hub.serve(await directoryRepository(published, { name: 'test-org/seer-GGUF' }));

    await press(page, /^Browse/);
    await page.getByRole('button', { name: 'models' }).dblclick({ delay: 150 });
    await page.getByRole('button', { name: 'published' }).click();
    await page.getByRole('button', { name: 'seer-Q8_0.gguf' }).waitFor();
    expect(await page.locator('.entries button').count()).toBe(1);
    await press(page, 'seer-Q8_0.gguf');
    await page.locator('.types label', { hasText: 'Q4_K_M' }).click();
    await page.getByRole('radio', { name: 'Quick file' }).check();
    await sees(page, 'and an mmproj file');
    await press(page, /^Start/);
    await page.locator('.result', { hasText: /Q4_K_M.*With mmproj-.*read back/ }).waitFor();
    const [copy = ''] = listIn(desk.outputs, /^mmproj/);
    expect(readFileSync(copy)).toEqual(readFileSync(mmproj));
    expect(await readLine(page, 'Run it with llama.cpp')).toContain(`--mmproj ${copy}`);
    await look(page, 'two-files');
    const library = join(desk.home, '.lmstudio/models');
    mkdirSync(library, { recursive: true });
    await press(page, /LM Studio/);
    const listImported = (): string[] =>
      readdirSync(library, { recursive: true, encoding: 'utf8' }).filter((file) =>
        file.endsWith('.gguf'),
      );
    await expect.poll(listImported, { timeout: 60_000 }).toHaveLength(2);
    await sees(page, /^Added/);

    writeFileSync(copy, readFileSync(copy).reverse());
    await page.locator('.result', { hasText: /With mmproj.*changed since it was made/ }).waitFor();
    expect(await page.getByRole('button', { name: /LM Studio/ }).count()).toBe(0);
    await look(page, 'mmproj-damaged');
    await press(page, /^Remove from the list: .*Q8_0/);
    await page.getByText('Earlier results').waitFor({ state: 'detached' });

    const fromHub = join(desk.home, 'from-hub');
    const args = ['--type', 'Q4_K_M', '--allow-requantize', '--out', fromHub, '--json'];
    await mustRunQuantd(['quantize', 'test-org/seer-GGUF:Q8_0', ...args], desk);
    expect(readFileSync(listIn(fromHub, /^mmproj/)[0] ?? '')).toEqual(readFileSync(mmproj));
    const refused = await runQuantd(['choose', mmproj, '--json'], desk);
    expect(parseEvents(refused).at(-1)).toMatchObject({ why: expect.stringContaining('mmproj') });
  });

  soakTest('names a deleted folder, and what cleaning frees on each machine', async () => {
    const desk = await makeDesk();
    const { token } = await startDaemon(['up', '--threads', '0', '--listen', '127.0.0.1:0'], desk);
    const page = await desk.open();
    await mustRunQuantd(
      ['quantize', OPEN_MODEL, '--type', 'Q8_0', '--out', desk.outputs, '--detach'],
      desk,
    );
    await expect.poll(() => listIn(desk.outputs, /\.part$/), { timeout: 60_000 }).toHaveLength(1);
    rmSync(desk.outputs, { recursive: true });
    const worker = { data: join(desk.home, 'worker'), environment: desk.environment };
    await startDaemon(['join', token, '--threads', '1', '--name', 'tower'], worker);
    await page.locator('.run .fault', { hasText: 'was deleted or moved during the run' }).waitFor();
    await sees(page, /runs of other machines may take/);
    await press(page, 'Free disk space');
    await sees(page, /B on this machine and .*B on tower\./);
    await look(page, 'folder-deleted');
  });
});
