import { expect, test } from 'vitest';
import { HOSTILE, shapeOf } from '../../../cluster-tests/support/hostile-text.ts';
import { makeSmallRelease } from '../../../cluster-tests/support/small-release.ts';
import { reproducePageOf } from './reproduce-page.ts';

const { files, lock } = makeSmallRelease();

test('the page lists the digests of SHA256SUMS, wherever the lockfile records the imatrix', () => {
  const sums = new TextDecoder().decode(files.get('SHA256SUMS'));
  expect(sums).toContain('Small-imatrix.gguf');
  const others = lock.lock.files.filter(({ file }) => file !== lock.lock.imatrix?.file);
  for (const listed of [others, lock.lock.files]) {
    const page = reproducePageOf({ ...lock.lock, files: listed }, lock.run, { isNamed: false });
    expect(page.split('## Expected\n\n')[1]).toBe(`\`\`\`\n${sums}\`\`\`\n`);
  }
});

test.each(HOSTILE)('escapes machine names, file names and options (%#)', (text) => {
  const pageWith = (output: string): string => {
    const source = { files: [{ file: output, bytes: 1, sha256: 'ab'.repeat(32) }] };
    const options = { ...lock.lock.options, overrideKv: [`general.description=str:${output}`] };
    const peer = { name: output, tasks: 1, units: 1, sourceBytes: 1, resultBytes: 1 };
    const run = { ...lock.run, peers: [peer] };
    return reproducePageOf({ ...lock.lock, source, options }, run, {
      title: output,
      isNamed: false,
    });
  };
  const page = pageWith(text);
  expect(page.replaceAll('\n', '')).not.toMatch(/[\p{C}\p{Zl}\p{Zp}]/u);
  expect(shapeOf(page)).toEqual(shapeOf(pageWith('word')));
});
