/** Goal: a worker sees the model that the coordinator has; what is no description is refused. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { FaultError } from '../../../../proto/fault.ts';
import type { SourceTensor } from '../../checkpoint/checkpoint.ts';
import { readHeaderLength } from '../../checkpoint/safetensors.ts';
import { forwardOf, tensorsOf } from '../families.ts';
import { decodeDescription, encodeDescription } from './description.ts';

const fixture = fileURLToPath(new URL('../../../../fixtures/tiny-gemma4-e', import.meta.url));
const read = (file: string): Uint8Array => new Uint8Array(readFileSync(join(fixture, file)));

function described(): Uint8Array {
  const file = 'model.safetensors';
  const whole = read(file);
  const header = whole.slice(8, 8 + readHeaderLength(whole.subarray(0, 8), file, whole.length));
  return encodeDescription({
    config: read('config.json'),
    files: [{ file, bytes: whole.length, digest: 'ab'.repeat(32), header }],
    positions: 128,
    pass: { kind: 'imatrix', head: { perplexity: true, output: false } },
  });
}

test('a description has the positions, digests and tensors of its model', () => {
  const { checkpoint, fileDigests, positions, pass } = decodeDescription(described());
  expect({ positions, pass }).toEqual({
    positions: 128,
    pass: { kind: 'imatrix', head: { perplexity: true, output: false } },
  });
  expect([...fileDigests]).toEqual([['model.safetensors', 'ab'.repeat(32)]]);
  expect(forwardOf(checkpoint).layers).toHaveLength(4);
  expect(tensorsOf(checkpoint).length).toBeGreaterThan(60);
});

test('tensors of a GGUF are described one by one, and lie inside its file', () => {
  const tensor = { file: 'm.gguf', name: 'a', dtype: 'BF16', shape: [2, 3], offset: 64, bytes: 12 };
  const decode = (change: object) => {
    const header = [{ ...tensor, ...change } as SourceTensor];
    const files = [{ file: 'm.gguf', bytes: 76, digest: 'ab'.repeat(32), header }];
    const pass = { kind: 'reference' } as const;
    const config = new TextEncoder().encode('{}');
    return decodeDescription(encodeDescription({ config, files, positions: 1, pass })).checkpoint;
  };
  expect(decode({})).toMatchObject({ isGguf: true, tensors: new Map([['a', tensor]]) });
  const wrong = [{ offset: 65 }, { bytes: 10 }, { shape: [2, -3] }, { dtype: 'Q8_0' }, { name: 1 }];
  for (const change of wrong)
    expect(() => decode(change), JSON.stringify(change)).toThrow(FaultError);
});

test('decoding a damaged description throws only FaultError', async () => {
  const whole = described();
  const anyDamage = fc.record({
    at: fc.nat(whole.length - 1),
    byte: fc.nat(255),
    cut: fc.boolean(),
  });
  await fc.assert(
    fc.property(anyDamage, ({ at, byte, cut }) => {
      const damaged = whole.slice(0, cut ? at : whole.length);
      if (!cut) damaged[at] = byte;
      try {
        decodeDescription(damaged);
      } catch (error) {
        expect(error).toBeInstanceOf(FaultError);
      }
    }),
  );
  for (const text of ['{}', '[]', '{"positions":1}', '{"positions":0,"config":"{}","files":[]}']) {
    expect(() => decodeDescription(new TextEncoder().encode(text))).toThrow(FaultError);
  }
});
