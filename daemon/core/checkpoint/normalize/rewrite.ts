/** The types and helpers that all normalizers share. */

import type { UnusableTensor } from '../checkpoint.ts';
import type { JsonObject } from '../json.ts';

export type Tensor = UnusableTensor;

/** Returns tensors that it does not recognize unchanged, so that the family reports them. */
export type Normalizer = (tensors: readonly Tensor[], config: JsonObject) => readonly Tensor[];

export function classOf({ architectures }: JsonObject): string {
  return Array.isArray(architectures) && typeof architectures[0] === 'string'
    ? architectures[0]
    : '';
}

export function renamed(tensor: Tensor, name: string, saved?: Partial<Tensor['saved']>): Tensor {
  return { ...tensor, name, saved: { name: tensor.name, ...tensor.saved, ...saved } };
}

/** One tensor whose elements are those of the parts in turn; undefined unless they are alike. */
export function concatenated(parts: readonly (Tensor | undefined)[]): Tensor | undefined {
  const [first] = parts;
  const alike = parts.filter(
    (part): part is Tensor =>
      part?.dtype === first?.dtype && `${part?.shape}` === `${first?.shape}`,
  );
  if (first === undefined || alike.length < parts.length) return undefined;
  const pieces = alike.map(({ file, offset, bytes }) => ({ file, offset, bytes }));
  const saved = { name: first.name, ...first.saved, pieces };
  return { ...first, bytes: first.bytes * parts.length, saved };
}

export function renameAll(tensors: readonly Tensor[], rename: (name: string) => string): Tensor[] {
  return tensors.map((tensor) => {
    const name = rename(tensor.name);
    return name === tensor.name ? tensor : renamed(tensor, name);
  });
}

/** Cuts a tensor into equal parts along its first dimension. */
export function splitRows(tensor: Tensor, names: readonly string[]): Tensor[] {
  const [rows = 0, ...rest] = tensor.shape;
  if (rows === 0 || rows % names.length !== 0) return [tensor];
  const shape = [rows / names.length, ...rest];
  const bytes = tensor.bytes / names.length;
  return names.map((name, at) =>
    renamed({ ...tensor, shape, offset: tensor.offset + at * bytes, bytes }, name),
  );
}
