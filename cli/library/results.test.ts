import { expect, test } from 'vitest';
import type { EventOf } from '../../proto/events/events.ts';
import { filesOf } from './results.ts';

function sealed(file: string, sha256: string): EventOf<'output'> {
  return { type: 'output', file, path: file, sha256, ftype: 'Q8_0', bytes: 1, bitsPerWeight: 8.5 };
}

test('lists a file once after a restart, with its last digest', () => {
  const files = filesOf([sealed('a', 'stale'), sealed('b', 'only'), sealed('a', 'final')]);
  expect(files.map(({ file, sha256 }) => `${file} ${sha256}`)).toEqual(['a final', 'b only']);
});
