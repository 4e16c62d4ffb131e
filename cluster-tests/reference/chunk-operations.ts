/** The part of interpreter.ts that goes along the positions of a chunk, head by head. */

import type { Operation, Register, TensorName } from '../../daemon/core/models/forward.ts';
import { round } from './binary32.ts';
import { attention, type Head } from './operations.ts';
import { channelDelta, convolve, delta, scan } from './recurrences.ts';

type Of<Kind extends Operation['kind']> = Extract<Operation, { kind: Kind }>;
export type ChunkOperation = Of<'attention' | 'convolve' | 'delta' | 'scan'>;

export interface Chunk {
  /** Views, one for each position. */
  rows(register: Register): Float32Array[];
  numbers(tensor: TensorName): Float32Array;
}

export function runsOf(numbers: Float32Array, width: number): Float32Array[] {
  const length = numbers.length / width;
  return Array.from({ length }, (_, run) => numbers.subarray(run * width, (run + 1) * width));
}

const widthOf = (chunk: Chunk, register: Register): number => chunk.rows(register)[0]?.length ?? 0;

function headRows(chunk: Chunk, register: Register, head: number, width: number): Float32Array[] {
  return chunk.rows(register).map((row) => row.subarray(head * width, (head + 1) * width));
}

function column(chunk: Chunk, register: Register, index: number): number[] {
  return chunk.rows(register).map((row) => row[index] ?? Number.NaN);
}

export function interpretChunk(chunk: Chunk, operation: ChunkOperation): void {
  if (operation.kind === 'attention') attend(chunk, operation);
  else if (operation.kind === 'delta') runDelta(chunk, operation);
  else if (operation.kind === 'scan') runScan(chunk, operation);
  else {
    const { into, weight, tokenTaps } = operation;
    const taps = tokenTaps === undefined ? undefined : chunk.rows(tokenTaps);
    convolve(chunk.rows(into), chunk.numbers(weight), { ...operation, tokenTaps: taps });
  }
}

function attend(chunk: Chunk, operation: Of<'attention'>): void {
  const { heads, keyHeads, width, window, scale, summaries, ratio = 1 } = operation;
  const { sinks = '', tokenSinks, relative, distances = '' } = operation;
  const copy = (register: Register, head: number): Float32Array[] =>
    headRows(chunk, register, head, width).map((row) => row.slice());
  const relativeQueries = (register: Register, head: number): Head['relative'] => {
    const short = widthOf(chunk, register) / heads;
    const queries = headRows(chunk, register, head, short);
    return { queries, distances: runsOf(chunk.numbers(distances), short) };
  };
  for (let head = 0; head < heads; head++) {
    const keyHead = Math.floor(head / (heads / keyHeads));
    const task: Head = {
      queries: copy(operation.queries, head),
      keys: copy(operation.keys, keyHead),
      values: copy(operation.values, keyHead),
      window,
      scale: round(scale),
      sink: tokenSinks ? column(chunk, tokenSinks, head) : chunk.numbers(sinks)[head],
      relative: relative ? relativeQueries(relative, head) : undefined,
      summaries: summaries ? { rows: copy(summaries, keyHead), ratio } : undefined,
    };
    for (const [position, row] of headRows(chunk, operation.into, head, width).entries()) {
      row.set(attention(task, position));
    }
  }
}

function runDelta(chunk: Chunk, operation: Of<'delta'>): void {
  const { into, queries, keys, decays, strengths, width, isGrouped, lowerBound } = operation;
  const rates = chunk.numbers(operation.weight);
  const keyHeads = widthOf(chunk, keys) / width;
  for (const [head, rate] of rates.entries()) {
    const keyHead = isGrouped ? Math.floor(head / (rates.length / keyHeads)) : head % keyHeads;
    const task = {
      queries: headRows(chunk, queries, keyHead, width),
      keys: headRows(chunk, keys, keyHead, width),
      values: headRows(chunk, into, head, width),
      strengths: column(chunk, strengths, head),
      rate,
    };
    if (lowerBound === undefined) delta({ ...task, decays: column(chunk, decays, head) });
    else {
      const own = headRows(chunk, decays, head, width);
      channelDelta({ ...task, decays: own, lowerBound: round(lowerBound) });
    }
  }
}

function runScan(chunk: Chunk, operation: Of<'scan'>): void {
  const { into, queries, keys, steps, weight, skip, width } = operation;
  const heads = widthOf(chunk, steps);
  const groups = widthOf(chunk, keys) / width;
  for (const [head, rate] of chunk.numbers(weight).entries()) {
    const group = Math.floor(head / (heads / groups));
    scan({
      queries: headRows(chunk, queries, group, width),
      keys: headRows(chunk, keys, group, width),
      values: headRows(chunk, into, head, widthOf(chunk, into) / heads),
      steps: column(chunk, steps, head),
      rate,
      skip: chunk.numbers(skip)[head] ?? Number.NaN,
    });
  }
}
