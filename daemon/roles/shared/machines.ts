/**
 * Tracks the machines that work on one run, on the coordinator's side. The first is this one.
 *
 *   connected, disconnected ──▶ onJoined, onLeft      Machine.call ──▶ a method here, or over a link
 *
 * Only these machines can pull anything of the run. Read next: worker/worker.ts, the other end.
 */

import { isOneOf } from '../../../proto/fault.ts';
import { RefusedError } from '../../../proto/peer/peer-faults.ts';
import type { PeerId, Request, ResultOf, RunId } from '../../../proto/peer/peer-messages.ts';
import { isSourceChanged } from '../../../proto/source-changed.ts';
import type { Activity } from '../../core/overview/snapshot.ts';
import type { BlobProvider, CallOptions, ConnectedPeer, Network, Work } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { faultOf, numberFaults } from './faults.ts';
import { isWorking, LOCAL_PEER } from './offers.ts';

interface OpenCall<Asked extends Request> {
  readonly request: Asked;
  /** The latest one. */
  part?: ResultOf<Asked>;
  /** Whether only its results are still needed. */
  isAnswered: boolean;
}

/** A machine for as long as one link lasts. */
export interface Machine<Asked extends Request> {
  readonly peer: PeerId;
  /** Undefined for this machine. */
  readonly connected?: ConnectedPeer;
  /** Aborted when it has left the run, or the run is over. */
  readonly gone: AbortSignal;
  readonly calls: ReadonlySet<OpenCall<Asked>>;
  call(request: Asked, options: CallOptions<Asked> & { signal: AbortSignal }): Promise<unknown>;
  /** Sends the changes that were made to the request of an open call. */
  amend(request: Asked): void;
}

/** What one machine has done for the run, over all its links. */
export interface Share {
  readonly peer: PeerId;
  readonly name: string;
  /** Leases that it got. It has answered fewer if it died, or another machine was faster. */
  leases: number;
  /** Source bytes that it has pulled. */
  sourceBytes: number;
}

interface MachinesParts<Asked extends Request, Counts> {
  /** Undefined if this machine works alone. */
  readonly cluster: { readonly network: Network; readonly run: RunId } | undefined;
  /** Machines that get no more work in this run. */
  readonly expelled: ReadonlySet<PeerId>;
  /** The method of this machine. */
  readonly own: (work: Work<Asked>) => Promise<void>;
  readonly blobs: BlobProvider | undefined;
  /** What else a share counts, at 0. */
  readonly counts: Counts;
  /** Those connected at the start are reported together, so that each gets its share immediately. */
  readonly onJoined: (machines: readonly Machine<Asked>[]) => void;
  readonly onLeft: (peer: PeerId) => void;
  readonly onNotice: (text: string) => void;
  /** Aborted here if the source changes, since workers would ask for its bytes forever. */
  readonly stop: AbortController;
}

export class Machines<Asked extends Request, Counts> {
  readonly #parts: MachinesParts<Asked, Counts>;
  readonly #here = new Map<PeerId, Machine<Asked> & { readonly leave: AbortController }>();
  readonly #shares = new Map<PeerId, Share & Counts>();
  readonly #notices = new Map<string, string>();
  /** Why a machine has refused, until it answers a call. */
  readonly #refusals = new Map<PeerId, string>();
  #stops: (() => void)[] = [];

