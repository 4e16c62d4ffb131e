/**
 * Decides which peer runs which layers over which group of chunks, without IO.
 *
 *   event + time ──▶ step ──▶ effects
 *
 * A lease covers consecutive layers of one stage for one group. It is given as soon as its input activations
 * exist or are being computed: a group's chunks pass from peer to peer one by one. After every event, the
 * stored sums and the existing activations alone decide what must run, so that losses in any order end in the
 * same sums. Read next: group-progress.ts (what must still run), stages.ts (on which peer), throughput.ts (who
 * is slower than offered), measurement-events.ts.
 */

import { assert } from '../../util/assert.ts';
import { activationInputs, GroupProgress, type LayerRange, type Lease } from './group-progress.ts';
import type {
  MeasurementEffect,
  MeasurementEvent,
  MeasurementPlan,
  MeasuringPeer,
  PeerId,
} from './measurement-events.ts';
import { freest, isUsable, type Peer } from './measuring-peer.ts';
import { withOutputLayer, withoutOutputLayer } from './output-layer.ts';
import { PeerBackoff } from './peer-backoff.ts';
import { Placing } from './placing.ts';
import { isSamePlacement, type Stage } from './stages.ts';
import { Throughputs } from './throughput.ts';
import type { LinkSpeed } from './transfer-time.ts';

// While the coordinator receives the sums of one group, another may start.
const GROUPS_BEYOND_LEASES = 1;
// The cause, such as a broken link to the stage before it, may have passed by then.
const CLOSED_MS = 10_000;
// Most broken links work again by then, and the peer still has its weights.
const AWAY_MS = 5000;
// With fewer groups left for each peer, moving weights costs more time than new stages save.
const GROUPS_WORTH_MOVING = 2;

export class Measurement {
  readonly #plan: MeasurementPlan;
  /** Where the layers end that really run: see output-layer.ts. */
  readonly #endLayer: number;
  readonly #groups: GroupProgress[] = [];
  /** By layer: how many groups lack its sums. */
  readonly #lacking: number[];
  readonly #results: readonly number[];
  readonly #peers = new Map<PeerId, Peer>();
  /** Peers that have left and may return before others get their stages. */
  readonly #away = new Map<PeerId, { readonly peer: Peer; readonly untilMs: number }>();
  /** Layers that each peer had leases for, so that it has their weights, also after it left. */
  readonly #held = new Map<PeerId, Set<number>>();
  /** Every lease ever given, by number: answers may come late. */
  readonly #leases: Lease[] = [];
  readonly #touched = new Set<number>();
  readonly #paces: Throughputs;
  readonly #backoff = new PeerBackoff();
  readonly #placing: Placing;
  #effects: MeasurementEffect[] = [];
  #offloaded: readonly number[] = [];
  #nowMs = 0;
  #hasBegun = false;
  #isFinished = false;

  constructor(window: MeasurementPlan) {
    const plan = window.storesOutput ? withOutputLayer(window) : window;
    this.#plan = plan;
    this.#endLayer = window.layers.length;
    this.#paces = new Throughputs(plan.layers, plan.positions);
    this.#placing = new Placing(plan);
    this.#lacking = plan.layers.map(() => 0);
    this.#results = plan.results ?? [...plan.layers.keys()];
    this.#addGroups(plan.groups);
  }

