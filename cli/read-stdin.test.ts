import { PassThrough } from 'node:stream';
import { expect, test } from 'vitest';
import { mountedPath } from './options/windows-path.ts';
import { readPasted } from './read-stdin.ts';

test.each([
  ['one line and Enter', ['qd1ab\r'], 'qd1ab'],
  ['several lines, the last without a line break', ['  qd1ab\r  cd\r  ef'], 'qd1ab\ncd\nef'],
  ['several lines from Windows, in pieces', ['\r\n"qd1ab\r\nc', 'd\r\n', 'ef"'], '"qd1ab\ncd\nef"'],
  ['bracketed paste', ['\u001b[200~qd1ab\rcd\u001b[201~'], 'qd1ab\ncd'],
])('a paste is read to its end: %s', async (_name, pieces, wanted) => {
  const [input, output] = [new PassThrough(), new PassThrough()];
  const pasted = readPasted('invite: ', input, output);
  for (const piece of pieces) {
    input.write(piece);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  expect((await pasted).trim().replaceAll(/\n +/g, '\n')).toBe(wanted);
});

test('translates a Windows path to its WSL path', () => {
  expect(mountedPath('C:\\Downloads\\invite.txt', 'linux')).toBe('/mnt/c/Downloads/invite.txt');
  expect(mountedPath('d:/models', 'linux')).toBe('/mnt/d/models');
  expect(mountedPath('C:\\Downloads', 'win32')).toBeUndefined();
  expect(mountedPath('models/a', 'linux')).toBeUndefined();
});
