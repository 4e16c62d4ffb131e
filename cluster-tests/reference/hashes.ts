/**
 * Hashes: what every operation makes of its samples, in the order of kernels/contract/forward-self-test.cpp.
 *
 *   samples ──▶ operations ──▶ SHA-256 of each operation's results
 */

import { createHash } from 'node:crypto';
import type { UnaryFunction } from '../../daemon/core/models/forward.ts';
import { add, fma, multiply, toBits } from './binary32.ts';
import {
  type Add,
  aroundOne,
  blunt,
  counts,
  even,
  finite,
  huge,
  type Operation,
  rowsOf,
  sharp,
  small,
  subnormal,
  tiny,
  usual,
} from './hash-samples.ts';
import * as det1 from './operations.ts';
import { SampleSource, type Spread } from './samples.ts';
import * as sequences from './sequence-hashes.ts';

const hashExp: Operation = (samples, hash) => {
  const edges = Uint32Array.of(
    ...[0, 0x80000000, 0xc2ae0000, 0xc2ae0001, 0x42b00000],
    ...[0x42b00001, 0x7f800000, 0xff800000, 1, 0x80000001],
  );
  hash(new Float32Array(edges.buffer).map(det1.exp));
  for (const spread of [aroundOne, finite]) hash(samples.numbers(1000, spread).map(det1.exp));
};

const hashGate =
  (gated: (g: number, u: number) => number): Operation =>
  (samples, hash) => {
    for (const spread of [usual, aroundOne, finite]) {
      for (const count of counts) {
        const gate = samples.numbers(count, spread);
        const up = samples.numbers(count, usual);
        hash(gate.map((x, i) => gated(x, up[i] ?? 0)));
      }
    }
  };

const hashNorm: Operation = (samples, hash) => {
  const gap = 2;
  for (const spread of [usual, even, subnormal, huge]) {
    for (const width of counts) {
      const numbers = samples.numbers(5 * (width + gap), spread);
      const weight = samples.numbers(width, usual);
      const rows = rowsOf(numbers, width + gap, width);
      for (const row of rows) hash(det1.norm(row, weight, 1e-6));
      for (const row of rows) row.set(det1.norm(row, undefined, 1e-6));
      hash(numbers);
    }
  }
};

const hashRope: Operation = (samples, hash) => {
  for (const half of counts) {
    const row = samples.numbers(3 * 2 * half, usual);
    const cosine = samples.numbers(half, aroundOne);
    const sine = samples.numbers(half, aroundOne);
    for (const head of rowsOf(row, 2 * half, 2 * half)) det1.rope(head, cosine, sine);
    hash(row);
  }
};

interface Shape {
  readonly positions: number;
  readonly width: number;
  readonly window: number;
  readonly scale: number;
  readonly sink?: number;
  readonly ratio?: number;
}

/** `spread`: of queries and keys. */
function headOf(
  samples: SampleSource,
  hash: Add,
): (shape: Shape, spread: Spread, ofValues: Spread) => void {
  return (shape: Shape, spread: Spread, ofValues: Spread): void => {
    const { positions, width, window, scale, sink, ratio = 0 } = shape;
    const stride = width + 3;
    const numbers = samples.numbers(positions * stride, spread);
    const queries = rowsOf(numbers, stride, width);
    const keys = rowsOf(samples.numbers(positions * stride, spread), stride, width);
    const values = rowsOf(samples.numbers(positions * stride, ofValues), stride, width);
    const rows = rowsOf(samples.numbers(ratio && positions * stride, spread), stride, width);
    const head = { queries, keys, values, window, scale, sink, summaries: { rows, ratio } };
    for (const [position, row] of queries.entries()) row.set(det1.attention(head, position));
    hash(numbers);
  };
}

const hashAttention: Operation = (samples, hash) => {
  const hashHead = headOf(samples, hash);
  for (const positions of [1, 5, 17, 64, 70]) {
    for (const window of [0, 1, 3, 20, 69]) {
      const width = window === 0 ? 33 : 6;
      hashHead({ positions, width, window, scale: 1 }, blunt, usual);
    }
    hashHead({ positions, width: 16, window: 0, scale: 0.25 }, sharp, usual);
    hashHead({ positions, width: 33, window: 0, scale: 1 }, sharp, { lowest: 0, count: 1 });
  }
  hashHead({ positions: 67, width: 141, window: 0, scale: 0.125 }, blunt, usual);
  hashHead({ positions: 150, width: 8, window: 0, scale: 0.5 }, blunt, usual);
  hashHead({ positions: 150, width: 8, window: 75, scale: 0.5 }, blunt, usual);
};

const hashSinks: Operation = (samples, hash) => {
  const hashHead = headOf(samples, hash);
  for (const sink of [-100, -1.5, 0.25, 3, 100]) {
    hashHead({ positions: 19, width: 6, window: 0, scale: 0.5, sink }, blunt, usual);
    hashHead({ positions: 67, width: 6, window: 3, scale: 0.5, sink }, sharp, usual);
  }
};

