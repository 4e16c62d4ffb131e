/**
 * The blocks of layers that depend on token ids: experts from a table, and n-gram embeddings.
 *
 *   input stage: token ids ──▶ rows of a table ──▶ an input of the layer
 *
 * Only the coordinator reads these tables, row by row. The machine that runs the layer gets the rows.
 */

import { assert } from '../../../util/assert.ts';
import type { Lookup, Ngrams, Register, TensorName } from '../forward.ts';
import type { ExpertCounts } from './feed-forward.ts';
import { normStreams, type Streams } from './hyper-connections.ts';
import { HIDDEN, type LayerBuilder } from './layer-builder.ts';

const NGRAMS: Register = 'ngrams';
const expertsOf = (layer: number): Register => `experts of layer ${layer}`;

function lookUp(l: LayerBuilder, table: TensorName, how: Omit<Lookup, 'table' | 'factor'>): void {
  const weight = l.ops.table(table);
  const [columns] = weight.shape;
  assert(columns !== undefined, `${table} has rows`);
  l.ops.read(how.into, columns * (how.ngrams?.sizes.length ?? 1));
  l.ops.leave(how.into);
  l.lookups.push({ ...how, table: weight, factor: 1 });
}

/** In the input stage. @param table (vocabulary, expertsUsed) */
export function lookUpExperts(
  l: LayerBuilder,
  h: ExpertCounts,
  layer: number,
  table: TensorName,
): void {
  lookUp(l, table, { into: expertsOf(layer), experts: h.experts });
}

/** In that layer: the `chosen` of its router. */
export function chosenExperts(l: LayerBuilder, h: ExpertCounts, layer: number): Register {
  l.ops.input(expertsOf(layer), h.expertsUsed);
  return expertsOf(layer);
}

/** Adds the n-gram lookup to the input stage. */
export function lookUpNgrams(l: LayerBuilder, table: TensorName, ngrams: Ngrams): void {
  lookUp(l, table, { into: NGRAMS, ngrams });
}

export interface NgramSizes extends Streams {
  /** Of the rows of all heads together. */
  readonly ngramWidth: number;
  /** Tokens of the longest n-gram, and so the distance between the taps. */
  readonly ngramSize: number;
  readonly ngramTaps: number;
}

/** Adds the n-gram embeddings to each stream, gated by how well they agree with it. */
export function addNgrams(l: LayerBuilder, h: NgramSizes): void {
  const { ops } = l;
  const { hidden, ngramTaps: taps } = h;
  const all = h.streams * hidden;
  const norm = (part: string, from: Register): Register =>
    normStreams(l, h, [`ple.norm_${part}`, `ple_norm_${part}`], { from, into: `ngram ${part}` });
  ops.input(NGRAMS, h.ngramWidth);
  const keys = l.linear(NGRAMS, 'ple.key_proj', 'ple_key', { into: 'ngram key', rows: all });
  const value = l.linear(NGRAMS, 'ple.value_proj', 'ple_value', {
    into: 'ngram value',
    rows: hidden,
  });
  ops.dot('ngram gates', norm('key', keys), norm('query', HIDDEN), hidden);
  ops.scale('ngram gates', 1 / Math.sqrt(hidden));
  ops.apply('ngram gates', 'signed root');
  ops.apply('ngram gates', 'sigmoid');
  ops.mix('ngram values', value, hidden, 'ngram gates');
  const convolved = norm('conv', 'ngram values');
  const kernel = l.tensor('ple.conv1d.weight', 'ple_conv1d.weight', [all, taps], {
    sourceShape: [all, 1, taps],
    convert: (tensor) => ({ ...tensor, shape: [taps, all] }),
  });
  ops.convolve(convolved, kernel, h.ngramSize);
  ops.add(HIDDEN, HIDDEN, 'ngram values');
  ops.add(HIDDEN, HIDDEN, convolved);
}
