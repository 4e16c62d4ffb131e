/**
 * Quantize workers: gives tasks to the workers of a run, and receives their answers.
 *
 *   lease, release ──▶ QuantizeWorkers ──▶ messages ──▶ lease-holder.ts on other machines
 *   joined, left, answers ◀── QuantizeWorkers ◀── messages, pulls of source leaves
 *
 * A machine can pull only source bytes and weights that this run has leased. Read next:
 * run-workers.ts, which knows the workers.
 */

import type {
  BlobName,
  LeaseAnswer,
  PeerId,
  PeerMessage,
  SourceOrigin,
} from '../../../proto/peer-messages.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { numberBytes } from '../../core/importance/weights.ts';
import type { TaskExtentIndex } from '../../core/plan/extent-list.ts';
import { type FilePiece, pieceKey } from '../../core/plan/file-segments.ts';
import { leaseOf } from '../../core/plan/leased-task.ts';
import { digestOf, type Plan, type Weights } from '../../core/plan/plan.ts';
import type { ConnectedPeer, Source } from '../../ports.ts';
import type { LeafDigests } from '../proof/leaf-digests.ts';
import { type RunParts, type RunWorker, RunWorkers, type Share } from '../shared/run-workers.ts';
import { Unacked } from '../shared/unacked.ts';

interface QuantizeWorkersParts extends RunParts {
  readonly plan: Plan;
  readonly source: Pick<Source, 'read'>;
  readonly leaves: LeafDigests;
  /** The repository, if machines download their parts themselves. */
  readonly origin?: SourceOrigin | undefined;
  /** By output of the plan: the machine that writes it now. */
  readonly assemblers: readonly { readonly peer: PeerId | undefined }[];
  /** If there is an origin: the leaves of a piece that this machine stores for all. */
  readonly kept?: (piece: FilePiece) => Promise<readonly Uint8Array[] | undefined>;
  readonly onAnswer: (from: PeerId, answer: LeaseAnswer) => void;
  readonly onFailure: (error: unknown) => void;
}

export interface PeerShare extends Share {
  tasks: number;
  units: number;
  /** Bytes of extents that it has made. */
  resultBytes: number;
}

interface QuantizeWorker extends RunWorker {
  readonly share: PeerShare;
  readonly leases: Unacked<readonly TaskExtentIndex[]>;
}

const REOPEN_MS = 60_000;

export class QuantizeWorkers extends RunWorkers<QuantizeWorkersParts, QuantizeWorker> {
  /** Digests of the leaves of each range, by task. */
  readonly #leaves = new Map<number, Promise<Uint8Array[][]>>();
  /** Ranges that have been leased and may be pulled: file and offset. */
  readonly #ranges = new Map<string, { file: string; offset: number }>();
  readonly #weights = new Map<string, Weights>();

  constructor(parts: QuantizeWorkersParts) {
    super(parts);
    for (const { importance } of parts.plan.tasks) {
      if (importance !== undefined) this.#weights.set(hex(importance.digest), importance);
    }
  }

  protected override join(peer: ConnectedPeer, before: QuantizeWorker | undefined): QuantizeWorker {
    const { clock, onFailure } = this.parts;
    const share = before?.share ?? {
      peer: peer.peer,
      name: peer.hello.name,
      ...{ leases: 0, tasks: 0, units: 0, sourceBytes: 0, resultBytes: 0 },
    };
    const leases: QuantizeWorker['leases'] = new Unacked(clock, (extents, task) => {
      const isWanted = (): boolean => leases.contents.get(task) === extents;
      this.#send(peer.peer, task, extents, isWanted).catch(onFailure);
    });
    return { peer, share, leases, isHere: true, openedMs: 0 };
  }

  /** A machine that has downloaded pieces is asked about them even after its last lease. */
  protected override reopenMs({ leases }: QuantizeWorker): number {
    const isNeeded = leases.contents.size > 0 || this.parts.origin !== undefined;
    return isNeeded ? REOPEN_MS : Number.POSITIVE_INFINITY;
  }

