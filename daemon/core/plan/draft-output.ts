/**
 * Names an output whose importance has not been measured yet.
 *
 *   layout + seed ──▶ draftOf ──▶ the same extents under provisional unit ids ──▶ previous-output.ts
 *
 * A unit id covers the digest of its importance, so the id of an output is known only after the last layer. A
 * streamed run has deleted the first layers by then. It therefore writes a draft, whose seed covers all inputs of
 * the measurement instead, and the output takes over the draft's blocks at the end.
 */

import { assert } from '../../util/assert.ts';
import { rowBytes } from '../gguf/block-types.ts';
import { outputId, type Sha256, type UnitId } from '../ids/unit-id.ts';
import type { ModelTensor } from '../models/family.ts';
import { cutRowGroups, tensorRows } from '../models/row-groups.ts';
import { outputExtents } from './extent-list.ts';
import type { OutputRequest, PlannedOutput } from './plan.ts';

interface Span {
  readonly offset: number;
  readonly bytes: number;
}

const INDEX_DIGITS = 8;

/** @param spans in ascending order */
export function draftExtents<Extent extends Span>(
  seed: Uint8Array,
  spans: readonly Extent[],
): (Extent & { readonly unit: UnitId })[] {
  const prefix = seed.toHex().slice(0, -INDEX_DIGITS);
  return spans.map((span, index) => {
    const unit = `${prefix}${index.toString(16).padStart(INDEX_DIGITS, '0')}` as UnitId;
    return { ...span, unit };
  });
}

/** @param tensors of the model, by name */
export function draftOf(
  { file, layout }: OutputRequest,
  tensors: ReadonlyMap<string, ModelTensor>,
  seed: Uint8Array,
  sha256: Sha256,
): PlannedOutput {
  const spans = layout.tensors.flatMap(({ name, type, offset }) => {
    const tensor = tensors.get(name);
    assert(tensor !== undefined, `the model has a tensor ${name}`);
    const bytes = rowBytes(type, tensorRows(tensor.shape, tensor.headRows).columns);
    return cutRowGroups(tensor).map(({ rowStart, rows }) => {
      return { offset: offset + rowStart * bytes, bytes: rows * bytes, task: 0 };
    });
  });
  const extents = draftExtents(seed, spans);
  const id = outputId(sha256, layout.header, layout.fileBytes, extents);
  return { file, layout, extents: outputExtents(extents), id };
}
