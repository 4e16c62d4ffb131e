/**
 * Gives each layer of a cluster's run one home for all its sweeps, and a worker that keeps its weights in between.
 *
 *   each machine's share of the whole run ──▶ interleaved, so that every window has work for all ──▶ kept where they fit
 *
 * A plan decides only time and space: any machine can still get any layer through the coordinator.
 */

import { GRAM_COPIES, gramBytes } from '../importance/gram.ts';
import { placeHomes, type RunWork, stagesUpTo, sumOf, withWorkAhead } from '../schedule/homes.ts';
import { levelSpeeds } from '../schedule/placement.ts';
import type { Stage } from '../schedule/stages.ts';
import { totalBytes } from './byte-ranges.ts';
import type { HomePlan, LayerHome, Member, RunConditions } from './conditions.ts';
import { canShareSums } from './disk-use.ts';
import { fitsInCache } from './page-cache.ts';
import { isStreamAsked, longestPass, type RunSpec } from './run-spec.ts';
import { describedWork } from './run-work.ts';
import type { LayerWindow } from './windows.ts';

type LayerRange = Pick<LayerWindow, 'from' | 'to'>;

/** A machine's share of the work, and the number of smallest windows that it has got so far. */
interface Quota {
  readonly member: Member;
  readonly share: number;
  count: number;
}

/** Activations and sums also need some of a worker's disk. */
export const DISK_SHARE = 0.9;

const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0);

/** With replicas, the user has chosen to send the weights several times. */
export function canPlanHomes({ spec, weights, machines }: RunConditions): boolean {
  const hasReplicas = (spec.calibration?.replicas ?? 1) > 1;
  return machines.members.length > 1 && !!longestPass(spec) && !weights.hasAdapter && !hasReplicas;
}

/** Workers keep nothing if `--stream` asks to save space, or if the outputs need their disks. */
export function keepsLayers(spec: RunSpec): boolean {
  return !isStreamAsked(spec) && spec.request.kind === 'quantize' && !spec.request.assembly;
}

/** Whether the workers of a stream have space for an equal share of it, so that the coordinator sends them no weights. */
export function canKeepShares({ spec, weights, machines }: RunConditions): boolean {
  const { workers, workersBytes } = machines;
  const sharesBytes = (totalBytes(weights.files) * workers) / (1 + workers);
  return keepsLayers(spec) && sharesBytes <= DISK_SHARE * workersBytes;
}

/** The stages that a run of one window would have on these machines. */
export function placeWholeRun(
  { spec, weights, machines }: RunConditions,
  members: readonly Member[],
): readonly Stage[] {
  const work = describedWork(spec, spec.passes);
  if (work === undefined) return [];
  const request = {
    ...work,
    peers: members.map((member) => ({ ...member, holds: () => false })),
    left: { groups: 1, tokens: 0 },
    workersDownload: machines.workersDownload && weights.missingBytes > 0,
    byteSeconds: machines.byteSeconds,
  };
  return placeHomes(withWorkAhead(request, work, 'search')).stages;
}

/** Whether each stage stays in its machine's page cache. A single layer counts as fitting, since nothing is smaller. */
export function fitsInCaches({ spec, machines }: RunConditions, stages: readonly Stage[]): boolean {
  return stages.every((stage) => {
    const member = machines.members.find(({ peer }) => stage.peers.includes(peer));
    const memoryBytes = member?.totalMemoryBytes ?? Infinity;
    return stage.to - stage.from === 1 || fitsInCache(layerBytes(spec, stage), memoryBytes);
  });
}

/** @returns the function that plans for each size of windows; a resumed run keeps its plan */
export function planHomes(
  run: RunConditions,
  smallest: readonly LayerWindow[],
): (windows: readonly LayerWindow[], isPipelined: boolean) => HomePlan | undefined {
  if (run.begun.homes !== undefined || !canPlanHomes(run)) return () => run.begun.homes;
  const shares = shareOutWork(run);
  const parts = smallest.filter(({ from, to }) => from < to);
  const peers = run.machines.members.map(({ peer }) => peer);
  return (windows, isPipelined) => {
    const quotas = shares.map((share) => ({ ...share, count: 0 }));
    const layers = windows.flatMap((window) => {
      const own = parts.filter((part) => isWithin(part, window));
      // A single layer cannot be pipelined, so the coordinator calibrates it (addsInPlace).
      return placeWindow(run.spec, own, own.length > 1 ? quotas : quotas.slice(0, 1));
    });
    const plan = { layers, peers, holdsSource: false, isPipelined };
    return { ...plan, layers: keepAtHomes(run, plan, windows) };
  };
}

/**
 * Lets workers with spare space keep layers of other machines, one after another, until that is enough. A worker that
 * would be idle in a window comes first, and also runs the layer, which then never crosses the network.
 */
