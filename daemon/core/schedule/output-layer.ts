/**
 * Lets a schedule treat the activations at the end of a window as the sums of one more layer, which costs nothing.
 * They are then computed, awaited and recomputed after a loss like any other result.
 */

import { stagesUpTo } from './homes.ts';
import type { LeaseEffect, MeasurementPlan } from './measurement-events.ts';

export function withOutputLayer(plan: MeasurementPlan): MeasurementPlan {
  const { layers, results = [...layers.keys()], homes, mayCut } = plan;
  const end = layers.length;
  return {
    ...plan,
    layers: [...layers, { sourceBytes: 0, multiplications: 0 }],
    results: [...results, end],
    mayCut: (boundary) => boundary < end && mayCut(boundary),
    homes: homes && stagesUpTo(homes, end + 1),
  };
}

/** The lease as its machine runs it. @param end the number of layers that really run */
export function withoutOutputLayer(
  lease: Omit<LeaseEffect, 'kind' | 'storesOutput'>,
  end: number,
): LeaseEffect {
  const storesOutput = lease.collect.includes(end);
  return {
    ...lease,
    kind: 'lease',
    to: Math.min(lease.to, end),
    collect: lease.collect.filter((layer) => layer < end),
    leavesState: lease.leavesState || storesOutput,
    storesOutput,
  };
}
