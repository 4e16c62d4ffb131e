/**
 * Estimates what a run needs of each machine, and how long it takes.
 *
 *   EstimateRequest ──▶ placeWork ──▶ stageTimes, faultsOf ──▶ RunEstimate
 *
 * The same plan and offers give the same estimate. docs/internals/estimates.md explains each figure.
 */

import type {
  EstimatedPeer,
  EstimateFault,
  Headroom,
  RunEstimate,
} from '../../../proto/events/estimate.ts';
import { LOOPBACK_BYTES_PER_SECOND } from '../../../proto/peer/peer-messages.ts';
import { hintOf } from '../../../proto/remedy.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { limitTexts } from '../schedule/balance.ts';
import { WHY_TOO_SLOW, whyLinkBound } from '../schedule/homes.ts';
import { type FitFault, type FitRemedy, faultsOf, RESERVE_BYTES } from './fit.ts';
import {
  type PeerWork,
  type PlacedWork,
  placeLayers,
  placeWork,
  type WeakPeer,
} from './place-work.ts';
import { type EstimateOffer, type EstimateRequest, outputBytes } from './request.ts';
import { spreadOutputs } from './spread-outputs.ts';
import { peerSeconds, scoreSeconds, stageTimes, sum } from './times.ts';
import { sharedWindowTimes } from './window-times.ts';

export const FAST_DISKS = 'if the disks are fast enough';

/** Yields between its steps, each of which goes through all tasks. */
export function* estimating(request: EstimateRequest): Generator<void, RunEstimate> {
  const placed = placeWork(request);
  const faults = yield* faultsOf(withOwnDownloads(request, placed), placed);
  yield;
  const stages = sharedWindowTimes(request, stageTimes(request, placed));
  yield;
  const { plan } = request;
  const allBytes = outputBytes(request);
  const spread =
    request.isSpread === true ? spreadOutputs(request, placed, RESERVE_BYTES) : undefined;
  const outputsOn = ({ peer, isLocal }: PeerWork['offer']): number =>
    spread === undefined ? (isLocal ? allBytes : 0) : (spread.bytes.get(peer) ?? 0);
  const peers = placed.peers.map((work) => {
    const seconds = peerSeconds(request, placed, stages, work);
    return estimatedPeer(request, work, seconds, outputsOn(work.offer));
  });
  yield;
  return {
    sourceBytes: plan.sourceBytes,
    outputBytes: allBytes,
    downloadBytes: request.downloadBytes,
    fetchBytes: request.workersDownload === true ? 0 : sum(peers.map((each) => each.fetchBytes)),
    peers,
    weak: [
      ...placed.weak.map((weak) => ({ name: weak.offer.name, why: whyWeak(weak) })),
      ...placed.peers.flatMap((work) => {
        const why = whyIdle(request, placed, work);
        return why === undefined ? [] : { name: work.offer.name, why };
      }),
    ],
    stages,
    // The disks may have enough space in total, yet some row group may fit on none of them.
    seconds: placed.unassignedBytes > 0 ? null : wholeSeconds(stages),
    scoreSeconds: request.isRelease ? undefined : releaseSeconds(request),
    faults: faults.map((fault) => toEstimateFault(request, fault)),
    basis: basisOf(request),
  };
}

/** The weights that the coordinator downloads for itself may share a disk with its outputs. */
function withOwnDownloads(request: EstimateRequest, { peers }: PlacedWork): EstimateRequest {
  const { space, isSpread } = request;
  const heldBytes = peers.find(({ offer }) => offer.isLocal)?.heldBytes ?? 0;
  if (!space?.hasDataDirectory || isSpread || heldBytes === 0) return request;
  const otherBytes = (space.otherBytes ?? 0) + heldBytes;
  return { ...request, space: { ...space, otherBytes, hasSource: true } };
}

/** The time of the scores, if the run were a release. */
function releaseSeconds(request: EstimateRequest): number | null | undefined {
  const release = { ...request, isRelease: true };
  return request.scoring && scoreSeconds(release, placeLayers(release), request.scoring);
}

