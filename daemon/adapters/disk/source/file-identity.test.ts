/** Goal: a file that stands where it stood is the same, whatever inode it has; another one is not. */

import { expect, test } from 'vitest';
import { type FileIdentity, isOneFile, isUntouched } from './file-identity.ts';

const file: FileIdentity = { bytes: 5, mtimeNs: 7n, ctimeNs: 9n, inode: 11n };

test.each<[string, Partial<FileIdentity>, boolean]>([
  ['nothing', {}, true],
  ['its inode, as exFAT and sshfs do it', { inode: 12n }, true],
  ['its permissions or names', { ctimeNs: 10n }, true],
  ['its inode and the time of that', { inode: 12n, ctimeNs: 10n }, false],
  ['its size', { bytes: 6 }, false],
  ['its time', { mtimeNs: 8n }, false],
])('a file that has changed %s', (_, change, isSame) => {
  expect(isUntouched(file, { ...file, ...change })).toBe(isSame);
});

test('two files are not one because they are alike', () => {
  expect(isOneFile(file, { ...file })).toBe(true);
  expect(isOneFile(file, { ...file, inode: 12n })).toBe(false);
});
