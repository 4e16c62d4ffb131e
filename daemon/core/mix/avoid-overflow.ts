/** Keeps a mix from choosing types that the activations of a tensor overflow. */

import { GRID_TYPE } from '../importance/channel-scales.ts';
import type { Importance } from '../importance/importance.ts';
import { overflowDevice } from '../importance/overflow.ts';
import type { FreeTensor, Target } from './targets.ts';

/** A tensor that overflows all of its types, and Q4_0 too, gets BF16. */
export function avoidOverflow<Mix extends Pick<Target, 'free' | 'fixed'>>(
  target: Mix,
  { tensors }: Pick<Importance, 'tensors'>,
): Mix {
  const fixed = new Map(target.fixed);
  for (const [name, type] of fixed) {
    if (type === 'F16' && overflowDevice(type, tensors.get(name)?.peak)) fixed.set(name, 'BF16');
  }
  const free = target.free.flatMap((each): FreeTensor[] => {
    const types = each.types.filter((type) => !overflowDevice(type, each.importance?.peak));
    const overflowsGrid = overflowDevice(GRID_TYPE, each.importance?.peak) !== undefined;
    const excludesGrid = overflowsGrid || each.excludesGrid;
    if (types.length > 0) return [{ ...each, types, excludesGrid }];
    // Q4_1 overflows long before Q4_0, and a mix that keeps it has no other type.
    if (!overflowsGrid) return [{ ...each, types: [GRID_TYPE] }];
    fixed.set(each.tensor.name, 'BF16');
    return [];
  });
  return { ...target, free, fixed };
}