const hashRoute: Operation = (samples, hash) => {
  for (const ties of [false, true]) {
    for (const experts of [5, 16, 40, 128]) {
      for (const used of [1, 2, 5]) {
        const logits = ties ? samples.ties(experts) : samples.numbers(experts, aroundOne);
        const scales = samples.numbers(experts, usual);
        const routing = det1.route(logits, used, undefined);
        hash(routing.probabilities);
        hash(Uint32Array.from(routing.chosen));
        hash(Float32Array.from(routing.weights));
        hash(Float32Array.from(det1.route(logits, used, scales).weights));
      }
    }
  }
};

const hashElements: Operation = (samples, hash) => {
  for (const count of counts) {
    let sum = samples.numbers(count, usual);
    const other = samples.numbers(count, usual);
    const pass = (step: (x: number, y: number) => number): void => {
      sum = sum.map((x, i) => step(x, other[i] ?? 0));
      hash(sum);
    };
    const weight = samples.number(usual);
    pass((x, y) => fma(weight, y, x));
    pass(add);
    const factor = samples.number(usual);
    pass((x) => multiply(x, factor));
    pass(multiply);
  }
};

/** Whether all sums are good, and then the integers of 128 bits. */
function hashFixedPoint(hash: Add, sums: Float64Array): void {
  const fixed = [...sums].map(det1.fixedPoint);
  const good = fixed.filter((whole) => whole !== undefined);
  const isGood = good.length === sums.length;
  hash(Uint8Array.of(isGood ? 1 : 0));
  const halves = new BigUint64Array(2 * sums.length);
  for (const [i, whole] of (isGood ? good : []).entries()) {
    halves.set([whole & 0xffffffffffffffffn, whole >> 64n], 2 * i);
  }
  hash(halves);
}

const hashSquares: Operation = (samples, hash) => {
  for (const spread of [usual, small, finite]) {
    for (const tokens of [1, 4, 9]) {
      for (const columns of [1, 37, 515]) {
        const rows = rowsOf(samples.numbers(tokens * columns, spread), columns, columns);
        const sums = det1.squares(rows, columns);
        hash(sums);
        hashFixedPoint(hash, sums);
      }
    }
  }
};

const hashLogSum: Operation = (samples, hash) => {
  for (const softcap of [0, 30]) {
    for (const count of [1, 15, 255, 256]) {
      const raw = samples.numbers(count, aroundOne);
      const logits = softcap === 0 ? raw : raw.map((z) => det1.softcap(z, softcap));
      hash(logits);
      const { largest, sum } = det1.logSum(logits);
      hash(Float32Array.of(largest, sum));
    }
  }
};

/** One number of each row of the output is not written. */
function matmulRow(weights: readonly Float32Array[], x: Float32Array): Float32Array {
  return Float32Array.of(...weights.map((row) => det1.dotA(row, x)), 0);
}

function hashMatmuls(samples: SampleSource, hash: Add, spread: Spread): void {
  for (const tokens of [1, 3, 33]) {
    for (const columns of [1, 6, 67]) {
      const count = 13 * columns;
      const rows = rowsOf(samples.numbers(tokens * columns, spread), columns, columns);
      const weights = rowsOf(samples.numbers(count, spread), columns, columns);
      for (const row of rows) hash(matmulRow(weights, row));
    }
  }
}

const hashLimited: Operation = (samples, hash) => {
  for (const limit of [1.5, 10]) {
    for (const count of counts) {
      const gate = samples.numbers(count, aroundOne);
      const up = samples.numbers(count, aroundOne);
      hash(gate.map((g, i) => det1.limitedGate(limit)(g, up[i] ?? 0)));
    }
  }
};

const hashSitu: Operation = (samples, hash) => {
  for (const spread of [usual, aroundOne, finite]) {
    const gate = samples.numbers(70, spread);
    const up = samples.numbers(70, spread);
    hash(gate.map((g, i) => det1.situGate(4, 25)(g, up[i] ?? 0)));
  }
};

const hashApply =
  (...names: readonly UnaryFunction[]): Operation =>
  (samples, hash) => {
    for (const name of names) {
      for (const spread of [usual, aroundOne, finite]) {
        hash(samples.numbers(70, spread).map(det1.functions[name]));
      }
    }
  };

const hashChoose: Operation = (samples, hash) => {
  for (const ties of [false, true]) {
    for (const groups of [1, 4, 10]) {
      for (const used of [1, 3, 8]) {
        const logits = ties ? samples.ties(40) : samples.numbers(40, aroundOne);
        const scores = logits.map(det1.functions.sigmoid);
        const bias = samples.numbers(40, blunt);
        const router = { used, groups, groupsUsed: 2, normalizes: used !== 3, factor: 2.5 };
        const chosen = det1.choose(router, scores, ties ? undefined : bias);
        hash(Uint32Array.from(chosen));
        hash(Float32Array.from(det1.weigh(router, scores, chosen)));
      }
    }
  }
};

