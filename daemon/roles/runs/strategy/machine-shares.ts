/** Completes the machines of an estimate with what the run's strategy stores on each, and computes there. */

import type { EstimatedPeer, RunEstimate } from '../../../../proto/events/estimate.ts';
import { RESERVE_BYTES } from '../../../core/estimate/fit.ts';
import type { EstimateRequest } from '../../../core/estimate/request.ts';
import { spreadOutputs } from '../../../core/estimate/spread-outputs.ts';
import { GRAM_COPIES } from '../../../core/importance/gram.ts';
import { totalBytes } from '../../../core/run/byte-ranges.ts';
import {
  describeHome,
  describeStream,
  forwardedBytes,
} from '../../../core/run/describe-strategy.ts';
import type { Strategy } from '../../../core/run/strategy.ts';
import { layerSpeed } from '../../../core/schedule/devices.ts';
import { devicesOf, isWorking, LOCAL_PEER } from '../../shared/offers.ts';
import type { StrategyInputs } from '../run-ports.ts';

type ShareInputs = Pick<StrategyInputs, 'spec' | 'ports'> & { readonly strategy: Strategy };

export function withDisks(
  estimate: RunEstimate,
  request: EstimateRequest,
  run: ShareInputs,
): RunEstimate {
  const { spec, strategy } = run;
  const bytes = totalBytes(strategy.disk.temporary);
  const peers = estimate.peers.map((peer) => ({
    ...peer,
    diskBytes: peer.diskBytes + (peer.isLocal ? bytes : keptBytes(peer, estimate, request)),
  }));
  const [alone] = peers;
  if (request.windowed === undefined || alone === undefined) return { ...estimate, peers };
  const { share, layerCount } = describeHome(spec, strategy, LOCAL_PEER);
  const seconds = alone.seconds && share * alone.seconds;
  const local = strategy.homes
    ? { ...alone, layers: undefined, share, layerCount, seconds }
    : alone;
  return {
    ...estimate,
    peers: [local, ...describeWorkers(alone, request, run)],
    fetchBytes: forwardedBytes(spec, strategy, LOCAL_PEER),
    stream: strategy.stream && describeStream(spec, strategy.stream),
  };
}

/** @param alone the coordinator, if it did all the work of a run in windows */
function describeWorkers(
  alone: EstimatedPeer,
  request: EstimateRequest,
  { spec, strategy, ports }: ShareInputs,
): EstimatedPeer[] {
  const spread = request.isSpread
    ? spreadOutputs(request, { peers: [] }, RESERVE_BYTES)
    : undefined;
  const pass = request.measuring ?? request.scoring ?? {};
  return (ports.network()?.peers() ?? []).flatMap((worker) => {
    const { peer, hello } = worker;
    const home = describeHome(spec, strategy, peer);
    if (!isWorking(worker) && home.diskBytes === 0) return [];
    const slowness = layerSpeed(devicesOf(ports.offer), pass) / layerSpeed(devicesOf(worker), pass);
    return {
      ...home,
      name: hello.name,
      isLocal: false,
      layerCount: strategy.homes && home.layerCount,
      diskBytes: home.diskBytes + (spread?.bytes.get(peer) ?? 0),
      diskOffered: hello.diskBytes,
      ramBytes: home.share > 0 ? alone.ramBytes : 0,
      ramOffered: hello.ramBytesMax ?? hello.ramBytes,
      seconds: home.share > 0 ? alone.seconds && home.share * slowness * alone.seconds : 0,
    };
  });
}

/** The Gram matrices and blocks that a worker keeps beside the weights of its layers, as far as it has the space. */
function keptBytes(
  { share, diskBytes, diskOffered }: EstimatedPeer,
  { outputBytes }: RunEstimate,
  { measuring, searching, isRelease }: EstimateRequest,
): number {
  const blocks = (isRelease ? outputBytes : 0) + (searching ? outputBytes : 0);
  const wanted = share * (GRAM_COPIES * (measuring?.gramBytes ?? 0) + blocks);
  return Math.round(Math.max(0, Math.min(wanted, (diskOffered ?? 0) - diskBytes)));
}
