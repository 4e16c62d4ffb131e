/**
 * Adapts the tensors that a family expects to the way another converter has written them.
 *
 *   Expected[] + the names in a GGUF ──▶ asStored ──▶ Expected[]  (read next: layer-writer.ts)
 */

import { type Fusion, fusionsOf } from './fused-tensors.ts';

interface Wanted {
  readonly source: string;
  readonly name: string;
  /** Slowest dimension first. */
  readonly shape: readonly number[];
  readonly keepF32: boolean;
  readonly parts?: readonly { readonly name: string; readonly rows: number }[];
}

type Has = (name: string) => boolean;

/** @param has whether the GGUF has a tensor */
export function asStored<Tensor extends Wanted>(expected: readonly Tensor[], has: Has): Tensor[] {
  const byName = new Map(expected.map((tensor) => [tensor.name, tensor]));
  const stored = expected.flatMap((tensor) => {
    if (has(tensor.name)) return [tensor];
    const forms = fusionsOf(tensor.name).map((fusion) =>
      fusion.fused === tensor.name ? split(tensor, fusion, has) : fuse(tensor, fusion, byName, has),
    );
    return forms.find((form) => form !== undefined) ?? [tensor];
  });
  const scales = stored.flatMap((tensor) => scaleOf(tensor));
  return [...stored, ...scales.filter(({ name }) => has(name) && !byName.has(name))];
}

/** The fused tensor in place of its first part, and nothing in place of the others. */
function fuse<Tensor extends Wanted>(
  tensor: Tensor,
  { fused, parts: names }: Fusion,
  byName: ReadonlyMap<string, Tensor>,
  has: Has,
): Tensor[] | undefined {
  const all = names.flatMap((name) => byName.get(name) ?? []);
  if (!has(fused) || all.length < names.length || names.some(has)) return undefined;
  const isBias = fused.endsWith('.bias');
  // A fused bias is added after its matmul; experts support only separate biases.
  if (isBias && (tensor.shape.length > 1 || !has(fused.replace(/bias$/, 'weight')))) {
    return undefined;
  }
  if (tensor !== all[0]) return [];
  const axis = isBias ? -1 : -2;
  const parts = all.map(({ name, shape }) => ({ name, rows: shape.at(axis) ?? 0 }));
  const rows = parts.reduce((sum, part) => sum + part.rows, 0);
  return [{ ...renamed(tensor, fused, tensor.shape.with(axis, rows)), parts }];
}

/** Of the tensors that families have fused, only gate and up of experts are also found unfused. */
function split<Tensor extends Wanted>(
  tensor: Tensor,
  { parts }: Fusion,
  has: Has,
): Tensor[] | undefined {
  const [experts = 0, rows = 0, columns] = tensor.shape;
  if (columns === undefined || !parts.every(has)) return undefined;
  return parts.map((name) => renamed(tensor, name, [experts, rows / parts.length, columns]));
}

/** Files converted from NVFP4 have a factor for each matmul, NAME.scale: one, or one for each expert. */
function scaleOf<Tensor extends Wanted>(tensor: Tensor): Tensor[] {
  const { name, shape, keepF32 } = tensor;
  if (keepF32 || !/^(?:blk\..*|output)\.weight$/.test(name)) return [];
  const [experts = 1] = shape.slice(0, -2);
  const scale = renamed(tensor, scaleName(name), [experts]);
  return [{ ...scale, keepF32: true, parts: undefined }];
}

export function scaleName(matrix: string): string {
  return matrix.replace(/weight$/, 'scale');
}

function renamed<Tensor extends Wanted>(
  tensor: Tensor,
  name: string,
  shape: readonly number[],
): Tensor {
  return { ...tensor, source: name, name, shape };
}
