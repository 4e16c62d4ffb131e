/** Gives gate and up the same type, because CUDA fuses their matmuls only then. */

import type { BlockTypeName } from '../gguf/block-types.ts';
import type { TimedChoice } from './speed.ts';

type Choices = readonly (TimedChoice & { readonly type: BlockTypeName })[];

/**
 * Allocates each pair as one item. A pair that does not allow the same types, as after an overflow, stays apart.
 * @param names the tensor of each item
 */
export function allocatePaired(
  names: readonly string[],
  items: readonly Choices[],
  allocate: (items: readonly Choices[]) => number[],
): number[] {
  const typesAt = (index: number) => items[index]?.map(({ type }) => type).join();
  const leaders = names.map((name, index) => {
    const gate = names.indexOf(name.replace('.ffn_up', '.ffn_gate'));
    return typesAt(gate) === typesAt(index) ? gate : index;
  });
  const groups = [...new Set(leaders)];
  const merged = groups.map((leader) =>
    items.filter((_, index) => leaders[index] === leader).reduce(addChoices),
  );
  const chosen = allocate(merged);
  return leaders.map((leader) => chosen[groups.indexOf(leader)] ?? 0);
}

function addChoices(first: Choices, second: Choices): Choices {
  return first.map((own, index) => {
    const { bytes = 0, cost = 0, time = 0 } = second[index] ?? {};
    return {
      type: own.type,
      bytes: own.bytes + bytes,
      cost: own.cost + cost,
      time: own.time + time,
    };
  });
}
