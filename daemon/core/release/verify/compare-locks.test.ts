/** Goal: two lockfiles are one release, or what makes them two is named, inputs before outputs. */

import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { makeSmallRelease } from '../../../../cluster-tests/support/small-release.ts';
import { FaultError } from '../../../../proto/fault.ts';
import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import { quantizeRequest } from '../../../../proto/requests/requests.ts';
import { requestedOptionsOf } from '../lock.ts';
import { folderName, requestFromLock } from '../rebuild.ts';
import { compareLocks } from './compare-locks.ts';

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
  expect(compareLocks(lock, structuredClone(lock))).toEqual([]);
  expect(compareLocks(lock, turned)).toEqual([]);
});

// Who made a release is told, and not compared.
const PRODUCER = ['schema', 'quantd', 'contracts'];

test('detects any changed value, except details of who made the release', () => {
  for (const path of leavesOf(lock)) {
    const isFound = !PRODUCER.includes(path[0] ?? '');
    const other = changed(lock, path);
    expect(compareLocks(lock, other).length > 0, path.join('.')).toBe(isFound);
    expect(compareLocks(other, lock).length > 0, path.join('.')).toBe(isFound);
  }
});

describe('a release reproduced by another version', () => {
  const other = { ...lock, quantd: '9.9.9' };
  const faultsOf = (made: PureLock): string[] =>
    compareLocks(lock, made)
      .filter(({ severity }) => severity === 'fault')
      .map(({ detail }) => detail.file ?? '');

  test('may differ in its card, but not in a tensor, text or licence', () => {
    for (const [index, { file }] of lock.files.entries()) {
      const made = changed(other, ['files', String(index), 'sha256']);
      const isWritten = ['README.md', '.gitattributes', 'calibration/MANIFEST.json'].includes(file);
      expect(compareLocks(lock, made)).toMatchObject([
        { severity: isWritten ? 'warning' : 'fault', detail: { file } },
      ]);
    }
    expect(faultsOf(changed(other, ['outputs', '0', 'sha256']))).toEqual(['Small-Q8_0.gguf']);
  });

  test('may list extra source files, but not different digests', () => {
    const [known] = lock.source.files;
    if (known === undefined) throw new Error('the small release has a source');
    const more = { ...known, file: 'params.json' };
    expect(compareLocks(lock, { ...other, source: { files: [known, more] } })).toEqual([]);
    expect(faultsOf(changed(other, ['source', 'files', '0', 'sha256']))).toEqual([
      'source/model.safetensors',
    ]);
  });
});

describe('a release reproduced with different header rules', () => {
  const ruled = (header: number): PureLock => {
    return { ...lock, contracts: { ...lock.contracts, header } };
  };
  const made = structuredClone(ruled(2));
  for (const output of made.outputs) {
    output.bytes += 64;
    output.header = '2'.repeat(64);
    output.sha256 = '3'.repeat(64);
  }

  test('matches if its tensors do, and the header difference is reported once', () => {
    const why = expect.stringContaining('quantd 0.1.0 wrote them by version 1 of the rules');
    const reported = [{ severity: 'warning', kind: { code: 'QD-6543' }, detail: { why } }];
    expect(compareLocks(lock, made)).toMatchObject(reported);
    expect(compareLocks(ruled(1), made)).toMatchObject(reported);
    expect(compareLocks(lock, ruled(2))).toEqual([]);
    expect(compareLocks(ruled(2), made).map(({ severity }) => severity)).toContain('fault');
  });

  test('still differs if a tensor, its type or an output does', () => {
    const kinds = [['tensors', '1', '2'], ['tensors', '1', '1'], ['file'], ['ftype']];
    for (const path of kinds) {
      const found = compareLocks(lock, changed(made, ['outputs', '0', ...path]));
      expect(
        found.filter(({ severity }) => severity === 'fault'),
        path.join('.'),
      ).not.toEqual([]);
    }
  });
});

test.each([
  [['source', 'files', '0', 'sha256'], { file: 'source/model.safetensors' }],
  [['options', 'types', '1'], { key: 'options.types.1' }],
  [['imatrix', 'sha256'], { file: 'Small-imatrix.gguf' }],
  [['files', '2', 'sha256'], { file: 'README.md' }],
])('a change of %s is named', (path, detail) => {
  expect(compareLocks(lock, changed(lock, path))[0]?.detail).toMatchObject(detail);
});

test('output differences are reported per tensor, after input differences', () => {
  const made = structuredClone(lock);
  const [, output] = made.outputs;
  if (output?.tensors[0] === undefined) throw new Error('the small release has two outputs');
  output.tensors[0][2] = '0'.repeat(64);
  output.sha256 = '1'.repeat(64);
  const details = compareLocks(lock, made).map(({ detail }) => detail);
  expect(details).toMatchObject([{ file: 'Small-Q4_0.gguf', tensor: 'blk.0.attn_q.weight' }]);
  made.model.name = 'Other';
  expect(compareLocks(lock, made)[0]?.detail.key).toBe('model.name');
});

describe('a request rebuilt from a lockfile', () => {
  const paths = {
    source: { source: '/s' },
    out: '/o',
    texts: ['/t/one'],
    imatrix: '/m/Small-imatrix.gguf',
  };

  test('repeats the original request', () => {
    fc.assert(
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
          ).toEqual({ ...options });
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