const hashSinkhorn: Operation = (samples, hash) => {
  for (const streams of [1, 4, 7]) {
    for (const iterations of [1, 2, 20]) {
      hash(det1.sinkhorn(samples.numbers(streams * streams, usual), iterations, 1e-6));
    }
  }
};

const hashDot: Operation = (samples, hash) => {
  for (const count of counts) {
    hash(Float32Array.of(det1.dot(samples.numbers(count, even), samples.numbers(count, even))));
  }
};

const hashPool: Operation = (samples, hash) => {
  for (const length of [1, 8]) {
    for (const columns of counts) {
      const next = (): Float32Array => samples.numbers(columns, usual);
      hash(
        det1.pool(Array.from({ length }, () => ({ values: next(), gates: next(), bias: next() }))),
      );
    }
  }
};

const hashSummaries: Operation = (samples, hash) => {
  const hashHead = headOf(samples, hash);
  for (const ratio of [2, 4, 65]) {
    hashHead({ positions: 19, width: 33, window: 0, scale: 0.5, sink: 0.25, ratio }, blunt, usual);
    hashHead({ positions: 70, width: 6, window: 3, scale: 0.5, sink: -1.5, ratio }, sharp, usual);
  }
};

function eightBits(code: number): number {
  const [exponent, fraction] = [(code >> 3) & 15, (code & 7) / 8];
  const size = exponent === 0 ? fraction * 2 ** -6 : (1 + fraction) * 2 ** (exponent - 7);
  return code < 128 ? size : -size;
}

const nibbleLevels = [
  Array.from({ length: 16 }, (_, code) => code - 8),
  [0, 1, 2, 3, 4, 6, 8, 12, 0, -1, -2, -3, -4, -6, -8, -12],
];

const hashDecode: Operation = (samples, hash) => {
  const widened = (length: number, of: (i: number) => number): Float32Array =>
    Float32Array.from({ length }, (_, i) => det1.toBfloat16(of(i)));
  for (const spread of [usual, tiny, subnormal]) {
    for (const first of [0, 128]) {
      const factor = samples.number(spread);
      hash(widened(127, (i) => multiply(eightBits(first + i), factor)));
    }
    for (const levels of nibbleLevels) {
      const scales = samples.numbers(16, spread);
      // Byte j is j.
      const level = (i: number): number => levels[i % 2 === 0 ? (i >> 1) & 15 : i >> 5] ?? 0;
      hash(widened(512, (i) => multiply(level(i), scales[i >> 5] ?? 0)));
    }
    const values = samples.numbers(141, spread);
    const halves = Uint16Array.from(values, (x) => toBits(det1.toBfloat16(x)) >>> 16);
    hash(halves);
    hash(Uint16Array.of(Math.max(...halves.map((bits) => bits & 0x7fff))));
  }
};

/** In the order that gives each one its samples. */
export const operations: ReadonlyMap<string, Operation> = new Map<string, Operation>([
  ['exp', hashExp],
  ['gelu', hashGate(det1.gates.gelu)],
  ['silu', hashGate(det1.gates.silu)],
  ['norm', hashNorm],
  ['rotate', hashRope],
  ['attention', hashAttention],
  ['route', hashRoute],
  ['elements', hashElements],
  ['squares', hashSquares],
  ['log-sum', hashLogSum],
  [
    'product F32',
    (samples, hash) => {
      hashMatmuls(samples, hash, usual);
      hashMatmuls(samples, hash, { lowest: 40, count: 45 });
    },
  ],
  ['sigmoid', hashGate(det1.gates.sigmoid)],
  ['clamped', hashGate(det1.gates.clamped)],
  ['sinks', hashSinks],
  ['convolve', sequences.hashConvolve],
  ['delta', sequences.hashDelta],
  ['limited', hashLimited],
  ['apply', hashApply('sigmoid', 'sqrtsoftplus', 'signed root')],
  ['choose', hashChoose],
  ['sinkhorn', hashSinkhorn],
  ['dot', hashDot],
  ['pool', hashPool],
  ['summaries', hashSummaries],
  ['decode', hashDecode],
  ['identity', hashGate(det1.gates.identity)],
  ['tanh', hashGate(det1.gates.tanh)],
  ['situ', hashSitu],
  ['activate', hashApply('silu', 'relu2')],
  ['linear convolve', sequences.hashLinearConvolve],
  ['channel delta', sequences.hashChannelDelta],
  ['scan', sequences.hashScan],
  ['relative attention', sequences.hashRelativeAttention],
]);

/** The SHA-256 of what an operation makes, in hexadecimal. */
export function hashOperation(name: string): string {
  const operation = operations.get(name);
  const place = [...operations.keys()].indexOf(name);
  const digest = createHash('sha256');
  operation?.(new SampleSource(place), (numbers) => {
    const { buffer, byteOffset, byteLength } = numbers;
    digest.update(new Uint8Array(buffer, byteOffset, byteLength));
  });
  return digest.digest('hex');
}
