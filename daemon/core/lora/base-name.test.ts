import { expect, test } from 'vitest';
import type { AdapterConfig } from './adapter-config.ts';
import { listBaseCandidates } from './base-name.ts';

test.each([
  ['D:\\models\\base', 'C:/runs/out', ['D:/models/base']],
  ['.\\models\\base', 'C:/runs/out', ['C:/runs/models/base', 'C:/models/base']],
  ['..\\a\\base', '//nas/share/out', ['//nas/share/a/base', '//nas/share/a/base']],
  ['\\\\nas\\share\\base', '//nas/share/out', ['//nas/share/base']],
  ['\\\\elsewhere\\share\\base', 'C:/runs/out', []],
  ['\\\\elsewhere\\share', 'C:/runs/out', []],
])('resolves the base %s of an adapter in %s', (base, folder, sources) => {
  expect(listBaseCandidates({ base } as AdapterConfig, folder).sources).toEqual(sources);
});
