/**
 * Keeps each layer on one machine from the first stage of a run to the last.
 *
 *   first stage ──▶ place ──▶ the same stages for every pass, and for quantizing ──▶ close
 *
 * Workers store the weights, Gram matrices and blocks of their layers in one folder, which stays until `close`.
 * A run with several windows has such a folder for each, and one more for the weights that stay between sweeps. Layers
 * move only if machines come, go or turn out slow. Read next: core/schedule/homes.ts and core/run/home-plan.ts;
 * worker/home.ts is the other end.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import type { HomePlan } from '../../core/run/conditions.ts';
import { DISK_SHARE, findHome, findPlannedStages } from '../../core/run/home-plan.ts';
import { type Devices, layerSpeed } from '../../core/schedule/devices.ts';
import {
  type HomeStage,
  type HomesPlacement,
  type HomesRequest,
  placeHomes,
  type RunWork,
  stagesUpTo,
  sumOf,
  WHY_TOO_SLOW,
  whyLinkBound,
  withWorkAhead,
} from '../../core/schedule/homes.ts';
import { layerNumbers } from '../../core/schedule/layer-costs.ts';
import type { MeasuringPeer } from '../../core/schedule/measurement-events.ts';
import type { LayerCost, Stage } from '../../core/schedule/stages.ts';
import { byteSeconds, type Load } from '../../core/schedule/task-costs.ts';
import type { FindCardShare } from '../../ports/gpu.ts';
import type { ConnectedPeer, Kernels, Layer, Network, Source } from '../../ports/index.ts';
import type { UndoPorts } from '../../ports/undo-log.ts';
import { Semaphore } from '../../util/semaphore.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { FragmentDigests } from '../proof/fragment-digests.ts';
import { devicesOf, isWorking, LOCAL_PEER, type Offer } from '../shared/offers.ts';
import { Provenance } from '../shared/provenance.ts';
import { openWorkerFolder, type WorkerFolder } from '../shared/worker-folder.ts';
import { SendOrder } from './measure-links.ts';

interface HomesPorts extends UndoPorts {
  /** Undefined if this machine works alone. */
  readonly network: Network | undefined;
  readonly offer: Offer;
  readonly findCardShare: FindCardShare;
  readonly kernels: Pick<Kernels, 'sha256'>;
}

/** The plan of a run with several windows, and the folder of the weights that workers keep. */
interface FollowedPlan {
  readonly plan: HomePlan;
  readonly layers: readonly LayerCost[];
  readonly folder: WorkerFolder;
}

/** State that a run shares with all of its windows. */
class RunState {
  readonly paces = new Map<PeerId, number>();
  readonly fragments = new WeakMap<object, FragmentDigests>();
  readonly noticed = new Set<PeerId>();
  readonly processor = new Semaphore(1);
  followed: FollowedPlan | undefined;
  layers: readonly Layer[] | undefined;
}

export class Homes {
  readonly #ports: HomesPorts;
  readonly #report: Report;
  readonly #holds = new Map<PeerId, Set<number>>();
  /** The homes of the windows of the current sweep. */
  readonly #windows: Homes[] = [];
  #run = new RunState();
  #folder: WorkerFolder | undefined;
  /** The work that the layers are placed for: the whole run, or one window. Without any, each pass places them for itself. */
  work: RunWork | undefined;
  /** The stages, and the machines and speeds that they were chosen for. */
  #placed: { readonly stages: readonly Stage[]; readonly among: string } | undefined;
  #layers: readonly LayerCost[] = [];
  /** What workers keep besides the weights, for each byte of them. */
  #keptShare = 0;
  /** Set in a window that may start before the one before it has ended. It settles with that window. */
  earlierWindow: Promise<void> | undefined;
  readonly provenance: Provenance;
  #downloads: FileChains | undefined;
  readonly sending: SendOrder;
  /** Whether several passes may run at once (runs/lookahead.ts). They take turns at each machine's processor. */
  overlapsPasses = false;

