/** The two orders of a plan's tasks. */

import type { GgufLayout } from '../gguf/layout.ts';
import type { ModelTensor } from '../models/family.ts';
import type { RowGroup } from '../models/row-groups.ts';

interface TaskPlace {
  readonly tensor: ModelTensor;
  readonly group: RowGroup;
}

/** Sorts by offset in the first output that has the tensor. */
export function byPlace(
  outputs: readonly { readonly layout: GgufLayout }[],
): (a: TaskPlace, b: TaskPlace) => number {
  const names = outputs.flatMap(({ layout }) => layout.tensors.map(({ name }) => name));
  const places = new Map([...new Set(names)].map((name, place) => [name, place]));
  const placeOf = ({ tensor }: TaskPlace): number => places.get(tensor.name) ?? names.length;
  return (a, b) => placeOf(a) - placeOf(b) || a.group.rowStart - b.group.rowStart;
}

/** Generated tensors first, then by file and offset. */
export function bySource(a: TaskPlace, b: TaskPlace): number {
  const [first] = a.group.ranges;
  const [second] = b.group.ranges;
  if (first === undefined || second === undefined) {
    return Number(first !== undefined) - Number(second !== undefined);
  }
  if (first.file !== second.file) return first.file < second.file ? -1 : 1;
  return first.offset - second.offset;
}