export function keepElsewhere(
  run: RunConditions,
  plan: HomePlan,
  windows: readonly LayerWindow[],
  isEnough: (plan: HomePlan) => boolean,
): HomePlan {
  const spare = measureSpareSpace(run, plan, windows);
  for (const { peer, link } of run.machines.members) if (link !== undefined) spare.delete(peer);
  const layers = [...plan.layers];
  for (const [at, home] of [...layers.entries()].reverse()) {
    const idle = listSubstitutes(run, layers, windows, home);
    const keeper = idle.find((peer) => takeSpace(run.spec, home, peer, spare));
    if (keeper === undefined) continue;
    if (isEnough({ ...plan, layers })) break;
    layers[at] = { ...home, peer: keeper, keeper };
  }
  for (const [at, home] of [...layers.entries()].reverse()) {
    const [keeper] = [...spare].sort(([, a], [, b]) => b - a)[0] ?? [];
    if (keeper === undefined || !takeSpace(run.spec, home, keeper, spare)) continue;
    if (isEnough({ ...plan, layers })) break;
    layers[at] = { ...home, keeper };
  }
  return { ...plan, layers };
}

/** The machines that have no work in a layer's window, and can run it as fast as its home. */
function listSubstitutes(
  { machines: { members } }: RunConditions,
  layers: readonly LayerHome[],
  windows: readonly LayerWindow[],
  home: LayerHome,
): string[] {
  const window = windows.find((each) => isWithin(home, each)) ?? home;
  const busy = layers.filter((other) => other !== home && isWithin(other, window));
  // A single layer stays on the coordinator, and the layers of a stage stay together.
  if (busy.length === 0 || busy.some(({ peer }) => peer === home.peer)) return [];
  const idle = new Set(layers.map(({ peer }) => peer));
  for (const { peer } of [home, ...busy]) idle.delete(peer);
  const levels = levelSpeeds(members.map(({ speed }) => speed));
  const speeds = new Map(members.map(({ peer }, at) => [peer, levels[at] ?? 0]));
  return [...idle].filter((peer) => (speeds.get(peer) ?? 0) >= (speeds.get(home.peer) ?? 0));
}

/** How much more a worker would have to offer for `keepElsewhere` to place this many bytes; undefined if no layer is left. */
export function findShortfall(
  spec: RunSpec,
  plan: HomePlan,
  wantedBytes: number,
): number | undefined {
  let bytes = 0;
  for (const home of plan.layers.toReversed()) {
    if (bytes < wantedBytes && !home.keeper && !hasHead(spec, home))
      bytes += layerBytes(spec, home);
  }
  return bytes > 0 ? Math.ceil(bytes / DISK_SHARE) : undefined;
}

/** The stages of these windows, in order. */
export function listStages(
  plan: Pick<HomePlan, 'layers'> | undefined,
  windows: readonly LayerRange[],
): Stage[] {
  return windows.flatMap((window) => {
    const stages = new Map<string, Stage>();
    for (const { from, to, peer } of plan?.layers.filter((home) => isWithin(home, window)) ?? [])
      stages.set(peer, { from: stages.get(peer)?.from ?? from, to, peers: [peer] });
    return [...stages.values()];
  });
}

/**
 * The planned stages of a window; undefined if it has to be placed anew, because the machines are not as the plan expected.
 * @param present the machines that are here, and whether each has kept its speed
 */
export function findPlannedStages(
  plan: HomePlan,
  { firstLayer: from, layers: { length: to } }: RunWork,
  present: ReadonlyMap<string, boolean>,
): Stage[] | undefined {
  if (from === undefined || present.keys().some((peer) => !plan.peers.includes(peer)))
    return undefined;
  // Whichever machine is fastest may run a window that cannot be shared.
  if ((findHome(plan, from)?.to ?? to) >= to) return undefined;
  const stages = stagesUpTo(listStages(plan, [{ from, to }]), to, from);
  const isReady = ({ peers }: Stage): boolean => peers.every((peer) => present.get(peer));
  return stages.length > 0 && stages.every(isReady) ? stages : undefined;
}

export function countKept(plan: HomePlan | undefined): number {
  return plan?.layers.filter(({ keeper }) => keeper !== undefined).length ?? 0;
}

export function findHome(
  plan: HomePlan | undefined,
  layer: number | undefined,
): LayerHome | undefined {
  if (layer === undefined) return undefined;
  return plan?.layers.find(({ from, to }) => from <= layer && layer < to);
}

export function layerBytes(spec: RunSpec, { from, to }: LayerRange): number {
  return sumOf(longestPass(spec)?.layers.slice(from, to) ?? [], 'sourceBytes');
}

