/** Corrects an estimate for other programs on this machine, or a CPU limit that it cannot read: benchmarks count CPU time only. */

import type { RunEstimate } from '../../../proto/events/estimate.ts';

// Below this, a short benchmark's own waits explain the difference.
const CROWDING_MIN = 2;

/**
 * How many times slower this machine computes than it offers. Homes are placed as if all machines did, since at its
 * offered speed a slow coordinator would keep layers that are well worth sending.
 * @param crowding wall time of a short benchmark, divided by its CPU time
 */
export function slowdownOf(crowding: number): number {
  return Number.isFinite(crowding) && crowding >= CROWDING_MIN ? crowding : 1;
}

export function underLoad(estimate: RunEstimate, crowding: number): RunEstimate {
  if (slowdownOf(crowding) === 1) return estimate;
  const { peers, stages, seconds, scoreSeconds, basis } = estimate;
  const load = `other programs make this machine ${crowding.toFixed(1)} times slower now`;
  // The load of the other machines is unknown.
  if (peers.some(({ isLocal }) => !isLocal)) {
    return { ...estimate, basis: [...basis, `${load}, which is not counted`] };
  }
  const slowed = (time: number | null): number | null => time && time * crowding;
  const download = stages.find(({ stage }) => stage === 'download')?.seconds ?? 0;
  return {
    ...estimate,
    peers: peers.map((peer) => ({ ...peer, seconds: slowed(peer.seconds) })),
    stages: stages.map((each) =>
      each.stage === 'download' ? each : { ...each, seconds: slowed(each.seconds) },
    ),
    seconds: seconds && download + Math.max(0, seconds - download) * crowding,
    scoreSeconds: scoreSeconds && scoreSeconds * crowding,
    basis: [...basis, `${load}, which is counted`],
  };
}
