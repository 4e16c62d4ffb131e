/**
 * Write mixture: a checkpoint with the shapes of a large mixture of experts.
 *
 *   Mixture ──▶ writeWhole ──▶ all its tensors in sparse files, which take little space: enough for a plan
 *           ──▶ writeSample ──▶ a few layers with fewer experts and random weights, to be run
 *
 * For scripts/bench/bench-mixtures.mjs.
 */

import { closeSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { openPublished, type Values } from '../published/edited.ts';
import { numbersOf } from '../reference/small-layer.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';
import type { Listed, Mixture } from './large-mixtures.ts';

export { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
export { inPrecision } from '../../daemon/core/score/precision.ts';
export { mixtures } from './large-mixtures.ts';

interface Stored {
  readonly name: string;
  readonly dtype: keyof typeof BYTES;
  readonly shape: readonly number[];
  /** Repeated to the tensor's length. */
  readonly pattern: Uint8Array;
}

const BYTES = { F32: 4, BF16: 2, F8_E4M3: 1, F8_E8M0: 1, I8: 1, I32: 4, I64: 8 };
const SHARD_BYTES = 5e9;
const FP8_BLOCK = 128;
// As often as quantd looks for the holes of an unfinished download.
const MARK_EVERY_BYTES = 32 << 20;
const GROUP = 32;
const SAMPLE_VOCABULARY = 1024;

// An odd count, so that rows do not repeat in step. With their scales, all weights are about 0.02 in size.
const numbers = numbersOf(1, 100_003);
const scaled = (factor: number, dtype: 'F32' | 'BF16'): Uint8Array =>
  encodeWeights(
    numbers.map((x) => factor * x),
    dtype,
  );
const patterns = {
  F32: scaled(0.02, 'F32'),
  BF16: scaled(0.02, 'BF16'),
  norm: scaled(1, 'BF16'),
  fp8: Uint8Array.from(numbers, (x) => (x < 0 ? 0x80 : 0) + 0x28 + 0x18 * Math.abs(x)),
  // Without the code 0, whose −8 would give INT4 a mean.
  nibbles: Uint8Array.from(
    numbers,
    (x, i) => 16 * Math.floor(8.5 + 7.5 * x) + 1 + (((i * i) % 100_003) % 15),
  ),
  factor: encodeWeights(Float32Array.of(0.015), 'F32'),
  groupScale: encodeWeights(Float32Array.of(0.003), 'BF16'),
  exponent: Uint8Array.of(127 - 7),
};

function storedOf([name, shape, coding = 'BF16']: Listed, hasExponents: boolean): Stored[] {
  if (typeof coding !== 'string') {
    return [
      { name, dtype: 'I64', shape, pattern: new Uint8Array(BigInt64Array.from(coding).buffer) },
    ];
  }
  const [rows = 0, columns = 0] = shape;
  const exponents = (of: number[]): Stored => {
    return {
      name: name.replace(/weight$/, 'scale'),
      dtype: 'F8_E8M0',
      shape: of,
      pattern: patterns.exponent,
    };
  };
  const groups = [rows, columns / GROUP];
  switch (coding) {
    case 'F8_E4M3': {
      const blocks = shape.map((size) => Math.ceil(size / FP8_BLOCK));
      const factors: Stored = {
        name: `${name}_scale_inv`,
        dtype: 'F32',
        shape: blocks,
        pattern: patterns.factor,
      };
      return [
        { name, dtype: coding, shape, pattern: patterns.fp8 },
        hasExponents ? exponents(blocks) : factors,
      ];
    }
    case 'MXFP4':
      return [
        { name, dtype: 'I8', shape: [rows, columns / 2], pattern: patterns.nibbles },
        exponents(groups),
      ];
    case 'INT4':
      return [
        {
          name: `${name}_packed`,
          dtype: 'I32',
          shape: [rows, columns / 8],
          pattern: patterns.nibbles,
        },
        { name: `${name}_scale`, dtype: 'BF16', shape: groups, pattern: patterns.groupScale },
        {
          name: `${name}_shape`,
          dtype: 'I32',
          shape: [2],
          pattern: new Uint8Array(Int32Array.from(shape).buffer),
        },
      ];
    default:
      return [
        {
          name,
          dtype: coding,
          shape,
          pattern: patterns[/norm|conv1d/.test(name) ? 'norm' : coding],
        },
      ];
  }
}

const bytesOf = ({ dtype, shape }: Stored): number =>
  shape.reduce((product, size) => product * size, BYTES[dtype]);

/** @returns the checkpoint's folder in the directory */
export function writeWhole(mixture: Mixture, directory: string): Promise<string> {
  // A description reads the integers.
  return write(mixture, {}, directory, ({ dtype }) => dtype === 'I64');
}

/** @returns the checkpoint's folder in the directory */
export function writeSample(mixture: Mixture, experts: number, directory: string): Promise<string> {
  const smaller = { [mixture.expertsKey]: experts, vocab_size: SAMPLE_VOCABULARY };
  return write(mixture, { ...mixture.sample.config, ...smaller }, directory, () => true);
}

async function write(
  mixture: Mixture,
  changes: Values,
  directory: string,
  isFilled: (tensor: Stored) => boolean,
): Promise<string> {
  const model = await openPublished(mixture.fixture);
  model.tensors.clear();
  model.edit('config.json', (all) => {
    Object.assign(all['text_config'] ?? all, mixture.config, changes);
  });
  const root = model.json('config.json');
  const config = root['text_config'] ?? root;
  const hasExponents = config.quantization_config?.scale_fmt === 'ue8m0';
  const shards: Stored[][] = [];
  let room = 0;
  for (const listed of mixture.tensors(config)) {
    const stored = storedOf(listed, hasExponents);
    if (room <= 0) {
      shards.push([]);
      room = SHARD_BYTES;
    }
    shards.at(-1)?.push(...stored);
    for (const tensor of stored) room -= bytesOf(tensor);
  }
  const folder = await model.write(directory);
  for (const [index, tensors] of shards.entries()) {
    const [part, parts] = [index + 1, shards.length].map((n) => String(n).padStart(5, '0'));
    writeShard(join(folder, `model-${part}-of-${parts}.safetensors`), tensors, isFilled);
  }
  return folder;
}

function writeShard(
  path: string,
  tensors: readonly Stored[],
  isFilled: (tensor: Stored) => boolean,
): void {
  let end = 0;
  const placed = tensors.map((tensor) => {
    end += bytesOf(tensor);
    return { ...tensor, data_offsets: [end - bytesOf(tensor), end] as const };
  });
  const entries = placed.map(({ name, pattern, ...entry }) => [name, entry]);
  const text = JSON.stringify(Object.fromEntries(entries));
  const header = Buffer.from(`${' '.repeat(8)}${text}`.padEnd(8 + Math.ceil(text.length / 8) * 8));
  header.writeBigUInt64LE(BigInt(header.length - 8));
  const file = openSync(path, 'w');
  const put = (bytes: Uint8Array, at: number) => writeSync(file, bytes, 0, bytes.length, at);
  const mark = Uint8Array.of(1);
  try {
    put(header, 0);
    put(mark, header.length + end - 1);
    for (const tensor of placed) {
      const [from, to] = tensor.data_offsets;
      if (isFilled(tensor)) put(Buffer.alloc(to - from, tensor.pattern), header.length + from);
      else for (let at = from; at < to; at += MARK_EVERY_BYTES) put(mark, header.length + at);
    }
  } finally {
    closeSync(file);
  }
}
