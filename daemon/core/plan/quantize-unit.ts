/** Computes the id of a unit that makes blocks. A coordinator and its workers must agree on it. */

import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import { canonicalJson } from '../ids/canonical.ts';
import { type Field, type Sha256, type UnitId, unitId } from '../ids/unit-id.ts';
import type { ChannelFactors } from '../importance/channel-scales.ts';
import { type HeadGram, REFINING } from '../importance/gram.ts';
import type { ModelTensor } from '../models/family.ts';
import { type RowGroup, scalingOf, sourceType } from '../models/row-groups.ts';
import { formOf } from '../models/stored-form.ts';

/** The input fields of scaled channels. */
export function factorFields({ columns, rows }: ChannelFactors = {}): Field[] {
  return [
    ...(columns === undefined ? [] : ['column-factors', columns.digest]),
    ...(rows === undefined ? [] : ['row-factors', rows.digest]),
  ];
}

/** The input fields of elements in source files. */
export function sourceFields(
  tensor: ModelTensor,
  pieces: readonly { fileDigest: string; offset: number; bytes: number }[],
): Field[] {
  const scaling = scalingOf(tensor);
  const form = formOf(tensor);
  return [
    sourceType(tensor),
    ...(form === undefined ? [] : ['form', canonicalJson(form)]),
    ...(scaling?.partRows === undefined ? [] : ['part-rows', scaling.partRows]),
    ...(scaling?.stride === undefined ? [] : ['cut-out', scaling.start ?? 0, scaling.stride]),
    ...(scaling === undefined ? [] : ['eight-bit', scaling.type, scaling.rows, scaling.columns]),
    ...pieces.flatMap(({ fileDigest, offset, bytes }) => [fileDigest, offset, bytes]),
  ];
}

/** The id of the unit that makes blocks of `type` from a row group. */
export function quantizeUnit(
  sha256: Sha256,
  unit: {
    readonly tensor: string;
    readonly group: Pick<RowGroup, 'rowStart' | 'rows'>;
    readonly columns: number;
    readonly type: BlockTypeName;
    readonly inputs: readonly Field[];
    readonly headRows?: number;
    /** Digest of the weights, where the blocks depend on them. */
    readonly importance?: Uint8Array;
    /** Digest of the Gram matrices, if the blocks are refined. */
    readonly moments?: Uint8Array;
    /** Digest of the means, if they stand in for the Gram matrices. */
    readonly means?: Uint8Array | undefined;
    readonly headGram?: HeadGram;
    readonly keepsGrid?: boolean;
  },
): UnitId {
  const heads = unit.moments && unit.headGram;
  return unitId(sha256, 'quantize', [
    unit.tensor,
    unit.group.rowStart,
    unit.group.rows,
    unit.columns,
    blockTypes[unit.type].id,
    ...unit.inputs,
    ...(unit.headRows === undefined ? [] : ['head-rows', unit.headRows]),
    ...(unit.importance === undefined ? [] : ['importance', unit.importance]),
    ...(unit.moments === undefined
      ? []
      : [REFINING.method, REFINING.version, unit.moments, 'refit-descent']),
    ...(unit.means ? [REFINING.method, REFINING.version, 'means', unit.means] : []),
    ...(heads ? ['head-gram', heads.width, heads.digest] : []),
    ...(unit.keepsGrid ? ['keep-grid'] : []),
  ]);
}
