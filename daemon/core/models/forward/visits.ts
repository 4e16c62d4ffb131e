/**
 * A layer may run several times with the same weights. Each such visit is a Layer of its own, so passes, stages
 * and windows need not know of loops.
 *
 *   sums of each visit ──▶ added after the pass ──▶ one entry and one Gram matrix for each tensor
 */

import { assert } from '../../../util/assert.ts';
import { layerOf } from '../categories.ts';
import type { Layer, Operation, Statistic } from '../forward.ts';

type Layers = readonly Pick<Layer, 'weights'>[];

/** Layers [start, end) run `passes` times before the next one runs. */
export interface Loop {
  readonly start: number;
  readonly end: number;
  readonly passes: number;
}

/** The layers of a pass, and what the sums of each hold. */
export interface VisitedLayers {
  readonly layers: Layers;
  readonly statistics: readonly (readonly Statistic[])[];
}

export interface Visit {
  readonly layer: number;
  /** From 0; outside of the loop it is 0. */
  readonly pass: number;
}

/** In the order in which they run. */
export function listVisits(layers: number, loop: Loop = { start: 0, end: 0, passes: 1 }): Visit[] {
  const range = (from: number, to: number, pass = 0): Visit[] =>
    Array.from({ length: to - from }, (_, at) => ({ layer: from + at, pass }));
  const looped = Array.from({ length: loop.passes }, (_, pass) =>
    range(loop.start, loop.end, pass),
  );
  return [...range(0, loop.start), ...looped.flat(), ...range(loop.end, layers)];
}

/** The N in the names of a layer's tensors; for the head, its position. */
export function layerNumber(layers: Layers, index: number): number {
  return layerOf(layers[index]?.weights[0]?.tensor ?? '') ?? index;
}

/** The positions of all visits of the layer at `index`, ascending. */
export function visitsOf(layers: Layers, index: number): number[] {
  const number = layerNumber(layers, index);
  return [...layers.keys()].filter((other) => layerNumber(layers, other) === number);
}

/** Whether the statistics of the layer at `index` are complete once it has run. */
export function isLastVisit(layers: Layers, index: number): boolean {
  return visitsOf(layers, index).at(-1) === index;
}

/** Those of the finished imatrix, which has each looped layer once. */
export function finalStatistics({ layers, statistics }: VisitedLayers): Statistic[] {
  return statistics.filter((_, index) => isLastVisit(layers, index)).flat();
}

/** Gives each visit the statistics of the last, so that their sums can be added. Some may stay 0. */
export function withSharedStatistics(layers: readonly Layer[]): Layer[] {
  const last = new Map(layers.map((layer, index) => [layerNumber(layers, index), layer]));
  return layers.map((layer, index) => {
    const { statistics } = last.get(layerNumber(layers, index)) ?? layer;
    return statistics === layer.statistics ? layer : withStatistics(layer, statistics);
  });
}

function withStatistics(layer: Layer, statistics: readonly Statistic[]): Layer {
  const renumber = (own: number): number => {
    const index = statistics.findIndex(
      ({ names }) => `${names}` === `${layer.statistics[own]?.names}`,
    );
    assert(index >= 0, 'the last visit has every statistic');
    return index;
  };
  const operations = layer.operations.map((operation): Operation => {
    if (operation.kind === 'collect')
      return { ...operation, statistic: renumber(operation.statistic) };
    if (operation.kind !== 'experts') return operation;
    const [gateUp, down] = operation.statistics;
    return { ...operation, statistics: [renumber(gateUp), renumber(down)] };
  });
  return { ...layer, operations, statistics };
}