  constructor(parts: MachinesParts<Asked, Counts>) {
    this.#parts = parts;
    this.#add(LOCAL_PEER, {
      peer: LOCAL_PEER,
      call: (request, { signal, onPart: part = () => undefined, use }) =>
        parts.own({
          caller: LOCAL_PEER,
          request,
          signal,
          part,
          answer: async (made) => use?.(made),
        }),
      // The method has the very same request object.
      amend: () => undefined,
    });
  }

  get here(): ReadonlyMap<PeerId, Machine<Asked>> {
    return this.#here;
  }

  start(): void {
    const { cluster, onJoined } = this.#parts;
    if (cluster !== undefined) {
      this.#stops = [
        cluster.network.serve({
          read: async (to, blob, ...part) =>
            this.#here.has(to.peer) && blob.run === cluster.run
              ? this.#readBlob(to, blob, ...part)
              : undefined,
          sent: (to, blob, bytes) => {
            if (blob.kind === 'source') this.share(to.peer).sourceBytes += bytes;
          },
        }),
        cluster.network.listen({
          connected: (peer) => this.join(peer),
          disconnected: (peer) => this.drop(peer),
        }),
      ];
    }
    onJoined([...this.#here.values()]);
  }

  /** @param isSealed whether nobody will need the source again; undefined if the run continues */
  stop(isSealed: boolean | undefined): void {
    const { cluster } = this.#parts;
    for (const stop of this.#stops.splice(0)) stop();
    for (const { peer, connected, leave } of this.#here.values()) {
      if (connected && isSealed !== undefined)
        cluster?.network.amend(peer, { kind: 'run', run: cluster.run, isSealed });
      leave.abort();
    }
  }

  /** If the machine is here already, it loses all its work first. */
  join(connected: ConnectedPeer): void {
    const { cluster, expelled, onJoined } = this.#parts;
    const { peer, hello } = connected;
    if (cluster === undefined || !isWorking(connected) || expelled.has(peer)) return;
    this.drop(peer);
    const { network, run } = cluster;
    const machine = this.#add(hello.name, {
      peer,
      connected,
      call: (request, options) => network.call(peer, request, options),
      amend: (request) => network.amend(peer, request),
    });
    // Leases work without it, only slower.
    network.call(peer, { kind: 'run', run }, { signal: machine.gone }).catch(() => undefined);
    if (this.#stops.length > 0) onJoined([machine]);
  }

  drop(peer: PeerId): void {
    this.#here.get(peer)?.leave.abort();
    if (this.#here.delete(peer)) this.#parts.onLeft(peer);
  }

  share(peer: PeerId): Share & Counts {
    const share = this.#shares.get(peer);
    assert(share !== undefined, 'the machine has joined the run');
    return share;
  }

  /** What each machine does. @param ofStage knows it, unless a machine has refused or is expelled */
  activities(
    ofStage: (peer: PeerId, calls: readonly OpenCall<Asked>[]) => Activity,
  ): Map<PeerId, Activity> {
    const activities = new Map<PeerId, Activity>();
    for (const { peer, calls } of this.#here.values()) {
      const refusal = calls.size === 0 ? this.#refusals.get(peer) : undefined;
      activities.set(
        peer,
        refusal === undefined ? ofStage(peer, [...calls]) : { waitsFor: refusal },
      );
    }
    for (const peer of this.#parts.expelled)
      activities.set(peer, {
        waitsFor: 'computed wrong blocks and gets no more work in this run',
      });
    return activities;
  }

  /** The shares of the other machines. */
  shares(): (Share & Counts)[] {
    return [...this.#shares.values()].slice(1).map((share) => ({ ...share }));
  }

  /**
   * Reports why a call has failed, once for each reason: the machine is asked again later.
   * @throws if another machine would not succeed either: a fault of the source, or of this machine
   */
  refused(peer: PeerId, what: string, error: unknown): void {
    if (!(error instanceof RefusedError)) throw error;
    if (error.fault && isOneOf(error.fault, Object.values(numberFaults)))
      throw faultOf(error.fault);
    this.#refusals.set(peer, `${what}: ${error.message}`);
    if (this.#notices.get(`${peer} ${what}`) !== error.message)
      this.#notice(peer, what, error.message);
  }

  /** Reports once that a machine cannot download its part itself. */
  detour(peer: PeerId, why: string | undefined): void {
    const what = 'receives its part of the source from this machine';
    if (why !== undefined && !this.#notices.has(`${peer} ${what}`)) this.#notice(peer, what, why);
  }

  async #readBlob(...pull: Parameters<BlobProvider['read']>): Promise<Uint8Array | undefined> {
    const { blobs, stop } = this.#parts;
    try {
      return await blobs?.read(...pull);
    } catch (error) {
      if (!isSourceChanged(error)) throw error;
      stop.abort(error);
      return undefined;
    }
  }

  #notice(peer: PeerId, what: string, why: string): void {
    this.#notices.set(`${peer} ${what}`, why);
    this.#parts.onNotice(`${this.share(peer).name} ${what}: ${why}`);
  }

  #add(name: string, joining: Omit<Machine<Asked>, 'gone' | 'calls'>): Machine<Asked> {
    const { peer } = joining;
    const leave = new AbortController();
    const calls = new Set<OpenCall<Asked>>();
    const call: Machine<Asked>['call'] = (request, options) => {
      const open: OpenCall<Asked> = { request, isAnswered: false };
      calls.add(open);
      const use: typeof options.use = (answer) => {
        open.isAnswered = true;
        this.#refusals.delete(peer);
        return options.use?.(answer);
      };
      const onPart: typeof options.onPart = (part) => {
        open.part = part;
        options.onPart?.(part);
      };
      const called = joining.call(request, { ...options, use, onPart });
      const close = (): boolean => calls.delete(open);
      called.then(close, close);
      return called;
    };
    const machine = { ...joining, call, calls, leave, gone: leave.signal };
    this.#refusals.delete(peer);
    const share = { peer, name, leases: 0, sourceBytes: 0, ...this.#parts.counts };
    this.#shares.set(peer, this.#shares.get(peer) ?? share);
    this.#here.set(peer, machine);
    return machine;
  }
}

/** One share for each machine, with the sums of its counts. */
export function addShares<Counted extends Share>(shares: readonly Counted[]): Counted[] {
  const totals = new Map<PeerId, Counted>();
  for (const share of shares) {
    const before = new Map(Object.entries(totals.get(share.peer) ?? {}));
    const counts = Object.entries(share).flatMap(([key, count]) =>
      typeof count === 'number' ? [[key, count + Number(before.get(key) ?? 0)]] : [],
    );
    totals.set(share.peer, { ...share, ...Object.fromEntries(counts) });
  }
  return [...totals.values()];
}

/** The bytes of a pull from a blob in memory; undefined if the blob has another length. */
export function partOf(
  whole: Uint8Array | undefined,
  total: number,
  offset: number,
  bytes: number,
): Uint8Array | undefined {
  return whole?.length === total ? whole.subarray(offset, offset + bytes) : undefined;
}
