/** Goal: a data directory is for one user, one process at a time and formats that are known. */

import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { requireOrSkip, whyNoRoot } from '../../../cluster-tests/support/privileges.ts';
import { openDataDirectory } from './data-directory.ts';
import { temporaryPath } from './whole-file.ts';

const scratch = mkdtempSync(join(tmpdir(), 'quantd-data-'));
afterAll(() => rmSync(scratch, { recursive: true }));

const CONTENTS: Readonly<Record<string, string>> = {
  version: '1\n',
  identity: 'k'.repeat(32),
  'source-digests.json': `[["/model","${'a'.repeat(64)}"]]\n`,
};

let directories = 0;
const makeDirectory = (mode: number, ...files: string[]): string => {
  const path = join(scratch, `data-${directories++}`);
  mkdirSync(path);
  for (const file of files) writeFileSync(join(path, file), CONTENTS[file] ?? 'x');
  chmodSync(path, mode);
  return path;
};
const modeOf = (path: string): number => statSync(path).mode & 0o777;
async function noticesOf(path: string): Promise<readonly string[]> {
  const { lock, notices } = await openDataDirectory(path, () => 0);
  await lock.release();
  return notices;
}

test('the data directory is made private unless it holds unrelated files', async () => {
  const earlier = makeDirectory(0o755, 'identity', 'lost+found');
  for (const path of [join(scratch, 'new', 'deep'), makeDirectory(0o755), earlier]) {
    expect(await noticesOf(path)).toEqual([]);
    expect(modeOf(path)).toBe(0o700);
    expect(readFileSync(join(path, 'version'), 'utf8')).toBe('1\n');
    expect(await noticesOf(path)).toEqual([]);
  }
  const shared = makeDirectory(0o755, 'something');
  expect(await noticesOf(shared)).toEqual([expect.stringContaining(`chmod 700 ${shared}`)]);
  expect(modeOf(shared)).toBe(0o755);
});

test('a directory without a number has format 1, and a later format is refused', async () => {
  const path = makeDirectory(0o700, 'source-digests.json');
  expect(await noticesOf(path)).toEqual([]);
  writeFileSync(join(path, 'version'), '2\n');
  await expect(noticesOf(path)).rejects.toThrow(/QD-6107.*format "2"/);
  writeFileSync(join(path, 'version'), '1\n');
  await noticesOf(path);
});

test("a killed daemon's temporary files are deleted, but not the user's or those of a running daemon", async () => {
  const kept = ['notes.tmp', 'version', 'weights-backup'];
  const path = makeDirectory(0o700, ...kept);
  const temporary = temporaryPath(path);
  writeFileSync(temporary, 'key');
  await expect(openDataDirectory(path, () => constants.errno.EWOULDBLOCK)).rejects.toThrow(
    'QD-6103',
  );
  expect(existsSync(temporary)).toBe(true);
  await noticesOf(path);
  expect(readdirSync(path).sort()).toEqual(kept);
});

const why = whyNoRoot();
test.skipIf(requireOrSkip('a data directory of another user', why))(
  'refuses a data directory whose files all belong to another user',
  async () => {
    const path = makeDirectory(0o777, 'identity', 'version');
    for (const file of ['identity', 'version']) chownSync(join(path, file), 12_345, 12_345);
    await expect(noticesOf(path)).rejects.toThrow(/QD-6106.*user 12345/);
    // A directory that was made for somebody, as for a container, is theirs who use it first.
    const made = makeDirectory(0o700, 'lost+found');
    for (const each of [made, join(made, 'lost+found')]) chownSync(each, 12_345, 12_345);
    expect(await noticesOf(made)).toEqual([]);
    expect(await noticesOf(made)).toEqual([]);
  },
);
