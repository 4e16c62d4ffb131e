/** Puts a cluster's plan of homes into effect, so that its workers keep their layers between sweeps. */

import type { RunId } from '../../../../proto/peer/peer-messages.ts';
import type { SourceRange } from '../../../core/checkpoint/checkpoint.ts';
import { runId } from '../../../core/ids/unit-id.ts';
import { cutRowGroups } from '../../../core/models/row-groups.ts';
import { compareRanges } from '../../../core/run/byte-ranges.ts';
import type { HomePlan } from '../../../core/run/conditions.ts';
import { longestPass } from '../../../core/run/run-spec.ts';
import { listPooled, type StreamPlan } from '../../../core/run/stream-plan.ts';
import { waitForPeers } from '../../shared/wait-for-peers.ts';
import { PooledReader } from '../../windows/pooled-reader.ts';
import { PooledSegments } from '../../windows/pooled-segments.ts';
import type { StrategyInputs } from '../run-ports.ts';

/** @param downloadId keeps the unverified weights of a stream apart from those of any other download */
export function nameKeptFolder({ spec, ports }: StrategyInputs, downloadId = ''): RunId {
  return runId(ports.sha256, ['kept weights', spec.request.source, spec.outDir, downloadId]);
}

export async function followHomePlan(
  { spec, homes, ports, drain }: StrategyInputs,
  plan: HomePlan | undefined,
  folder: RunId,
): Promise<void> {
  const network = ports.network();
  if (plan === undefined || network === undefined) return;
  homes.follow(plan, longestPass(spec)?.layers ?? [], folder);
  // After a restart they are still connecting, and their layers would be downloaded again.
  const keepers = plan.layers.flatMap(({ keeper }) => keeper ?? []);
  await waitForPeers(keepers, { network, clock: ports.clock }, drain);
}

/** @returns undefined if no worker keeps a segment */
export function openSegmentPool(
  { source, described, homes, ports, report, drain }: StrategyInputs,
  stream: StreamPlan,
  openFolder: () => Promise<RunId>,
): PooledSegments | undefined {
  const { remote, partial } = source;
  const [network, segments] = [ports.network(), listPooled(stream)];
  if (!network || !remote || !partial || segments.length === 0) return undefined;
  const { kernels: hasher, store, sha256 } = ports;
  const shared = { source, remote, partial, openFolder, homes, network, hasher, sha256 };
  let pieces: readonly SourceRange[] | undefined;
  return new PooledSegments({
    ...shared,
    segments,
    store,
    reader: new PooledReader({ ...shared, drain }),
    listPieces: () => {
      pieces ??= described.whole.tensors
        .flatMap((tensor) => cutRowGroups(tensor).flatMap(({ ranges }) => ranges))
        .sort(compareRanges);
      return pieces;
    },
    onNotice: (text) => report({ type: 'notice', text }),
  });
}