function estimatedPeer(
  { plan, space, layers = Infinity }: EstimateRequest,
  { offer, tasks, stage, heldBytes, ramBytes }: PeerWork,
  seconds: number | null,
  /** Bytes of the outputs on this machine. */
  grownBytes: number,
): EstimatedPeer {
  const own = tasks.reduce((sum, task) => sum + (plan.tasks[task]?.group.sourceBytes ?? 0), 0);
  const all = plan.tasks.reduce((sum, { group }) => sum + group.sourceBytes, 0);
  const { name, isLocal, memoryBytes } = offer;
  return {
    name,
    isLocal,
    share: all === 0 ? 0 : own / all,
    ...(stage &&
      stage.from < layers && { layers: { from: stage.from, to: Math.min(stage.to, layers) } }),
    fetchBytes: heldBytes,
    diskBytes: heldBytes + grownBytes,
    diskOffered: isLocal ? (space?.freeBytes ?? null) : offer.diskBytes,
    ramBytes,
    ramOffered: memoryBytes,
    seconds,
  };
}

export function wholeSeconds(
  stages: readonly { readonly seconds: number | null }[],
): number | null {
  return stages.reduce<number | null>((sum, { seconds }) => {
    return sum === null || seconds === null ? null : sum + seconds;
  }, 0);
}

/** Why a worker that is strong enough is left out of a stage. */
function whyIdle(
  { measuring }: EstimateRequest,
  { linkBound, tooSlow, limit }: PlacedWork,
  { offer, stage }: PeerWork,
): string | undefined {
  const { peer, link, isFar, isLocal, devices } = offer;
  if (measuring && isFar && devices.cpu.multiplicationsPerSecond > 0 && stage === undefined)
    return 'it is not used for calibration, since the others would wait for its internet connection';
  if (!isLocal && tooSlow?.includes(peer)) return `it gets no layers: ${WHY_TOO_SLOW}`;
  if (link && linkBound.includes(peer)) return `it gets no layers: ${whyLinkBound(link)}`;
  return isLocal ? undefined : limit && `it cannot help with quantizing: ${limitTexts[limit]}`;
}

function whyWeak({ offer, for: part, neededBytes }: WeakPeer): string {
  const what = part === 'task' ? 'the smallest task' : 'calibrating one layer';
  return `it offers ${sizeText(offer.memoryBytes)} of RAM, ${what} needs ${sizeText(neededBytes)}`;
}

function toEstimateFault(
  request: EstimateRequest,
  { kind, why, remedies }: FitFault,
): EstimateFault {
  const { code, what } = kind;
  const hint = hintOf(kind);
  return { code, what, why, hint, remedies: remedies.map((remedy) => named(request, remedy)) };
}

/** The remedy with the machine's name in place of its id. */
function named({ peers }: EstimateRequest, remedy: FitRemedy): Headroom {
  if (!('peer' in remedy)) return remedy;
  const { peer, ...rest } = remedy;
  return { ...rest, name: peers.find((offer) => offer.peer === peer)?.name ?? peer };
}

function basisOf(request: EstimateRequest): string[] {
  const { peers, downloadBytes } = request;
  const others = peers.filter(({ isLocal }) => !isLocal);
  const all = [
    others.length === 0
      ? 'with the speed that this machine has measured'
      : 'with the speeds that the machines measured when they started',
    ...peers.map((offer) => cardsText(request, offer)),
    ...others.map(linkText),
    downloadBytes === 0
      ? ''
      : `from the hub at 100 Mbit/s${others.length > 0 ? ' for all machines of this network' : ''}`,
    FAST_DISKS,
  ];
  return all.filter((sentence) => sentence !== '');
}

function cardsText(
  { measuring, searching, scoring }: EstimateRequest,
  { name, isLocal, devices, refiningSpeed }: EstimateOffer,
): string {
  const hasLayers = [measuring, searching?.pass, scoring].some((pass) => pass?.cardShare);
  const used = devices.cards.filter(
    (card) =>
      (hasLayers && card.multiplicationsPerSecond > 0) ||
      (refiningSpeed !== undefined && card.refinedBytesPerSecond > 0),
  );
  if (used.length === 0) return '';
  return `on ${used.map((card) => card.name).join(' and ')}${isLocal ? '' : ` in ${name}`}`;
}

function linkText({ name, link, isFar }: EstimateOffer): string {
  if (link === undefined) return '';
  if (link.toBytesPerSecond >= LOOPBACK_BYTES_PER_SECOND) return `over loopback to ${name}`;
  const speed = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB/s`;
  const network = isFar ? 'the internet' : 'the local network';
  return `over ${network} to ${name} with ${speed(link.toBytesPerSecond)}, back with ${speed(link.fromBytesPerSecond)}`;
}
