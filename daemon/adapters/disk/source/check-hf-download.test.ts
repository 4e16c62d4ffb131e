/**
 * Goal: a folder that `hf download` has left incomplete or damaged is noticed when it is passed by its path.
 * Method: folders in the layouts that hf 2.9 writes.
 */

import { createHash } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, symlink, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { noticeText } from '../../../../proto/events/notices.ts';
import { openSourceDirectory } from './source-directory.ts';

const COMMIT = 'c'.repeat(40);
const WEIGHTS = 'model.safetensors';
const REPOSITORY = { 'config.json': '{}', 'chat_template.jinja': '{{ x }}', [WEIGHTS]: 'weights' };

const digestOf = (file: string, text: string): string =>
  file === WEIGHTS
    ? createHash('sha256').update(text).digest('hex')
    : createHash('sha1').update(`blob ${text.length}\0${text}`).digest('hex');

const TREE = JSON.stringify({
  format_version: 1,
  files: Object.fromEntries(
    Object.entries(REPOSITORY).map(([file, text]) => [
      file,
      { size: text.length, blob_id: digestOf(file, text) },
    ]),
  ),
});

let top: string;
beforeEach(async () => {
  top = await mkdtemp(join(tmpdir(), 'quantd-hf-download-'));
});
afterEach(() => rm(top, { recursive: true }));

async function write(path: string, text: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, text);
}

type Stored = Partial<typeof REPOSITORY>;
const listStored = (stored: Stored) =>
  Object.entries(REPOSITORY).flatMap(([file, right]) => {
    const text = stored[file as keyof Stored];
    return text === undefined ? [] : [{ file, text, digest: digestOf(file, right) }];
  });

async function writeSnapshot(stored: Stored): Promise<string> {
  const cache = join(top, 'models--org--name');
  const snapshot = join(cache, 'snapshots', COMMIT);
  await write(join(cache, 'trees', `${COMMIT}.json`), TREE);
  await mkdir(snapshot, { recursive: true });
  for (const { file, text, digest } of listStored(stored)) {
    await write(join(cache, 'blobs', digest), text);
    await symlink(`../../blobs/${digest}`, join(snapshot, file));
  }
  return snapshot;
}

async function writeLocalDir(stored: Stored): Promise<string> {
  const records = join(top, '.cache', 'huggingface');
  await write(join(records, 'trees', `${COMMIT}.json`), TREE);
  for (const { file, text, digest } of listStored(stored)) {
    await write(join(top, file), text);
    await write(
      join(records, 'download', `${file}.metadata`),
      `${COMMIT}\n${digest}\n${Date.now() / 1000}\n`,
    );
  }
  return top;
}

/** Opens the folder, and hashes its weights as a run does. */
async function listNotices(folder: string): Promise<string[]> {
  const later: string[] = [];
  const source = await openSourceDirectory(folder, {
    hashFile: async (path) =>
      createHash('sha256')
        .update(await readFile(path))
        .digest(),
    notify: (text) => later.push(text),
  });
  await source.digest(WEIGHTS).finally(() => source.close());
  return [...(source.notices ?? []).map(noticeText), ...later];
}

describe.each([
  ['a snapshot', writeSnapshot],
  ['a --local-dir', writeLocalDir],
])('%s', (_, download) => {
  test('that is complete gets no notice', async () => {
    expect(await listNotices(await download(REPOSITORY))).toEqual([]);
  });

  test('without the chat template has a defect', async () => {
    const folder = await download({ ...REPOSITORY, 'chat_template.jinja': undefined });
    expect(await listNotices(folder)).toEqual([
      expect.stringMatching(/^QD-2901 .*: chat_template\.jinja$/),
    ]);
  });

  test('with another config gets a notice', async () => {
    const folder = await download({ ...REPOSITORY, 'config.json': '[]' });
    expect(await listNotices(folder)).toEqual([expect.stringMatching(/^config.json differs/)]);
  });

  test('with damaged weights is refused, unless they were written to after the download', async () => {
    const folder = await download({ ...REPOSITORY, [WEIGHTS]: 'weighty' });
    await expect(listNotices(folder)).rejects.toThrow('QD-6213');
    const later = new Date(Date.now() + 60_000);
    await utimes(join(folder, WEIGHTS), later, later);
    expect(await listNotices(folder)).toEqual([
      expect.stringMatching(/^model.safetensors differs/),
    ]);
  });
});
