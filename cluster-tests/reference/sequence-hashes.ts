/** The part of hashes.ts that mirrors kernels/contract/sequence-self-test.h. */

import { aroundOne, blunt, counts, type Operation, rowsOf, usual } from './hash-samples.ts';
import { attention } from './operations.ts';
import { channelDelta, convolve, delta, scan } from './recurrences.ts';

export const hashConvolve: Operation = (samples, hash) => {
  for (const taps of [1, 4, 8]) {
    for (const columns of counts) {
      const numbers = samples.numbers(6 * (columns + 2), usual);
      convolve(rowsOf(numbers, columns + 2, columns), samples.numbers(columns * taps, usual));
      hash(numbers);
    }
  }
};

export const hashDelta: Operation = (samples, hash) => {
  for (const rate of [-0.03125, -1.5]) {
    for (const width of [1, 7, 37, 85]) {
      const positions = width < 8 ? 100 : 4;
      const queries = samples.numbers(positions * (width + 1), blunt);
      const keys = samples.numbers(positions * (width + 1), { lowest: 120, count: 6 });
      const values = samples.numbers(positions * (width + 3), usual);
      const gates = samples.numbers(positions * 2, aroundOne);
      delta({
        queries: rowsOf(queries, width + 1, width),
        keys: rowsOf(keys, width + 1, width),
        values: rowsOf(values, width + 3, width),
        decays: gates.filter((_, i) => i % 2 === 0),
        strengths: gates.filter((_, i) => i % 2 === 1),
        rate,
      });
      hash(values);
    }
  }
};

export const hashLinearConvolve: Operation = (samples, hash) => {
  for (const taps of [1, 3, 7]) {
    for (const columns of counts) {
      const numbers = samples.numbers(9 * (columns + 2), usual);
      const weights = samples.numbers(columns * taps, usual);
      const own = rowsOf(samples.numbers(9 * (taps + 1), usual), taps + 1, taps);
      for (const tokenTaps of [undefined, own]) {
        convolve(rowsOf(numbers, columns + 2, columns), weights, { isLinear: true, tokenTaps });
        hash(numbers);
      }
    }
  }
};

export const hashChannelDelta: Operation = (samples, hash) => {
  for (const width of [1, 7, 37, 85]) {
    const positions = width < 8 ? 30 : 4;
    const queries = samples.numbers(positions * (width + 1), blunt);
    const keys = samples.numbers(positions * (width + 1), { lowest: 120, count: 6 });
    const values = samples.numbers(positions * (width + 3), usual);
    channelDelta({
      queries: rowsOf(queries, width + 1, width),
      keys: rowsOf(keys, width + 1, width),
      values: rowsOf(values, width + 3, width),
      decays: rowsOf(samples.numbers(positions * (width + 3), usual), width + 3, width),
      strengths: samples.numbers(positions, aroundOne),
      rate: -1.5,
      lowerBound: -5,
    });
    hash(values);
  }
};

export const hashScan: Operation = (samples, hash) => {
  for (const width of [1, 19]) {
    for (const columns of [1, 7, 37, 85]) {
      const queries = rowsOf(samples.numbers(9 * (width + 1), blunt), width + 1, width);
      const keys = rowsOf(samples.numbers(9 * (width + 1), blunt), width + 1, width);
      const numbers = samples.numbers(9 * (columns + 3), usual);
      const values = rowsOf(numbers, columns + 3, columns);
      const steps = samples.numbers(9, aroundOne);
      scan({ queries, keys, values, steps, rate: -0.375, skip: 0.75 });
      hash(numbers);
    }
  }
};

export const hashRelativeAttention: Operation = (samples, hash) => {
  for (const positions of [1, 19, 83]) {
    for (const window of [0, 11]) {
      const head = {
        queries: rowsOf(samples.numbers(positions * 6, blunt), 6, 6),
        keys: rowsOf(samples.numbers(positions * 6, blunt), 6, 6),
        values: rowsOf(samples.numbers(positions * 6, usual), 6, 6),
        sink: [...samples.numbers(positions, usual)],
        relative: {
          queries: rowsOf(samples.numbers(positions * 6, blunt), 6, 5),
          distances: rowsOf(samples.numbers(23 * 5, blunt), 5, 5),
        },
        window,
        scale: 0.5,
      };
      for (const position of head.queries.keys()) hash(attention(head, position));
    }
  }
};
