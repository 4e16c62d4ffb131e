/** Goal: two lockfiles are one release, or what makes them two is named. */

import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { makeSmallRelease } from '../../../../cluster-tests/support/small-release.ts';
import { FaultError } from '../../../../proto/fault.ts';
import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import { quantizeRequest } from '../../../../proto/requests/requests.ts';
import { requestedOptionsOf } from '../lock.ts';
import { folderName, requestFromLock } from '../rebuild.ts';
import { compareTensors, compareWhole } from './compare-rebuilt.ts';

const { lock } = makeSmallRelease().lock;

/** Every place in a value where a number or a text stands. */
function leavesOf(value: unknown, path: readonly string[] = []): string[][] {
  if (typeof value !== 'object' || value === null) return [[...path]];
  return Object.entries(value).flatMap(([key, inner]) => leavesOf(inner, [...path, key]));
}

/** A copy in which one leaf is another of its kind. */
function changed(value: PureLock, path: readonly string[]): PureLock {
  const copy = structuredClone(value);
  let place: Record<string, unknown> = copy;
  for (const key of path.slice(0, -1)) place = place[key] as Record<string, unknown>;
  const last = path.at(-1) ?? '';
  const leaf = place[last];
  place[last] =
    typeof leaf === 'number' ? leaf + 1 : typeof leaf === 'boolean' ? !leaf : `${leaf}x`;
  return copy;
}

test('equal lockfiles compare equal regardless of key order', () => {
  const turned = Object.fromEntries(Object.entries(lock).reverse()) as PureLock;
  expect(compareWhole(lock, structuredClone(lock))).toEqual([]);
  expect(compareWhole(lock, turned)).toEqual([]);
});

// Who made a release is told, and not compared.
const PRODUCER = ['schema', 'contracts'];

test('detects any changed value, except details of who made the release', () => {
  for (const path of leavesOf(lock)) {
    const isFound = !PRODUCER.includes(path[0] ?? '');
    const other = changed(lock, path);
    expect(compareWhole(lock, other).length > 0, path.join('.')).toBe(isFound);
    expect(compareWhole(other, lock).length > 0, path.join('.')).toBe(isFound);
  }
});

test('of the outputs alone, only names, types and digests of tensors count', () => {
  for (const path of leavesOf(lock.outputs)) {
    const found = compareTensors(lock.outputs, changed(lock, ['outputs', ...path]).outputs);
    expect(found.length > 0, path.join('.')).toBe(['file', 'tensors'].includes(path[1] ?? ''));
  }
});

test.each([
  [['source', 'files', '0', 'sha256'], { key: 'source' }],
  [['imatrix', 'sha256'], { file: 'Small-imatrix.gguf' }],
  [['files', '2', 'sha256'], { file: 'README.md' }],
  [
    ['outputs', '1', 'tensors', '0', '2'],
    { file: 'Small-Q4_0.gguf', tensor: 'blk.0.attn_q.weight' },
  ],
])('a change of %s is named', (path, detail) => {
  expect(compareWhole(lock, changed(lock, path))).toMatchObject([{ detail }]);
});

describe('a request rebuilt from a lockfile', () => {
  const paths = {
    source: { source: '/s' },
    out: '/o',
    texts: ['/t/one'],
    imatrix: '/m/Small-imatrix.gguf',
  };

  test('repeats the original request', async () => {
    await fc.assert(
      fc.property(
        fc.record({
          types: fc.array(fc.constantFrom('Q8_0', 'Q4_K_M', 'IQ1_S'), { minLength: 1 }),
          pure: fc.boolean(),
          keepSplit: fc.boolean(),
          tensorTypes: fc.array(fc.constantFrom('attn=Q6_K', 'ffn=Q4_0')),
          overrideKv: fc.array(fc.constant('general.license=str:mit')),
          pruneLayers: fc.array(fc.nat(9)),
          compat: fc.option(fc.constant('llama-quantize'), { nil: undefined }),
        }),
        ({ compat, ...asked }) => {
          const common = { kind: 'quantize', source: '/x', out: '/y', ...asked };
          const request = quantizeRequest.parse(
            compat === undefined ? common : { ...common, compat },
          );
          const options = requestedOptionsOf(request, { name: 'Small' });
          const { kind, ...again } = requestFromLock({ ...lock, options }, paths);
          expect(kind).toBe('release');
          expect(again).toMatchObject({ source: '/s', out: '/o', overwrite: false });
          expect(
            requestedOptionsOf({ ...again, kind: 'quantize', dryRun: false }, { name: 'Small' }),
          ).toEqual({ ...options, allow: expect.not.arrayContaining(['QD-2911']) });
        },
      ),
    );
  });

  test('uses a supplied imatrix under its original name', () => {
    expect(requestFromLock(lock, paths).imatrix).toEqual({
      path: '/m/Small-imatrix.gguf',
      given: 'Small-imatrix.gguf',
    });
  });

  test('with a name that is a path is refused', () => {
    const hostile = { ...lock, options: { ...lock.options, name: '../../etc' } };
    expect(() => folderName(hostile)).toThrow(FaultError);
    expect(folderName(lock)).toBe('Small-GGUF');
  });
});
