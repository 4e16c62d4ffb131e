/**
 * Goal: whatever a crash leaves of the beginning of an output, the same command can continue.
 * Method: the files that each step of the beginning leaves, made by hand.
 */

import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { codeOfEnd } from '../../../cluster-tests/support/fault-code.ts';
import { openOutputDirectory } from './output-files.ts';

const scratch = mkdtempSync(join(tmpdir(), 'quantd-outputs-'));
afterAll(() => rmSync(scratch, { recursive: true }));

const notAsked = (): never => {
  throw new Error('nothing is digested here');
};
const hasher = { sha256File: notAsked, sha256Pieces: notAsked, lockFile: () => 0 };
const head = new TextEncoder().encode('the head of a journal');

test('an output is not sealed over a file that has taken its name meanwhile', async () => {
  const path = mkdtempSync(join(scratch, 'out-'));
  const directory = await openOutputDirectory(path, hasher);
  const file = await directory.open('model.gguf', 100, { overwrite: false });
  await file.restart(head, new Uint8Array(0));
  writeFileSync(join(path, 'model.gguf'), 'mine');
  await expect(file.seal()).rejects.toThrow('QD-6116');
  await file.close();
  expect(readFileSync(join(path, 'model.gguf'), 'utf8')).toBe('mine');
  rmSync(join(path, 'model.gguf'));
  const again = await directory.open('model.gguf', 100, { overwrite: false });
  expect(again.state).toBe('partial');
  await again.close();
  await directory.close();
});

test.each([
  ['a torn temporary journal', true, head.subarray(0, 5)],
  ['a complete temporary journal', true, head],
  ['no .part file', false, head],
])('an output starts from scratch if a crash left %s', async (_, hasPart, draft) => {
  const path = mkdtempSync(join(scratch, 'out-'));
  mkdirSync(join(path, '.quantd'));
  if (hasPart) writeFileSync(join(path, 'model.gguf.part'), 'old');
  writeFileSync(join(path, '.quantd', 'model.gguf.runs.new'), draft);
  const directory = await openOutputDirectory(path, hasher);
  const file = await directory.open('model.gguf', 100, { overwrite: false });
  expect(file.state).toBe('new');
  await file.restart(head, new Uint8Array(0));
  await file.close();
  const again = await directory.open('model.gguf', 100, { overwrite: false });
  expect(again.state).toBe('partial');
  expect(await again.readJournal()).toEqual(head);
  expect(readFileSync(join(path, 'model.gguf.part'))).toEqual(Buffer.alloc(100));
  expect(existsSync(join(path, '.quantd', 'model.gguf.runs.new'))).toBe(false);
  await again.close();
  await directory.close();
});

test('sealing fails if the .part file was replaced or the directory lock was lost', async () => {
  const path = mkdtempSync(join(scratch, 'out-'));
  const part = join(path, 'model.gguf.part');
  const directory = await openOutputDirectory(path, hasher);
  const file = await directory.open('model.gguf', 100, { overwrite: false });
  await file.restart(head, new Uint8Array(0));
  renameSync(part, `${part}.away`);
  writeFileSync(part, 'of another run');
  expect(await codeOfEnd(file.seal())).toBe('QD-6105');
  renameSync(`${part}.away`, part);
  const lock = join(path, '.quantd', 'lock');
  const ours = readFileSync(lock);
  writeFileSync(lock, '1 2 another-boot pid:[3] attic 0');
  expect(await codeOfEnd(file.commit(head))).toBe('QD-6105');
  expect(await codeOfEnd(file.seal())).toBe('QD-6105');
  expect(existsSync(join(path, 'model.gguf'))).toBe(false);
  writeFileSync(lock, ours);
  await file.seal();
  expect(readFileSync(join(path, 'model.gguf'))).toEqual(Buffer.alloc(100));
  await file.close();
  await directory.close();
});
