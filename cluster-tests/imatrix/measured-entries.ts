/**
 * Measured entries: the finished sums of all layers as the entries of one importance matrix.
 */

import { type MatrixEntry, sortedByName } from '../../daemon/core/importance/importance-matrix.ts';
import { layerEntries, type MeasuredLayer } from '../../daemon/core/importance/measured.ts';
import { assert } from '../../daemon/util/assert.ts';

/** The entries of all layers, sorted. */
export function measuredEntries(layers: readonly MeasuredLayer[]): MatrixEntry[] {
  const entries = layers.flatMap(layerEntries);
  const names = new Set(entries.map(({ name }) => name));
  assert(names.size === entries.length, 'every tensor has one input');
  return sortedByName(entries);
}
