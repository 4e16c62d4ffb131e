/** Decides from the stored limits which graphics cards a machine may use, or why it uses none. */

import type { LimitsFile } from '../../proto/formats/limits-file.ts';
import type { GpuDecision } from '../../proto/reports/upkeep.ts';
import { parseLimits } from '../../proto/requests/limit-options.ts';

export function decideGpu(
  { options, cluster, gpuMismatch }: Pick<LimitsFile, 'options' | 'cluster' | 'gpuMismatch'>,
  isGuest: boolean,
): GpuDecision {
  const { gpu } = parseLimits(options);
  const command = `quantd limits --gpu ${typeof gpu === 'number' ? gpu : 'on'}`;
  if (gpuMismatch !== undefined) {
    const day = new Date(gpuMismatch.atMs).toISOString().slice(0, 10);
    const why = `on ${day}, ${gpuMismatch.why}`;
    return { choice: 'off', cause: 'mismatch', why, hint: `to try it again: ${command}` };
  }
  if (gpu === 'off' || cluster?.options.gpu === 'off') {
    const why = `${gpu === 'off' ? 'this machine has' : `${cluster?.by} has set`} the limit --gpu off`;
    return { choice: 'off', cause: 'limit', why, hint: `to use it: ${command}` };
  }
  if (gpu === undefined && isGuest) {
    const why = 'a guest does not lend its card by default';
    return { choice: 'off', cause: 'guest', why, hint: `to lend it: ${command}` };
  }
  return { choice: typeof gpu === 'number' ? gpu : 'all' };
}
