/**
 * Keeps the current stages, and reports when they change.
 *
 *   peers + what is left ──▶ placeHomes ──▶ stages, takers of whole groups, effects
 *                                                                  (read next: measurement.ts)
 */

import { placeHomes } from './homes.ts';
import type { MeasurementEffect, MeasurementPlan, PeerId } from './measurement-events.ts';
import {
  type Stage,
  type StagePeer,
  type UnplacedLayers,
  type WholeTaker,
  withoutPeer,
} from './stages.ts';

export class Placing {
  readonly #plan: MeasurementPlan;
  stages: readonly Stage[] = [];
  /** Machines across the internet that run whole groups beside the stages. */
  whole: readonly WholeTaker[] = [];
  #unplaced: UnplacedLayers | undefined;
  #hasHadPeers = false;
  /** The stages to begin with, until they are used. */
  #homes: readonly Stage[] | undefined;
  /** What machines across the internet were last told. */
  readonly #lastRole = new Map<PeerId, 'groups' | 'layers' | 'nothing'>();

  constructor(plan: MeasurementPlan) {
    this.#plan = plan;
    this.#homes = plan.homes;
  }

  /** Includes each machine that runs whole groups, as a stage of all layers. */
  get all(): readonly Stage[] {
    const peers = this.whole.map(({ peer }) => peer);
    return peers.length === 0 ? this.stages : [...this.stages, this.#wholeStage(peers)];
  }

  #wholeStage(peers: readonly PeerId[]): Stage {
    return { from: this.#plan.firstLayer ?? 0, to: this.#plan.layers.length, peers };
  }

  /** Whether every layer has at least one of these peers. */
  isServedBy(peers: Pick<ReadonlySet<PeerId>, 'has'>): boolean {
    return (
      this.stages.at(-1)?.to === this.#plan.layers.length &&
      this.stages.every((stage) => stage.peers.some((peer) => peers.has(peer)))
    );
  }

  isWhole(id: PeerId): boolean {
    return this.whole.some(({ peer }) => peer === id);
  }

  drop(id: PeerId): void {
    this.stages = withoutPeer(this.stages, id);
    this.whole = this.whole.filter(({ peer }) => peer !== id);
  }

  /** The first free machine that finishes a whole group before the stages have run `others`. */
  takerOf(others: number, isFree: (peer: PeerId) => boolean): Stage | undefined {
    const taker = this.whole.find(({ peer, lag }) => lag <= others && isFree(peer));
    return taker && this.#wholeStage([taker.peer]);
  }

  /** @param open groups that lack sums */
  place(
    peers: readonly StagePeer[],
    open: readonly { readonly chunks: number }[],
  ): MeasurementEffect[] {
    this.#hasHadPeers ||= peers.length > 0;
    // Before the first peers have joined, unplaced layers say nothing about their disks.
    if (!this.#hasHadPeers) return [];
    const { positions = 1 } = this.#plan;
    const tokens = positions * open.reduce((sum, { chunks }) => sum + chunks, 0);
    const left = { groups: open.length, tokens };
    const isHere = (id: PeerId): boolean => peers.some(({ peer }) => peer === id);
    const homes = this.#homes?.every((home) => home.peers.every(isHere)) ? this.#homes : undefined;
    if (peers.length > 0) this.#homes = undefined;
    const { stages, whole, unplaced } = placeHomes({ ...this.#plan, peers, left, homes });
    const effects: MeasurementEffect[] = [];
    if (unplaced?.from !== this.#unplaced?.from && unplaced !== undefined) {
      effects.push({ kind: 'stuck', ...unplaced });
    }
    this.stages = stages;
    this.whole = whole;
    this.#unplaced = unplaced;
    return [...effects, ...peers.flatMap((peer) => this.#reportRemote(peer))];
  }

  #reportRemote({ peer, speed, link, spaceBytes }: StagePeer): MeasurementEffect[] {
    const hasSpace = this.#plan.layers.some(({ sourceBytes }) => sourceBytes <= spaceBytes);
    if (link === undefined || speed === 0 || !hasSpace) return [];
    const isStaged = this.stages.some(({ peers }) => peers.includes(peer));
    const gets = isStaged ? 'layers' : this.isWhole(peer) ? 'groups' : 'nothing';
    if (this.#lastRole.get(peer) === gets) return [];
    this.#lastRole.set(peer, gets);
    return [{ kind: 'far', peer, gets, link }];
  }
}