/** The most that a worker stores: the weights that it keeps, and the files of each running window. */
export function workerDiskBytes(
  spec: RunSpec,
  { layers, isPipelined }: Pick<HomePlan, 'layers' | 'isPipelined'>,
  windows: readonly LayerRange[],
  worker: string,
): number {
  const kept = layers.filter(({ keeper }) => keeper === worker);
  const stages = listStages({ layers }, windows).filter(({ peers }) => peers.includes(worker));
  const passing = Math.max(0, ...stages.map((stage) => passingBytes(spec, stage)));
  return sum(kept.map((home) => layerBytes(spec, home))) + (isPipelined ? 2 : 1) * passing;
}

/** The Gram matrices of a stage, and either its weights, if they are not kept, or the blocks that are scored. */
function passingBytes(spec: RunSpec, stage: LayerRange): number {
  const statistics = spec.passes.calibration?.model.statistics.slice(stage.from, stage.to) ?? [];
  return layerBytes(spec, stage) + GRAM_COPIES * gramBytes(statistics.flat());
}

/** The coordinator is first. A worker needs space for only one window at a time, so its disk does not limit its share. */
function shareOutWork(run: RunConditions): Omit<Quota, 'count'>[] {
  const { spec, machines } = run;
  const { calibration } = spec.passes;
  const canCalibrate = (member: Member): boolean =>
    !calibration || [machines, member].every((memory) => canShareSums(calibration.model, memory));
  const members = machines.members.filter((member) => member.isLocal || canCalibrate(member));
  const unlimited = members.map((member) => ({ ...member, spaceBytes: Infinity }));
  const stages = placeWholeRun(run, unlimited);
  const work = members.map(({ peer }) => {
    const own = stages.filter(({ peers }) => peers.includes(peer));
    const layers = own.flatMap(({ from, to }) => longestPass(spec)?.layers.slice(from, to) ?? []);
    return sumOf(layers, 'multiplications');
  });
  const shares = levelSpeeds(work);
  return members.map((member, at) => ({ member, share: shares[at] ?? 0 }));
}

/** Deals out the smallest windows one by one, each to the machine that is furthest behind its share. */
function placeWindow(
  spec: RunSpec,
  parts: readonly LayerRange[],
  quotas: readonly Quota[],
): LayerHome[] {
  const partBytes = Math.max(...parts.map((part) => passingBytes(spec, part)));
  const dealt: Quota[] = [];
  const canTake = (quota: Quota): boolean => {
    const bytes = partBytes * (1 + dealt.filter((other) => other === quota).length);
    return (
      quota.member.isLocal || (quota.share > 0 && bytes <= DISK_SHARE * quota.member.spaceBytes)
    );
  };
  const lead = ({ count, share }: Quota): number => (count + 1 / 2) / share;
  while (dealt.length < parts.length) {
    const next = quotas.filter(canTake).reduce((a, b) => (lead(b) < lead(a) ? b : a));
    next.count++;
    dealt.push(next);
  }
  dealt.sort((a, b) => quotas.indexOf(a) - quotas.indexOf(b));
  // The coordinator stores the head.
  if (parts.some((part) => hasHead(spec, part))) dealt.reverse();
  return parts.map(({ from, to }, at) => ({ from, to, peer: dealt[at]?.member.peer ?? '' }));
}

/** The last layers come first, because the coordinator can keep early ones in the space of unwritten outputs. */
function keepAtHomes(
  run: RunConditions,
  plan: HomePlan,
  windows: readonly LayerWindow[],
): LayerHome[] {
  const spare = measureSpareSpace(run, plan, windows);
  const keep = (home: LayerHome): LayerHome =>
    takeSpace(run.spec, home, home.peer, spare) ? { ...home, keeper: home.peer } : home;
  return plan.layers.toReversed().map(keep).reverse();
}

function measureSpareSpace(
  { spec, machines }: RunConditions,
  plan: HomePlan,
  windows: readonly LayerWindow[],
): Map<string, number> {
  if (!keepsLayers(spec)) return new Map();
  const workers = machines.members.filter(({ isLocal }) => !isLocal);
  return new Map(
    workers.map(({ peer, spaceBytes }) => [
      peer,
      DISK_SHARE * spaceBytes - workerDiskBytes(spec, plan, windows, peer),
    ]),
  );
}

/** @returns false if the layers need no keeper, or this one has no space for them */
function takeSpace(
  spec: RunSpec,
  home: LayerHome,
  keeper: string,
  spare: Map<string, number>,
): boolean {
  const left = (spare.get(keeper) ?? -Infinity) - layerBytes(spec, home);
  if (home.keeper !== undefined || hasHead(spec, home) || left < 0) return false;
  spare.set(keeper, left);
  return true;
}

function hasHead(spec: RunSpec, { to }: LayerRange): boolean {
  return to > (longestPass(spec)?.forward.layers.length ?? 0);
}

function isWithin(inner: LayerRange, outer: LayerRange): boolean {
  return outer.from <= inner.from && inner.from < outer.to;
}
