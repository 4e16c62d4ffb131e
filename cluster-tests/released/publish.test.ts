/**
 * Goal: a release of every version can be verified, inspected and published, and a repository that has it can be updated.
 * Method: the recorded releases, and the loopback hub with their files as an earlier `publish` has left them.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PUBLISHED_FILE } from '../../proto/formats/published-record.ts';
import {
  REMOTE_OUTPUTS_FILE,
  type RemoteOutputsRecord,
} from '../../proto/formats/remote-outputs-record.ts';
import { root } from '../support/built.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

const fixtures = join(root, 'fixtures', 'released');
let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let current: string;

beforeAll(async () => {
  [scratch, hub] = await Promise.all([makeScratch('earlier'), startHub()]);
  const source = join(root, 'fixtures/published/smollm');
  const options = ['--type', 'Q8_0', '--no-score', '--name', 'Current', '--out', scratch.path];
  await mustRunQuantd(['release', source, ...options]);
  current = join(scratch.path, 'Current-GGUF');
});
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

async function publish(folder: string, repository: string, ...options: string[]) {
  const args = ['publish', folder, '--repo', repository, '--hub-url', hub.url, '--yes', '--json'];
  return parseEvents(
    await mustRunQuantd([...args, ...options], { environment: { HF_TOKEN: TOKEN } }),
  );
}

/** Unpacks a release, and fetches the output that it has left on another machine. */
function unpackRelease(version: string): string {
  const into = join(scratch.path, version);
  mkdirSync(into);
  execFileSync('tar', ['-xzf', join(fixtures, version, 'data.tar.gz'), '-C', into]);
  const folder = join(into, 'releases', 'Pruned-GGUF');
  const paths = readdirSync(into, { recursive: true, encoding: 'utf8' });
  const left = JSON.parse(
    readFileSync(join(folder, REMOTE_OUTPUTS_FILE), 'utf8'),
  ) as RemoteOutputsRecord;
  for (const { file, path } of left.outputs) {
    const found = paths.find((each) => path.endsWith(`/${each}`)) ?? path;
    copyFileSync(join(into, found), join(folder, file));
  }
  return folder;
}

test.each(readdirSync(fixtures))('a release of %s', async (version) => {
  const [folder, name] = [unpackRelease(version), `org/r${version}`];
  const gguf = readdirSync(folder).find((file) => file.endsWith('.gguf')) ?? '';
  await mustRunQuantd(['verify', folder]);
  await mustRunQuantd(['inspect', join(folder, gguf)]);
  await publish(folder, name);
  const files = hub.uploads.repositories.get(name)?.files ?? new Map();
  expect(readFileSync(join(folder, gguf)).equals(files.get(gguf))).toBe(true);

  files.delete(PUBLISHED_FILE);
  hub.serve(memoryRepository(Object.fromEntries(files), { name, access: 'private' }));
  await publish(current, name, '--prune', '--overwrite');
  const expected = readdirSync(current).filter((file) => file !== '.quantd');
  expect([...files.keys()].sort()).toEqual([PUBLISHED_FILE, ...expected].sort());
});
