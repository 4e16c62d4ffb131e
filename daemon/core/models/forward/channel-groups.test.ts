/** Goal: channels that anything but a matmul may read are never scaled. cluster-tests/refine/ has real families. */

import { expect, test } from 'vitest';
import type { Forward, Layer, Operation } from '../forward.ts';
import { channelGroupsOf } from './channel-groups.ts';

const shapes = { norm: [8], gate: [8, 16], up: [8, 16], down: [16, 8] };
const NAMES = Object.keys(shapes).map((name) => `blk.0.${name}`);
const norm: Operation = {
  kind: 'norm',
  into: 'x',
  from: 'h',
  width: 8,
  weight: 'blk.0.norm',
  epsilon: 0,
};
const gateRows: Operation = { kind: 'product', into: 'g', from: 'x', weight: 'blk.0.gate' };
const up: Operation = { kind: 'product', into: 'u', from: 'x', weight: 'blk.0.up' };
const gate: Operation = { kind: 'gate', into: 'g', gate: 'g', up: 'u', activation: 'silu' };
const down: Operation = { kind: 'product', into: 'h', from: 'g', weight: 'blk.0.down' };

function producersOf(
  operations: Operation[],
  { leaves = ['h'], tensors = NAMES, layers = 1 } = {},
): string[] {
  const empty: Layer = {
    ...{ operations: [], weights: [], statistics: [], registers: new Map() },
    ...{ reads: [], leaves: [], inputs: [], multiplications: 0 },
  };
  const layer: Layer = {
    ...empty,
    operations,
    weights: Object.entries(shapes).map(([name, shape]) => {
      return { tensor: `blk.0.${name}`, type: 'F32', isKeptF32: false, shape };
    }),
    leaves: leaves.map((register) => ({ register, width: 8 })),
  };
  const forward: Forward = {
    ...{ hiddenWidth: 8, vocabulary: 1, tables: [], boundaries: [] },
    ...{ embedding: { lookups: [], layer: empty }, layers: Array(layers).fill(layer), head: empty },
  };
  return channelGroupsOf(forward, tensors).map(({ producer }) => producer.tensor.slice(6));
}

const ffn: Operation[] = [norm, gateRows, up, gate, down];

test('a gated FFN has two channel groups', () => {
  expect(producersOf(ffn)).toEqual(['norm', 'up']);
});

test('a norm is not scaled if anything but a matmul may read it', () => {
  expect(producersOf([...ffn, { kind: 'add', into: 'h', left: 'h', right: 'x' }])).toEqual(['up']);
  expect(producersOf(ffn.toSpliced(1, 0, { kind: 'bias', into: 'x', weight: 'b' }))).toEqual([
    'up',
  ]);
  expect(producersOf(ffn, { leaves: ['h', 'x'] })).toEqual(['up']);
  expect(producersOf(ffn, { tensors: [...NAMES, 'blk.0.indexer'] })).toEqual(['up']);
});

test('neurons are not scaled after a bias or a clamp', () => {
  expect(producersOf(ffn.toSpliced(3, 0, { kind: 'bias', into: 'u', weight: 'b' }))).toEqual([
    'norm',
  ]);
  expect(producersOf(ffn.with(3, { ...gate, limit: 7 }))).toEqual(['norm']);
  expect(producersOf(ffn.with(3, { ...gate, activation: 'clamped' }))).toEqual(['norm']);
});

test('a plain product is linear in its channels, and a square is not', () => {
  expect(producersOf(ffn.with(3, { ...gate, activation: 'identity' }))).toEqual(['norm', 'up']);
  const squared: Operation = { kind: 'apply', into: 'u', function: 'relu2' };
  expect(producersOf([norm, up, squared, { ...down, from: 'u' }])).toEqual(['norm']);
});

test('tensors shared between layers are not scaled', () => {
  expect(producersOf(ffn, { layers: 2 })).toEqual([]);
});
