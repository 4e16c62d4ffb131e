/**
 * Decides whether a cluster can run two windows at once, and counts what the second one stores.
 *
 * Only the coordinator's own layers count twice. If it takes over other machines' layers, it does so in one
 * window at a time (Homes.awaitSpace).
 */

import { bytesOf } from '../mix/targets.ts';
import { totalBytes } from './byte-ranges.ts';
import type { HomePlan, RunConditions } from './conditions.ts';
import { activationBytes, addsInPlace, calibrationBytes, plainTypesBytes } from './disk-use.ts';
import { canPlanHomes, DISK_SHARE, layerBytes, listStages, workerDiskBytes } from './home-plan.ts';
import { fitsInCache } from './page-cache.ts';
import type { RunSpec } from './run-spec.ts';
import { countCalibrating, listWindowSizes } from './window-size.ts';
import type { LayerWindow } from './windows.ts';

/**
 * The sizes of windows that are worth trying, largest first. The coordinator's link cannot carry the Gram matrices of two
 * windows, and outputs on other machines are scored through copies, of which it has space for one window.
 */
export function listPipelinedSizes(run: RunConditions): number[] {
  const { spec, begun } = run;
  const hasRemoteOutputs = spec.request.kind === 'quantize' && !!spec.request.assembly;
  if (!spec.keepsGramAtHomes || hasRemoteOutputs || begun.homes || !canPlanHomes(run)) return [];
  const begunLayers = begun.stream?.layers ?? begun.storedLayers;
  if (begunLayers !== undefined) return begun.stream?.prefetches === false ? [] : [begunLayers];
  return listWindowSizes(run).filter((layers) => layers >= countCalibrating(run));
}

/** Whether each machine has the memory for its part of two windows, and each worker the disk space. */
export function canPipeline(
  run: RunConditions,
  plan: HomePlan | undefined,
  windows: readonly LayerWindow[],
): boolean {
  const { spec, machines } = run;
  const { calibration } = spec.passes;
  if (plan === undefined || calibration === undefined) return false;
  if (windows.filter(({ from, to }) => from < to).length < 2) return false;
  if (addsInPlace(calibration.model, windows, machines) || !hasMemoryToPipeline(run, plan))
    return false;
  const stages = listStages(plan, windows);
  return machines.members.every(({ peer, isLocal, spaceBytes, totalMemoryBytes }) => {
    const own = stages.filter(({ peers }) => peers.includes(peer));
    const isCached = own.every((stage) =>
      fitsInCache(2 * layerBytes(spec, stage), totalMemoryBytes),
    );
    const hasSpace = workerDiskBytes(spec, plan, windows, peer) <= DISK_SHARE * spaceBytes;
    return isCached && (isLocal || hasSpace);
  });
}

/** The coordinator may have to take over any layer. Machines that are not connected now do not count. */
export function hasMemoryToPipeline({ machines }: RunConditions, plan: HomePlan): boolean {
  const homes = new Set(plan.layers.map(({ peer }) => peer));
  const running = machines.members.filter(({ peer, isLocal }) => isLocal || homes.has(peer));
  return running.every(({ peer }) => machines.overlappingPeers.has(peer));
}

/** What a second running window adds on the coordinator, in the data directory and beside the outputs. */
export function secondWindowBytes(
  spec: RunSpec,
  plan: HomePlan | undefined,
  windows: readonly LayerWindow[],
): { readonly sums: number; readonly plainTypes: number } {
  const { calibration, search, score } = spec.passes;
  if (!plan?.isPipelined || calibration === undefined) return { sums: 0, plainTypes: 0 };
  const own = listStages(plan, windows).filter(({ peers }) => peers[0] === plan.peers[0]);
  const sums = Math.max(0, ...own.map((stage) => calibrationBytes(calibration, 0, stage)));
  // The source's pass of the score may join the search, and a third boundary has activations.
  const scored = spec.scoreChunks === undefined ? 0 : (score?.tokens ?? 0);
  const counted = calibration.tokens + Math.max(scored, search?.tokens ?? 0);
  const tokens = Math.max(calibration.tokens, search?.tokens ?? 0) + scored;
  const activations = 1.5 * activationBytes(spec, tokens) - activationBytes(spec, counted);
  return { sums: sums + Math.max(0, activations), plainTypes: plainTypesBytes(spec, windows) };
}

/** Workers with spare space keep the blocks that they make. Otherwise the coordinator's link limits the score. */
export function planKeptBlocks(
  { spec, weights, machines }: RunConditions,
  plan: HomePlan,
  windows: readonly LayerWindow[],
): Map<string, number> {
  const { named, mixes } = spec.expected;
  const share = bytesOf([...named, ...mixes.flat()]) / totalBytes(weights.files);
  const kept = new Map<string, number>();
  for (const { peer, spaceBytes } of machines.members) {
    if (!plan.layers.some(({ keeper }) => keeper === peer)) continue;
    const own = plan.layers.filter((home) => home.peer === peer);
    const bytes = Math.ceil(share * own.reduce((sum, home) => sum + layerBytes(spec, home), 0));
    if (workerDiskBytes(spec, plan, windows, peer) + bytes <= DISK_SHARE * spaceBytes)
      kept.set(peer, bytes);
  }
  return kept;
}
