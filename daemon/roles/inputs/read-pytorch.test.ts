/**
 * Goal: a PyTorch file gives the tensors that were saved, or a fault, whatever is in it.
 * Method: small files that torch.save wrote (fixtures/saved-by/), damaged copies, and hand-made pickles.
 */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { FaultError } from '../../../proto/fault.ts';
import { OPCODES_MAX } from '../../core/checkpoint/pytorch/pickle.ts';
import { parseStateDict } from '../../core/checkpoint/pytorch/state-dict.ts';
import { parseTensorHeader } from '../../core/checkpoint/safetensors.ts';
import { readTensorHeader } from './read-pytorch.ts';

const FILE = 'pytorch_model.bin';
const sample = (name: string): Buffer =>
  readFileSync(new URL(`../../../fixtures/saved-by/pytorch-samples/${name}`, import.meta.url));

async function tensorsIn(content: Buffer) {
  const read = async (offset: number, into: Uint8Array): Promise<void> => {
    if (content.copy(into, 0, offset) < into.length) throw new Error('a read past the end');
  };
  const header = await readTensorHeader({ bytes: content.length, read }, FILE);
  return parseTensorHeader(FILE, content.length, header);
}

test.each(['protocol-2', 'protocol-4', 'zip64'])('%s.bin has the saved tensors', async (name) => {
  const content = sample(`${name}.bin`);
  const tensors = await tensorsIn(content);
  const found = tensors.map(({ name: key, shape, offset, bytes }) => [
    key,
    [shape, content.toString('hex', offset, offset + bytes)],
  ]);
  expect(Object.fromEntries(found)).toEqual(JSON.parse(String(sample('tensors.json'))));
  expect(Object.fromEntries(tensors.map((each) => [each.name, each.dtype]))).toMatchObject({
    ...{ f32: 'F32', f16: 'F16', bf16: 'BF16', fp8: 'F8_E4M3', scalar: 'I64' },
  });
});

test.each([
  ['call', 'refers to __builtin__.print'],
  ['transposed', 'not contiguous'],
  ['overlapping', 'overlaps w'],
  ['negated', 'not a plain tensor'],
  ['nested', 'not a plain tensor'],
  ['legacy', 'not a ZIP archive'],
  ['deflated', 'compressed'],
])('%s.bin is refused', async (name, why) => {
  await expect(tensorsIn(sample(`${name}.bin`))).rejects.toThrow(new RegExp(`^QD-2222 .*${why}`));
});

test.each<[string, (content: Buffer) => Buffer, string]>([
  ['cut off', (content) => content.subarray(0, -1), 'QD-2233'],
  ['empty', () => Buffer.alloc(0), 'QD-2233'],
  [
    'a Git LFS pointer',
    () => Buffer.from('version https://git-lfs.github.com/spec/v1\n'),
    'QD-2207',
  ],
  [
    'of another byte order',
    (content) => content.fill('big', content.indexOf('little'), content.indexOf('little') + 6),
    'QD-2222',
  ],
])('the error says that a file is %s', async (_, damage, code) => {
  await expect(tensorsIn(damage(sample('protocol-2.bin')))).rejects.toThrow(code);
});

test.each(['protocol-4', 'zip64'])(
  'any changed byte of %s.bin gives tensors inside the file, or a fault',
  { tags: 'long' },
  async (name) => {
    const original = sample(`${name}.bin`);
    let faults = 0;
    for (const [at, byte] of original.entries()) {
      const content = Buffer.from(original).fill(at % 2 === 0 ? 0xff : byte ^ 1, at, at + 1);
      const found = await tensorsIn(content).catch((error: unknown) => {
        if (!(error instanceof FaultError)) throw error;
        faults++;
        return [];
      });
      expect(found.filter(({ offset, bytes }) => offset + bytes > content.length)).toEqual([]);
    }
    expect(faults).toBeGreaterThan(original.length / 4);
  },
);

test.each([
  ['too many opcodes', 'N'.repeat(OPCODES_MAX + 1), `more than ${OPCODES_MAX} opcodes`],
  ['a string of 4 GB', 'X\xff\xff\xff\xff', 'more than 1024 bytes'],
  ['an instance', '(ios\nsystem\n.', 'the opcode 0x69'],
  ['a name from the stack', '\x8c\x02os\x8c\x06system\x93.', 'refers to os.system'],
  ['a dictionary that contains itself', '}q\x00\x8c\x01ah\x00s.', 'not a plain tensor'],
  ['tuples nested 100 000 deep', `}\x8c\x01a)${'\x85'.repeat(100_000)}s.`, 'not a plain tensor'],
  ['a value that was never stored', 'h\x07.', 'invalid at byte 2'],
])('a pickle with %s is refused', (_, pickle, why) => {
  expect(() => parseStateDict(FILE, Buffer.from(pickle, 'latin1'))).toThrow(why);
});
