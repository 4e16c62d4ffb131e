/** Goal: a file that stands where it stood is the same, whatever inode it has; another one is not. */

import { expect, test } from 'vitest';
import { type FileIdentity, isOneFile, isUntouched } from './file-identity.ts';

const file: FileIdentity = { bytes: 5, mtimeNs: 7n, ctimeNs: 9n, inode: 11n };

test.each<[string, Partial<FileIdentity>, boolean]>([
  ['nothing', {}, true],
  ['its inode, as on exFAT and sshfs', { inode: 12n }, true],
  ['its permissions or links', { ctimeNs: 10n }, true],
  ['its inode and ctime', { inode: 12n, ctimeNs: 10n }, false],
  ['its size', { bytes: 6 }, false],
  ['its mtime', { mtimeNs: 8n }, false],
])('decides whether a file was modified after a change to %s', (_, change, isSame) => {
  expect(isUntouched(file, { ...file, ...change })).toBe(isSame);
});

test('files that differ only in inode are not the same file', () => {
  expect(isOneFile(file, { ...file })).toBe(true);
  expect(isOneFile(file, { ...file, inode: 12n })).toBe(false);
});