  /** @param nowMs milliseconds of a monotonic clock */
  step(event: MeasurementEvent, nowMs: number): MeasurementEffect[] {
    this.#nowMs = nowMs;
    this.#effects = [];
    const before = this.stages;
    this.#take(event);
    if (!isSamePlacement(before, this.stages))
      this.#effects.push({ kind: 'placed', stages: this.stages });
    for (const group of this.#touched) this.#tidy(this.#group(group));
    this.#assign();
    for (const group of this.#touched) {
      for (const { peer, lease, inputs } of this.#group(group).rerouted()) {
        this.#effects.push({ kind: 'inputs', peer, lease, inputs: activationInputs(inputs) });
      }
    }
    this.#touched.clear();
    this.#end();
    return this.#effects;
  }

  get stages(): readonly Stage[] {
    return this.#placing.all.map((stage) => ({ ...stage, to: Math.min(stage.to, this.#endLayer) }));
  }

  /** The layers that each peer has the weights of, also of peers that have left. */
  get holds(): ReadonlyMap<PeerId, ReadonlySet<number>> {
    return this.#held;
  }

  /** Excluded chunks of a group by index in it, ascending. */
  excluded(group: number): readonly number[] {
    return this.#group(group).excluded;
  }

  /** The groups of which nothing is started, stored or excluded. */
  get untouched(): number[] {
    return this.#groups.flatMap((group, index) => {
      const isBegun = !group.isFresh || this.#results.some((layer) => group.hasStored(layer));
      return isBegun || group.excluded.length > 0 ? [] : index;
    });
  }

  /** Pairs of layer and group whose sums are not stored. */
  get missing(): number {
    return this.#lacking.reduce((sum, groups) => sum + groups, 0);
  }

  /** Whether all groups have passed the layer. */
  isLayerDone(layer: number): boolean {
    return this.#lacking[layer] === 0;
  }

  progressOf(group: number): Pick<GroupProgress, 'isComplete' | 'hasStored'> {
    return this.#group(group);
  }

  get paces(): Pick<Throughputs, 'factor' | 'factorAfterWindow'> {
    return this.#paces;
  }

  #take(event: MeasurementEvent): void {
    switch (event.kind) {
      case 'peers-joined':
        for (const peer of event.peers) this.#addPeer(peer);
        this.#placeIfWorth();
        break;
      case 'peer-left':
        this.#leave(event.peer);
        break;
      case 'sums-stored':
        this.#store(event.layer, event.group, event.excluded);
        break;
      case 'output-stored':
        this.#store(this.#endLayer, event.group, event.excluded);
        break;
      case 'sums-lost':
        if (this.#group(event.group).lose(event.layer)) this.#reopen(event.layer);
        this.#touched.add(event.group);
        break;
      case 'stage-done':
        this.#done(event.peer, event.lease, event.computeMs ?? 0);
        break;
      case 'declined':
        this.#declined(event.peer, event.lease);
        break;
      case 'bad-chunks':
        this.#exclude(event.group, event.chunks);
        break;
      case 'link-measured':
        this.#relink(event.peer, event.link);
        break;
      case 'more-groups':
        this.#addGroups(event.groups);
        this.#placeIfWorth();
        break;
      case 'groups-lent':
        this.#offloaded = event.groups;
        break;
      case 'tick':
        this.#openAgain();
        this.#giveUpAway();
    }
  }

  #addGroups(groups: readonly number[]): void {
    for (const chunks of groups) {
      assert(chunks > 0, 'a group has no chunks');
      this.#groups.push(
        new GroupProgress(chunks, this.#lacking.length, this.#results, this.#plan.firstLayer),
      );
      for (const layer of this.#results) this.#reopen(layer);
    }
  }

  #addPeer(offer: MeasuringPeer): void {
    // A peer that joins again without having left has lost its leases.
    this.#dropPeer(offer.peer);
    this.#away.delete(offer.peer);
    this.#placing.drop(offer.peer);
    this.#peers.set(offer.peer, this.#backoff.onRejoin(offer, this.#nowMs));
    const held = this.#held.get(offer.peer) ?? new Set();
    for (const layer of offer.holds ?? []) held.add(layer);
    this.#held.set(offer.peer, held);
  }

  #dropPeer(id: PeerId): void {
    for (const lease of this.#leases) {
      if (lease.peer === id && lease.phase !== 'lost') this.#close(lease, 'lost');
    }
    this.#peers.delete(id);
    this.#paces.forget(id);
  }

  /** Its work is lost at once, its stage only if it stays offline: moving weights is expensive. */
  #leave(id: PeerId): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    const isBroken = this.#backoff.left(peer);
    if (isBroken) this.#effects.push({ kind: 'broken', peer: id });
    this.#dropPeer(id);
    this.#away.set(id, { peer, untilMs: this.#nowMs + (isBroken ? 0 : AWAY_MS) });
    if (isBroken) this.#giveUpAway();
  }

  #giveUpAway(): void {
    const gone = [...this.#away].filter(([, { untilMs }]) => this.#nowMs >= untilMs);
    for (const [id] of gone) {
      this.#away.delete(id);
      this.#placing.drop(id);
    }
    if (gone.length > 0) this.#placeIfWorth();
  }

  /** With another link its share changes, and others take over what it has started. */
  #relink(id: PeerId, link: LinkSpeed): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    peer.link = link;
    // The weights that it was told to fetch may still be on their way.
    const hasRun = this.#leases.some((lease) => lease.peer === id && lease.phase === 'done');
    if (!hasRun) this.#held.get(id)?.clear();
    this.#placeIfWorth();
    for (const lease of this.#open) {
      const isItsOwn = this.#takersOf(lease).includes(id);
      if (lease.peer === id && !lease.hasState && !isItsOwn) this.#cancel(lease);
    }
  }

  /** Peers that now have some of the lease's layers. */
  #takersOf(lease: Lease): PeerId[] {
    const stages = this.stages.filter(({ from, to }) => from < lease.to && to > lease.from);
    return stages.flatMap(({ peers }) => peers);
  }

  /** Ends a lease; `lost` also drops its results. */
  #close(lease: Lease, phase: 'done' | 'over' | 'lost'): void {
    const group = this.#group(lease.group);
    this.#peers.get(lease.peer)?.running.delete(lease);
    lease.phase = phase;
    lease.hasState = phase === 'done' && lease.leavesState;
    if (phase !== 'done') group.leases = group.leases.filter((other) => other !== lease);
    this.#touched.add(lease.group);
  }

  #store(layer: number, index: number, excluded: readonly number[]): void {
    const group = this.#group(index);
    assert(layer >= 0 && layer < this.#lacking.length, `there is no layer ${layer}`);
    if (excluded.join() !== group.excluded.join() || !group.store(layer)) return;
    this.#lacking[layer] = (this.#lacking[layer] ?? 0) - 1;
    this.#touched.add(index);
  }

  #done(id: PeerId, number: number, computeMs: number): void {
    const lease = this.#leases[number];
    if (lease?.peer !== id || lease.phase === 'done') return;
    const group = this.#group(lease.group);
    // The answer is about other chunks, or from a peer that left meanwhile and may have lost the results.
    if (lease.phase === 'lost' || lease.excluded !== group.excluded.length) {
      this.#release(lease);
      return;
    }
    if (lease.phase === 'over') group.leases.push(lease);
    this.#close(lease, 'done');
    this.#hasBegun = true;
    this.#backoff.onSuccess(id);
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    // It may have declined another lease meanwhile, and lost its stage by that.
    const hasReturned = !isUsable(peer);
    peer.declines = 0;
    if (hasReturned && isUsable(peer)) this.#placeIfWorth();
    this.#paces.ran(lease, group.chunks, computeMs);
    const judged = this.#paces.judge(this.#peers.values(), (each) =>
      this.stages.some(({ peers }) => peers.includes(each)),
    );
    const slowest = Math.min(1, ...judged.map((each) => this.#paces.factor(each)));
    if (judged.length > 0) this.#placeIfWorth(slowest);
    for (const each of judged) this.#relieve(each);
  }

  /** Gives the leases of a slow peer to others that have its layers by now. */
  #relieve(id: PeerId): void {
    if (!this.#paces.isSlow(id)) return;
    this.#effects.push({ kind: 'slow', peer: id, times: 1 / this.#paces.factor(id) });
    for (const lease of this.#peers.get(id)?.running ?? []) {
      const takers = this.#takersOf(lease).filter((peer) => !this.#placing.isWhole(peer));
      if (!takers.every((peer) => this.#paces.isSlow(peer))) this.#cancel(lease);
    }
  }

  #declined(id: PeerId, number: number): void {
    const lease = this.#leases[number];
    const peer = this.#peers.get(id);
    if (lease?.peer !== id || peer === undefined || lease.phase !== 'running') return;
    this.#close(lease, 'over');
    peer.closedUntilMs = this.#nowMs + CLOSED_MS;
    peer.declines++;
    if (!isUsable(peer)) this.#placeIfWorth();
  }

  #openAgain(): void {
    let hasReturned = false;
    for (const peer of this.#peers.values()) {
      if (!this.#backoff.mayReturn(peer, this.#nowMs, this.#peers.values())) continue;
      hasReturned ||= !isUsable(peer);
      peer.closedUntilMs = 0;
    }
    if (hasReturned) this.#placeIfWorth();
  }

  #exclude(index: number, chunks: readonly number[]): void {
    const group = this.#group(index);
    const stored = this.#results.filter((layer) => group.hasStored(layer));
    if (!group.exclude(chunks)) return;
    for (const layer of stored) this.#reopen(layer);
    for (const lease of group.leases) {
      if (lease.phase === 'running') this.#cancel(lease);
      else if (lease.hasState) this.#release(lease);
    }
    group.leases = [];
    if (group.isEmpty) for (const layer of this.#results) this.#store(layer, index, group.excluded);
    this.#placeIfWorth();
  }

  /** One more group lacks the layer's sums. */
  #reopen(layer: number): void {
    this.#lacking[layer] = (this.#lacking[layer] ?? 0) + 1;
    this.#isFinished = false;
  }

  /**
   * Recomputes the placement if a layer has no peer, or if enough groups are left: fewer are enough if a peer
   * is slow.
   */
  #placeIfWorth(slowest = 1): void {
    const open = this.#groups.filter(({ isComplete }) => !isComplete);
    if (open.length === 0) return;
    const away = [...this.#away.values()].map(({ peer }) => peer);
    const usable = [...this.#peers.values(), ...away].filter(isUsable);
    const ids = new Set(usable.map(({ peer }) => peer));
    const isWorth = open.length >= slowest * GROUPS_WORTH_MOVING * usable.length;
    if (this.#placing.isServedBy(ids) && this.#hasBegun && !isWorth) return;
    const peers = usable.map((peer) => ({
      ...peer,
      speed: peer.speed * this.#paces.factor(peer.peer),
      holds: (layer: number) => this.#held.get(peer.peer)?.has(layer) === true,
    }));
    this.#effects.push(...this.#placing.place(peers, open));
  }

  /** Ends leases that are no longer needed, and releases their activations. */
  #tidy(group: GroupProgress): void {
    for (let lease = group.useless(); lease !== undefined; lease = group.useless()) {
      this.#cancel(lease);
    }
    for (const lease of group.unneeded()) this.#release(lease);
    group.prune();
  }

  #cancel(lease: Lease): void {
    this.#effects.push({ kind: 'cancel', peer: lease.peer, lease: lease.lease });
    this.#close(lease, 'over');
  }

  #release(lease: Lease): void {
    lease.hasState = false;
    if (!lease.leavesState || !this.#peers.has(lease.peer)) return;
    const { peer, lease: number, group, to: boundary } = lease;
    this.#effects.push({ kind: 'release', peer, lease: number, group, boundary });
  }

  /** In ascending order of the groups, so that the first ones finish before the last ones start. */
  #assign(): void {
    const staged = new Set(this.stages.flatMap(({ peers }) => peers));
    let begun = this.#groups.filter(({ leases }) => leases.length > 0).length;
    const leasesMax = [...staged].map((id) => this.#peers.get(id)?.leasesMax ?? 0);
    const begunMax = leasesMax.reduce((sum, leases) => sum + leases + GROUPS_BEYOND_LEASES, 0);
    let fresh = this.#groups.filter(({ isFresh }) => isFresh).length;
    const offloaded = this.#offloaded.filter((index) => this.#group(index).isFresh);
    // Nobody waits for a guest: the last group that was offloaded is the furthest from done.
    if (offloaded.length === fresh) offloaded.pop();
    let isFull = false;
    [...this.#groups.entries()]
      .filter(([index]) => !offloaded.includes(index))
      .forEach(([index, group]) => {
        const { isFresh, isComplete } = group;
        const taker = isFresh
          ? this.#placing.takerOf(fresh - 1, (id) => this.#isIdle(id))
          : undefined;
        if (isComplete || (isFresh && taker === undefined && (isFull || begun >= begunMax))) return;
        const stages = taker === undefined ? this.#placing.stages : [taker];
        for (const range of group.ranges(stages)) this.#give(index, group, range);
        if (!isFresh) return;
        // All fresh groups start at the same stage: if one finds no peer there, none does.
        if (group.isFresh) {
          isFull = true;
          return;
        }
        begun++;
        fresh--;
      });
    if (fresh === 0) this.#takeBack();
  }

  /** It runs nothing, and sends the sums of one group at most. */
  #isIdle(id: PeerId): boolean {
    const peer = this.#peers.get(id);
    if (peer?.running.size !== 0 || peer.closedUntilMs > 0 || this.#paces.isSlow(id)) return false;
    return this.#open.filter((lease) => lease.peer === id).length <= 1;
  }

  /** Leases that run, or whose results are still wanted. */
  get #open(): Lease[] {
    return this.#groups.flatMap(({ leases }) => leases);
  }

  /** If the stages only wait for a whole group on a machine across the internet, they run it themselves. */
  #takeBack(): void {
    const last = this.#open.at(-1);
    const isWaiting = this.#open.every(({ peer }) => this.#placing.isWhole(peer));
    if (last === undefined || !isWaiting || !this.#placing.isServedBy(this.#peers)) return;
    this.#cancel(last);
    const group = this.#group(last.group);
    for (const range of group.ranges(this.#placing.stages)) this.#give(last.group, group, range);
  }

  #give(index: number, group: GroupProgress, range: LayerRange): void {
    if (!group.isLive(range.from)) return;
    const inputs = group.sources(range.from);
    const peer = this.#choose(index, range, inputs);
    if (peer === undefined) return;
    const { from, to } = range;
    const work = {
      lease: this.#leases.length,
      peer: peer.peer,
      group: index,
      from,
      to,
      collect: group.uncollected(from, to),
      leavesState: to < this.#lacking.length && this.#plan.mayCut(to),
    };
    const excluded = group.excluded.length;
    const lease: Lease = { ...work, excluded, phase: 'running', hasState: false, inputs };
    this.#leases.push(lease);
    group.leases.push(lease);
    peer.running.add(lease);
    this.#touched.add(index);
    const given = { ...work, excluded: group.excluded, inputs: activationInputs(inputs) };
    const effect = withoutOutputLayer(given, this.#endLayer);
    for (let layer = from; layer < effect.to; layer++) this.#held.get(peer.peer)?.add(layer);
    this.#effects.push(effect);
  }

  /** Among the stage's peers the one with the fewest leases, then one that has the input itself. */
  #choose(group: number, { from, stage }: LayerRange, inputs: readonly Lease[]): Peer | undefined {
    const open = stage.peers.flatMap((id) => {
      const peer = this.#peers.get(id);
      return peer === undefined || peer.closedUntilMs > 0 ? [] : [peer];
    });
    // A slow peer would still run its lease after the others have finished all the rest.
    const prompt = open.filter(({ peer }) => !this.#paces.isSlow(peer));
    const best = freest(prompt.length > 0 ? prompt : open, inputs);
    if (best !== undefined) return best;
    // A lease that waits for missing activations must yield to the one that computes them.
    const starved = open
      .flatMap(({ running }) => [...running])
      .filter((lease) => lease.group > group || (lease.group === group && lease.from > from))
      .filter((lease) => this.#group(lease.group).isStarved(lease))
      .sort((a, b) => b.group - a.group || b.from - a.from)[0];
    if (starved === undefined) return undefined;
    this.#cancel(starved);
    return this.#peers.get(starved.peer);
  }

  #end(): void {
    if (this.#isFinished || this.#lacking.some((groups) => groups > 0)) return;
    this.#isFinished = true;
    this.#effects.push({ kind: 'finished' });
  }

  #group(index: number): GroupProgress {
    const group = this.#groups[index];
    assert(group !== undefined, `there is no group ${index}`);
    return group;
  }
}
