/**
 * Goal: the runs and the published folder that 0.10.0 has left go on with this version, and lose their token.
 * Method: the recorded data directory, folder and repository (`leaveUpdates` in scripts/record-data.mjs), on a new hub.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { REPOSITORY_FILE } from '../../proto/formats/repository-record.ts';
import { root } from '../support/built.ts';
import { startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { directoryRepository, memoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { readFiles } from '../update/publisher.ts';

const RECORDED_HUB = 'http://127.0.0.1:21862';
const REPOSITORY = 'me/tiny-GGUF';

test('the killed update of 0.10.0 is resumed, its failed one is retried, and an abandoned one waits', async () => {
  const scratch = await makeScratch('updates');
  onTestFinished(scratch.remove);
  const at = (...names: string[]): string => join(scratch.path, ...names);
  const archive = join(root, 'fixtures/released/0.10.0/data.tar.gz');
  execFileSync('tar', ['-xzf', archive, '-C', scratch.path]);
  const published = readFiles(at('repository'));
  const hub = await startHub(
    await directoryRepository(at('periodic'), { name: 'org/tiny' }),
    memoryRepository(published, { name: REPOSITORY }),
  );
  onTestFinished(() => hub.close());
  const files = new Map(Object.entries(published));
  hub.uploads.repositories.set(REPOSITORY, { files, private: false });
  const records = readdirSync(at('shelf/runs')).map((name) => at('shelf/runs', name));
  for (const path of [...records, at('published/tiny-GGUF', REPOSITORY_FILE)]) {
    const text = readFileSync(path, 'utf8');
    writeFileSync(path, text.replaceAll('/srv', scratch.path).replaceAll(RECORDED_HUB, hub.url));
  }
  writeFileSync(at('hub-token'), TOKEN);
  const run = (...args: string[]) => mustRunQuantd(args, { data: at('shelf') });
  const listRuns = async (): Promise<string[]> =>
    parseEvents(await run('runs', '--json')).map(({ kind, state }) => `${kind} ${state}`);

  const ended = ['release done', 'reproduce done', 'update stopped'];
  expect(await listRuns()).toEqual([
    ...ended,
    'update failed',
    'publish stopped',
    'update cut off',
  ]);
  await run('attach', '6');
  expect([...files.keys()]).toContain('tiny-TQ1_0.gguf');
  await run('retry', '--failed', '--hub-token-file', at('hub-token'));
  expect([...files.keys()]).toContain('tiny-TQ2_0.gguf');
  await run('verify', REPOSITORY, '--hub-url', hub.url);
  expect(await listRuns()).toEqual([
    ...ended,
    'update done',
    'publish stopped',
    'update done',
    'verify done',
  ]);
  expect(Buffer.from(files.get('README.md') ?? []).toString()).not.toContain('Abandoned');
  expect(records.filter((path) => readFileSync(path, 'utf8').includes(TOKEN))).toEqual([]);
});
