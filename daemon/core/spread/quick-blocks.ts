/** Decides which blocks of a release the coordinator makes again, because that is sooner than their upload. */

import type { Extent, OutputRequest } from '../plan/plan.ts';
import { weightWork } from '../schedule/task-costs.ts';
import type { SoloWork } from './solo-work.ts';

// The search of the IQ1 to IQ3 types takes several times as long.
const SLOWEST_QUICK_TYPE = { type: 'Q5_K' } as const;

/** Whether such blocks take only the source, the imatrix and little time. */
export function isQuick(blocks: Pick<Extent, 'type' | 'isRefined'>): boolean {
  return weightWork(blocks, 1, true) <= weightWork(SLOWEST_QUICK_TYPE, 1, true);
}

/** A lower bound: refined outputs have some plain tensors too. */
export function countQuickBytes(outputs: readonly OutputRequest[]): number {
  return outputs
    .flatMap(({ layout, isRefined }) =>
      layout.tensors.filter(({ type }) => isQuick({ type, isRefined })),
    )
    .reduce((sum, { bytes }) => sum + bytes, 0);
}

/** In bytes per second. */
interface Links {
  /** Of all machines that have the release, together. */
  readonly upload: number;
  /** From the hub to the coordinator. */
  readonly download: number;
}

/** Whether the coordinator can download the source before the whole release would have arrived. */
export function remakesQuickBlocks(
  {
    sourceBytes,
    outputBytes,
    quickBytes,
  }: Pick<SoloWork, 'sourceBytes' | 'outputBytes' | 'quickBytes'>,
  { upload, download }: Links,
): boolean {
  return quickBytes > 0 && sourceBytes / download < outputBytes / upload;
}