  constructor(ports: HomesPorts, report: Report, provenance = new Provenance()) {
    this.provenance = provenance;
    this.#ports = ports;
    this.#report = report;
    this.sending = new SendOrder(ports.network);
  }

  /** Goes into the id of each folder in which workers keep results. */
  get generation(): readonly number[] {
    return this.#ports.undoLog?.generation ?? [];
  }

  /** This machine's processor. */
  get processor(): Semaphore {
    return this.#run.processor;
  }

  /** The layers whose weights each machine has, or is about to get. */
  get holds(): ReadonlyMap<PeerId, ReadonlySet<number>> {
    return this.#holds;
  }

  /** As `holds`, by the numbers in the names of tensors. */
  get holdsTensors(): ReadonlyMap<PeerId, ReadonlySet<number>> {
    return new Map(
      [...this.#holds].map(([peer, held]) => [peer, layerNumbers(this.#layers, held)]),
    );
  }

  /** Whether any other machine has layers. */
  get isShared(): boolean {
    return [...this.#holds].some(([peer, { size }]) => peer !== LOCAL_PEER && size > 0);
  }

  get workers(): ConnectedPeer[] {
    const working = this.#ports.network?.peers().filter(isWorking) ?? [];
    return working.filter(({ peer }) => !this.provenance.expelled.has(peer));
  }

  /** The id of the workers' folder; the first stage names it. */
  open(run: RunId): RunId {
    const { network } = this.#ports;
    if (this.#folder !== undefined || network === undefined) return this.#folder?.run ?? run;
    const keptIn = this.#run.followed?.folder.run;
    this.#folder = openWorkerFolder(network, run, (machine) => {
      if (!isWorking(machine)) return undefined;
      return keptIn ? { kept: { run: keptIn, layers: this.#keptLayers(machine.peer) } } : {};
    });
    return run;
  }

  /** Places the layers of each window by this plan. Workers keep their weights in the folder `run` until `endPlan`. */
  follow(plan: HomePlan, layers: readonly LayerCost[], run: RunId): void {
    const { network } = this.#ports;
    if (network === undefined) return;
    const keepers = new Set(plan.layers.map(({ keeper }) => keeper));
    const folder = openWorkerFolder(network, run, ({ peer }) =>
      keepers.has(peer) ? {} : undefined,
    );
    this.#run.followed = { plan, layers, folder };
  }

  /** @param isSealed as in `close` */
  endPlan(isSealed: boolean): void {
    if (this.#run.followed === undefined) return;
    this.close(isSealed);
    this.#run.followed.folder.close(isSealed);
    this.#run.followed = undefined;
  }

  /** The machine that keeps a layer's weights; undefined if there is none, or it is not available now. */
  findKeeper(layer: number | undefined): ConnectedPeer | undefined {
    const keeper = findHome(this.#run.followed?.plan, layer)?.keeper;
    if (keeper === undefined || this.provenance.expelled.has(keeper)) return undefined;
    return this.#ports.network?.peers().find(({ peer }) => peer === keeper);
  }

  /** @param isSealed whether workers may delete the folder: otherwise the same command resumes with it */
  close(isSealed: boolean): void {
    for (const window of this.#windows.splice(0)) window.close(isSealed);
    this.#folder?.close(isSealed);
    this.#folder = undefined;
    this.#holds.clear();
    this.sending.clear();
    this.#keptShare = 0;
  }

  /**
   * Returns homes that place only the layers of one window. They are closed with these at the latest.
   * @param blocks the cost of making the window's blocks
   */
  openWindow(
    passes: Pick<RunWork, 'layers' | 'mayCut' | 'firstLayer' | 'scoreTokens'>,
    blocks: Pick<Load, 'work' | 'returnedBytes'>,
    earlierWindow: Promise<void> | undefined,
  ): Homes {
    const { multiplicationsPerSecond, bytesPerSecond } = this.#ports.offer;
    const bytes = Math.max(1, sumOf(passes.layers.slice(passes.firstLayer), 'sourceBytes'));
    const quantizing = (blocks.work * (multiplicationsPerSecond / bytesPerSecond)) / bytes;
    const homes = new Homes(this.#ports, this.#report, this.provenance);
    homes.#run = this.#run;
    homes.work = { ...passes, searchTokens: 0, quantizing, returned: blocks.returnedBytes / bytes };
    homes.earlierWindow = earlierWindow;
    this.#windows.push(homes);
    this.#placed = undefined;
    return homes;
  }

  /** This machine has space for other machines' layers in only one window, so such layers wait for the earlier window to end. */
  awaitSpace({ from, to }: Pick<Stage, 'from' | 'to'>): Promise<void> | undefined {
    const planned = this.#run.followed?.plan.layers.filter(
      (home) => home.from < to && from < home.to,
    );
    const isOwn = planned?.every(({ peer, keeper }) => peer === LOCAL_PEER && !keeper);
    return isOwn ? undefined : this.earlierWindow;
  }

  /** Has `end` also end these downloads, which later stages may still read. */
  endLater(downloads: FileChains | undefined): void {
    this.#downloads = downloads ?? this.#downloads;
  }

  /** Closes the homes when the run is over, and ends their downloads. */
  async end(isSealed: boolean): Promise<void> {
    this.close(isSealed);
    this.endPlan(isSealed);
    await this.#downloads?.end(isSealed);
  }

  /** The digests of a source, computed once for all stages. */
  fragmentsOf(source: Pick<Source, 'read'>): FragmentDigests {
    const known =
      this.#run.fragments.get(source) ?? new FragmentDigests(source, this.#ports.kernels);
    this.#run.fragments.set(source, known);
    return known;
  }

  /** Tells what graphics cards can do of the run. The first layers count for all its passes, which share the homes. */
  expectLayers(layers: readonly Layer[] | undefined): void {
    this.#run.layers ??= layers;
  }

  /** What a machine offers to a pass. @param connected undefined for this one */
  offerOf(connected: ConnectedPeer | undefined): MeasuringPeer {
    const peer = connected?.peer ?? LOCAL_PEER;
    return {
      peer,
      speed: this.#speedOf(devicesOf(connected ?? this.#ports.offer)),
      spaceBytes: connected ? this.#spaceOn(connected) : Number.MAX_SAFE_INTEGER,
      isLocal: connected === undefined,
      holds: [...(this.#holds.get(peer) ?? [])],
      ...(connected && { [connected.isFar ? 'link' : 'lan']: connected.link() }),
    };
  }

  /** The stages with which a pass begins; undefined if the machines have no space for all layers. */
  place(stage: HomeStage, pass: Omit<HomesRequest, 'peers'>): readonly Stage[] | undefined {
    const peers = [undefined, ...this.workers].map((connected) => {
      const { peer, speed, ...offer } = this.offerOf(connected);
      const kept = new Set(this.#keptLayers(peer));
      const holds = (layer: number): boolean =>
        this.#holds.get(peer)?.has(layer) === true || kept.has(layer);
      return { ...offer, peer, speed: speed * (this.#run.paces.get(peer) ?? 1), holds };
    });
    if (stage === 'measure' && this.work) this.work = { ...this.work, measureTokens: 0 };
    const among = String(peers.map(({ peer, speed }) => `${peer} ${speed}`).sort());
    if (this.#placed?.among !== among) {
      const own = { ...pass, peers, byteSeconds: byteSeconds(this.#ports.offer.bytesPerSecond) };
      const [{ work }, { followed, paces }] = [this, this.#run];
      const request = work ? withWorkAhead(own, work, stage) : { ...own, firstLayer: 0 };
      const present = new Map(peers.map(({ peer }) => [peer, !paces.has(peer)]));
      const homes = followed && work && findPlannedStages(followed.plan, work, present);
      const { stages, unplaced, ...idle } = placeHomes({ ...request, homes });
      this.#placed = unplaced === undefined ? { stages, among } : undefined;
      this.#layers = request.layers;
      this.#notice(idle);
    }
    return this.#placed && stagesUpTo(this.#placed.stages, pass.layers.length, pass.firstLayer);
  }

  /** Gives every layer a home before its weights are quantized, if passes follow. */
  settle(stage: 'search' | 'quantize', workersDownload: boolean): void {
    const { work } = this;
    if (work === undefined || (stage === 'quantize' && work.scoreTokens === 0)) return;
    const pass = { ...work, left: { groups: 1, tokens: 0 }, workersDownload };
    for (const { from, to, peers } of this.place(stage, pass) ?? []) {
      const layers = Array.from({ length: to - from }, (_, at) => from + at);
      for (const peer of peers) this.learn(peer, layers);
    }
  }

  /** @param pace the part of its offered speed that the machine has reached */
  learn(peer: PeerId, layers: Iterable<number>, pace = 1): void {
    this.#holds.set(peer, new Set([...(this.#holds.get(peer) ?? []), ...layers]));
    if (pace < 1) this.#run.paces.set(peer, pace);
  }

  /**
   * The workers that have space for more beside their weights.
   * @param share its size for each byte of them
   */
  withSpaceFor(share: number): Set<PeerId> {
    const fitting = this.workers.filter((worker) => {
      const stages = this.#placed?.stages.filter(({ peers }) => peers.includes(worker.peer)) ?? [];
      const layers = stages.flatMap(({ from, to }) => this.#layers.slice(from, to));
      const bytes = sumOf(layers, 'sourceBytes');
      return bytes * (1 + this.#keptShare + share) <= DISK_SHARE * this.#spaceOn(worker);
    });
    return new Set(fitting.map(({ peer }) => peer));
  }

  /** Reserves space until the run ends, and returns the workers that have it. */
  reserve(share: number): Set<PeerId> {
    const keepers = this.withSpaceFor(share);
    if (keepers.size > 0) this.#keptShare += share;
    return keepers;
  }

  /** Gives up the weights if a worker may need their space for its share of this many bytes. */
  makeSpace(bytes: number): void {
    const all = sumOf(this.#layers, 'sourceBytes');
    // A worker that has kept the blocks of the files needs no more.
    const fitting = this.withSpaceFor(Math.max(0, bytes / all - this.#keptShare));
    if (this.workers.some(({ peer }) => !fitting.has(peer))) this.close(true);
  }

  #speedOf(devices: Devices): number {
    const { layers } = this.#run;
    const cardShare = layers && devices.cards.length > 0 ? this.#ports.findCardShare(layers) : 0;
    return layerSpeed(devices, { cardShare });
  }

  #keptLayers(peer: PeerId): number[] {
    const { plan, layers = [] } = this.#run.followed ?? {};
    return [...layers.keys()].filter((layer) => findHome(plan, layer)?.keeper === peer);
  }

  /** The disk space that a worker offers, less the weights that it keeps for other windows. */
  #spaceOn({ peer, hello }: ConnectedPeer): number {
    const { firstLayer: from = Infinity, layers = [] } = this.work ?? {};
    const others = this.#keptLayers(peer).filter((layer) => layer < from || layer >= layers.length);
    const sizes = others.map((layer) => this.#run.followed?.layers[layer]?.sourceBytes ?? 0);
    return Math.max(0, hello.diskBytes - sizes.reduce((sum, bytes) => sum + bytes, 0));
  }

  #notice({ linkBound = [], tooSlow = [] }: Pick<HomesPlacement, 'linkBound' | 'tooSlow'>): void {
    for (const { peer, hello, link } of this.workers) {
      if (![...linkBound, ...tooSlow].includes(peer) || this.#run.noticed.has(peer)) continue;
      this.#run.noticed.add(peer);
      const why = tooSlow.includes(peer) ? WHY_TOO_SLOW : whyLinkBound(link());
      this.#report({ type: 'notice', text: `${hello.name} gets no layers: ${why}` });
    }
  }
}
