/** Opens the limits of this machine, with everything that enforces them. */

import { openDurableFiles } from '../adapters/disk/durable-files.ts';
import type { Bandwidth } from '../ports/bandwidth.ts';
import type { Clock } from '../ports/index.ts';
import { combineBandwidths, openBandwidth } from './bandwidth.ts';
import { openConditions } from './conditions.ts';
import { GpuLimit } from './gpu-limit.ts';
import { LimitStore } from './limit-store.ts';
import { Pauses } from './pauses.ts';

export interface MachineLimits {
  readonly store: LimitStore;
  readonly pauses: Pauses;
  /** Paces the transfers of this machine's own runs. */
  readonly bandwidth: Bandwidth;
  /** Paces the transfers of the cluster's work, which also keeps to a coordinator's limits. */
  readonly clusterBandwidth: Bandwidth;
  readonly gpu: GpuLimit;
}

/** @throws FaultError if the stored limits cannot be read */
export async function openLimits(dataDirectory: string, clock: Clock): Promise<MachineLimits> {
  const store = await LimitStore.open(openDurableFiles(dataDirectory));
  const conditions = openConditions(dataDirectory);
  const date = (): Date => new Date();
  const pauses = new Pauses({ store, conditions, clock, date });
  const gpu = new GpuLimit(store, pauses, date);
  const bandwidth = openBandwidth(clock, () => store.limits);
  const tightened = openBandwidth(clock, () => store.clusterLimits);
  const clusterBandwidth = combineBandwidths(bandwidth, tightened);
  return { store, pauses, gpu, bandwidth, clusterBandwidth };
}
