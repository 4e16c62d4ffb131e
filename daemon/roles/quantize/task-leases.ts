/** Describes tasks to another machine, and serves the bytes that they need. */

import type { BlobName, Lease, LeasedTask, PeerId } from '../../../proto/peer/peer-messages.ts';
import { numberBytes } from '../../core/importance/weights.ts';
import { type FilePiece, pieceKey, taskPieces } from '../../core/plan/file-segments.ts';
import { keptExtents } from '../../core/plan/kept-blocks.ts';
import { listInlineVectors, listVectors } from '../../core/plan/lease-batches.ts';
import { describeTask, leaseOf, type WantedTask } from '../../core/plan/leased-task.ts';
import type { BlobProvider } from '../../ports/index.ts';
import { allocateUncleared } from '../../util/allocate.ts';
import { FragmentDigests } from '../proof/fragment-digests.ts';
import { partOf } from '../shared/machines.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { CoordinatorParts } from './coordinator-parts.ts';

type Parts = Pick<
  CoordinatorParts,
  'plan' | 'source' | 'kernels' | 'assemblers' | 'proof' | 'moments' | 'fragments' | 'keepers'
> & { readonly cluster?: Pick<NonNullable<CoordinatorParts['cluster']>, 'network' | 'run'> };

export class TaskLeases implements BlobProvider {
  readonly #parts: Parts;
  readonly #fragments: FragmentDigests;
  readonly #pieces = new Map<string, FilePiece>();
  readonly #weights = new Map<string, Float32Array>();

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#fragments = parts.fragments ?? new FragmentDigests(parts.source, parts.kernels);
  }

  async leaseFor(peer: PeerId, wanted: readonly WantedTask[]): Promise<Lease> {
    const { plan, cluster, proof, assemblers } = this.#parts;
    const tasks = wanted.flatMap(({ task }) => plan.tasks[task] ?? []);
    for (const { digest, values } of tasks.flatMap(listVectors))
      this.#weights.set(digest.toHex(), values);
    const described = await Promise.all(wanted.map((each) => this.#describe(peer, each)));
    const placements = wanted.flatMap(({ task, extents }) =>
      extents.flatMap((extent) => plan.tasks[task]?.extents[extent]?.placements ?? []),
    );
    const lease = leaseOf(described, {
      run: cluster?.run ?? '',
      sources: [cluster?.network.self ?? LOCAL_PEER],
      origin: proof?.chains.origin,
      assemblers: [...new Set(placements.flatMap(({ output }) => assemblers[output]?.peer ?? []))],
    });
    if (peer === LOCAL_PEER) return lease;
    const inline = new Set(tasks.flatMap(listInlineVectors).map(({ values }) => values));
    return { ...lease, inline: { vectors: [...inline].map((values) => numberBytes(values)) } };
  }

  async #describe(peer: PeerId, wanted: WantedTask): Promise<LeasedTask> {
    const { plan, proof, keepers } = this.#parts;
    const fragments: (readonly Uint8Array[])[] = [];
    // This machine reads the source itself, and needs no digests of it.
    for (const piece of peer === LOCAL_PEER ? [] : taskPieces(plan, wanted.task)) {
      fragments.push((await (proof ? proof.chains.kept(piece) : this.#fragments.of(piece))) ?? []);
      this.#pieces.set(pieceKey(piece), piece);
    }
    const keep = keepers?.has(peer) ? keptExtents(plan, wanted.task, wanted.extents) : undefined;
    return { ...describeTask(plan, wanted, fragments), keep };
  }

  /** Whether another machine than this one keeps the task's Gram matrices. */
  hasRemoteGram(index: number): boolean {
    return this.#gramOf(index).some((digest) => this.#parts.moments?.homeOf(digest));
  }

  /** Brings the task's Gram matrices to this machine, unless `peer` is their home. @throws LostGram */
  async provideGram(peer: PeerId, index: number, signal: AbortSignal): Promise<void> {
    const { moments } = this.#parts;
    for (const digest of this.#gramOf(index)) {
      if (moments?.homeOf(digest) !== peer) await moments?.fetch(digest, signal);
    }
  }

  #gramOf(index: number): string[] {
    const { moments, headGram } = this.#parts.plan.tasks[index] ?? {};
    return [moments, headGram].flatMap((gram) => (gram ? gram.digest.toHex() : []));
  }

  async read(
    _: unknown,
    blob: BlobName,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined> {
    const { proof, source } = this.#parts;
    const weights = blob.kind === 'importance' && this.#weights.get(blob.digest.toHex());
    if (weights) return partOf(numberBytes(weights), blob.bytes, offset, bytes);
    if (blob.kind === 'importance')
      return this.#parts.moments?.read(blob.digest.toHex(), offset, bytes);
    const piece = blob.kind === 'source' && this.#pieces.get(pieceKey(blob));
    if (!piece) return undefined;
    const into = allocateUncleared(bytes);
    if (proof === undefined) await source.read(piece.file, piece.offset + offset, into);
    else await proof.chains.relay(piece.file, piece.offset + offset, into);
    return into;
  }
}