  protected override hear({ peer, leases }: QuantizeWorker, message: PeerMessage): void {
    if (message.kind === 'working') for (const task of message.tasks) leases.heartbeat(task);
    if (message.kind === 'answer') this.parts.onAnswer(peer.peer, message);
  }

  lease(peer: PeerId, task: number, extents: readonly TaskExtentIndex[]): void {
    const worker = this.workers.get(peer);
    if (worker === undefined) return;
    worker.share.leases++;
    worker.leases.send(task, extents);
  }

  /** Ends a lease: the peer can forget its results, or stop. */
  release(peer: PeerId, task: number): void {
    const { network, run } = this.parts;
    this.workers.get(peer)?.leases.ack(task);
    network.send(peer, { kind: 'kept', run, tasks: [task] });
  }

  releaseAll(peer: PeerId): void {
    for (const task of [...(this.workers.get(peer)?.leases.contents.keys() ?? [])])
      this.release(peer, task);
  }

  /** The connected workers by name. */
  here(): ReadonlyMap<PeerId, string> {
    const workers = [...this.workers].filter(([, { isHere }]) => isHere);
    return new Map(workers.map(([peer, { share }]) => [peer, share.name]));
  }

  /** @param isWanted whether the lease is neither answered nor released */
  async #send(
    peer: PeerId,
    task: number,
    extents: readonly TaskExtentIndex[],
    isWanted: () => boolean,
  ): Promise<void> {
    const { plan, network, run, origin } = this.parts;
    const leaves = await this.#leavesOf(task);
    if (!isWanted()) return;
    network.send(
      peer,
      leaseOf(plan, task, extents, {
        ...{ run, sources: [network.self], leaves, origin },
        assemblers: this.#assemblersOf(peer, task, extents),
      }),
    );
  }

  /** The machines that write these extents, without their maker. */
  #assemblersOf(maker: PeerId, task: number, extents: readonly TaskExtentIndex[]): PeerId[] {
    const { plan, assemblers } = this.parts;
    const peers = new Set<PeerId>();
    for (const extent of extents) {
      for (const { output } of plan.tasks[task]?.extents[extent]?.placements ?? []) {
        const peer = assemblers[output]?.peer;
        if (peer !== undefined && peer !== maker) peers.add(peer);
      }
    }
    return [...peers];
  }

  #leavesOf(index: number): Promise<Uint8Array[][]> {
    const known = this.#leaves.get(index);
    if (known !== undefined) return known;
    const leaves = this.#hashTask(index);
    this.#leaves.set(index, leaves);
    return leaves;
  }

  async #hashTask(index: number): Promise<Uint8Array[][]> {
    const { plan, origin, kept } = this.parts;
    const digests: Uint8Array[][] = [];
    for (const { file, offset, bytes } of plan.tasks[index]?.group.ranges ?? []) {
      const fileDigest = digestOf(plan.fileDigests, file);
      const piece = { file, fileDigest, offset, bytes };
      const leaves = origin === undefined ? this.parts.leaves.of(piece) : kept?.(piece);
      digests.push([...((await leaves) ?? [])]);
      this.#ranges.set(pieceKey({ fileDigest, offset, bytes }), { file, offset });
    }
    return digests;
  }

  protected override async read(
    _: QuantizeWorker,
    blob: BlobName,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined> {
    if (blob.kind === 'source') return await this.#readSource(blob, offset, bytes);
    if (blob.kind !== 'importance') return undefined;
    const weights = this.#weights.get(hex(blob.digest));
    if (weights === undefined || weights.values.byteLength !== blob.bytes) return undefined;
    return numberBytes(weights.values).subarray(offset, offset + bytes);
  }

  async #readSource(
    blob: Extract<BlobName, { kind: 'source' }>,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined> {
    const range = this.#ranges.get(pieceKey(blob));
    if (range === undefined) return undefined;
    const into = new Uint8Array(bytes);
    await this.parts.source.read(range.file, range.offset + offset, into);
    return into;
  }
}
