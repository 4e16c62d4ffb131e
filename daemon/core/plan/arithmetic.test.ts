/** Goal: measurements share a name exactly where their sums may be added. */

import { createHash } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import { beforeAll, expect, test } from 'vitest';
import { readCheckpoint } from '../../../cluster-tests/damage/checkpoint-directory.ts';
import { readSelfTests } from '../../../kernels/self-tests.mjs';
import { forwardOf } from '../models/families.ts';
import { measuredModel } from '../models/forward/measured-model.ts';
import type { Forward } from '../models/forward.ts';
import { arithmeticOf } from './arithmetic.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const head = { perplexity: false, output: false };
const forwards = new Map<string, Forward>();
beforeAll(async () => {
  for (const name of ['tiny-gemma4', 'tiny-gemma4-e', 'tiny-gemma4-k']) {
    const path = fileURLToPath(new URL(`../../../fixtures/${name}`, import.meta.url));
    forwards.set(name, forwardOf(await readCheckpoint(path)));
  }
});

const own = readSelfTests().operations;
const forwardIn = (name: string): Forward => forwards.get(name) ?? expect.unreachable(name);
const nameOf = (forward: Forward, operations = own, positions = 512): string =>
  arithmeticOf(sha256, forward, measuredModel(forward, positions, head), operations);

test('the gemma4 arithmetic digests are unchanged, so cached imatrices stay usable', () => {
  expect([...forwards.values()].map((forward) => nameOf(forward))).toEqual([
    '02f2489ce60b5cae4d2b6419d78e955f',
    '331d9104023dc7fd360450d56baf1cd0',
    '3623dd223deb8034bb66310cd92ccd01',
  ]);
});

test('the arithmetic digest depends on used kernels, steps and RoPE angles, but not unused kernels', () => {
  const forward = forwardIn('tiny-gemma4-e');
  const other = 'f'.repeat(64);
  const changed = { ...own, 'product I8': other };
  const unused = { ...own, route: other, silu: other };
  expect(nameOf(forward, unused)).toBe(nameOf(forward));
  expect(nameOf(forward, changed)).not.toBe(nameOf(forward));

  const [first, ...rest] = forward.layers;
  const steps = (first ?? expect.unreachable()).operations;
  const cut = { ...forward, layers: [{ ...first, operations: steps.slice(1) }, ...rest] };
  expect(nameOf(cut as Forward)).not.toBe(nameOf(forward));
  const tables = forward.tables.map((table) => ({ ...table, base: 2 * table.base }));
  expect(nameOf({ ...forward, tables })).not.toBe(nameOf(forward));
  expect(nameOf({ ...forward, head: { ...forward.head, operations: [] } })).toBe(nameOf(forward));
});
