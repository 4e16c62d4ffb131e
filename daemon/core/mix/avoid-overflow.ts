/** Keeps a mix from choosing types that the activations of a tensor overflow. */

import { GRID_TYPE } from '../importance/channel-scales.ts';
import type { Importance } from '../importance/importance.ts';
import { overflowDevice } from '../importance/overflow.ts';
import type { Target } from './targets.ts';

/** A tensor that overflows all of its types gets BF16. */
export function avoidOverflow<Mix extends Pick<Target, 'free' | 'fixed'>>(
  target: Mix,
  { tensors }: Pick<Importance, 'tensors'>,
): Mix {
  const fixed = new Map(target.fixed);
  for (const [name, type] of fixed) {
    if (type === 'F16' && overflowDevice(type, tensors.get(name)?.peak)) fixed.set(name, 'BF16');
  }
  const free = target.free.flatMap((each) => {
    const types = each.types.filter((type) => !overflowDevice(type, each.importance?.peak));
    const overflowsGrid = overflowDevice(GRID_TYPE, each.importance?.peak) !== undefined;
    if (types.length > 0) return [{ ...each, types, overflowsGrid }];
    fixed.set(each.tensor.name, 'BF16');
    return [];
  });
  return { ...target, free, fixed };
}
