/**
 * Extends a layer's Gram matrices by what attention adds to the cost of an error.
 *
 * The first token of a chunk counts more, and heads of queries and keys get Gram matrices of their own.
 * docs/internals/refine.md has the definitions. The rules here decide the bytes of refined outputs.
 */

import type { Layer, Operation, Register, Statistic, TensorName } from '../forward.ts';
import { registersOf } from './registers.ts';

/** As in kernels/blocks/head-feedback.h. */
const HEAD_WIDTH_MAX = 512;

/** How a matmul's output becomes queries or keys. */
interface Projection {
  readonly tensor: TensorName;
  readonly rope?: { readonly table: number; readonly rotated?: number | undefined };
  readonly isPaired: boolean;
}

/** @param layer has the Gram matrices of its inputs already */
export function withAttentionGram(layer: Layer): Layer {
  const statistics = [...layer.statistics];
  const operations = layer.operations.flatMap((operation, at): Operation[] => {
    if (operation.kind === 'moments' && operation.hidden === undefined)
      return [{ ...operation, weighsFirst: true }];
    if (operation.kind !== 'attention') return [operation];
    const { queries, keys, values, heads, keyHeads, width, window, scale } = operation;
    const [query, key] = [queries, keys].map((register) => traceProjection(layer, register, at));
    if (!query || !key || keys === values || width > HEAD_WIDTH_MAX || width % 2 !== 0)
      return [operation];
    const sampling: Operation = {
      kind: 'head moments',
      ...{ queries, keys, width, window, scale, ...key.rope, isPaired: key.isPaired },
      queryStatistic: statistics.push(headStatistic(query, heads, width)) - 1,
      keyStatistic: statistics.push(headStatistic(key, keyHeads, width)) - 1,
    };
    return [sampling, operation];
  });
  return { ...layer, operations, statistics };
}

/** The tensors whose heads have Gram matrices. */
export function listHeadTensors(layers: readonly Layer[]): Set<TensorName> {
  const heads = layers.flatMap(({ statistics }) => statistics.filter(({ headWidth }) => headWidth));
  return new Set(heads.flatMap(({ moments }) => moments?.tensors ?? []));
}

function headStatistic({ tensor }: Projection, heads: number, headWidth: number): Statistic {
  const moments = { tensors: [tensor], matrices: 1 };
  return { names: [], matrices: 1, columns: heads * headWidth, moments, headWidth };
}

/** Undefined if anything but a bias and RoPE has used the register before operation `end`, such as a norm. */
function traceProjection(layer: Layer, register: Register, end: number): Projection | undefined {
  const at = layer.operations.findLastIndex(
    (each, index) => index < end && registersOf(each).includes(register),
  );
  const operation = layer.operations[at];
  if (operation === undefined || !('into' in operation) || operation.into !== register)
    return undefined;
  switch (operation.kind) {
    case 'product':
      return operation.runs ? undefined : { tensor: operation.weight, isPaired: false };
    case 'bias':
      return traceProjection(layer, register, at);
    case 'unpair': {
      const before = traceProjection(layer, operation.from, at);
      return before && { ...before, isPaired: true };
    }
    case 'rotate': {
      const { table, rotated, pairing } = operation;
      const before = pairing ? undefined : traceProjection(layer, register, at);
      return before && { ...before, rope: { table, rotated } };
    }
    default:
      return undefined;
  }
}
