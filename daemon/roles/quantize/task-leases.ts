/** Describes a task to another machine, and serves the bytes that it needs. */

import type { BlobName, Lease, PeerId } from '../../../proto/peer/peer-messages.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { numberBytes } from '../../core/importance/weights.ts';
import type { TaskExtentIndex } from '../../core/plan/extent-list.ts';
import { type FilePiece, pieceKey, taskPieces } from '../../core/plan/file-segments.ts';
import { keptExtents } from '../../core/plan/kept-blocks.ts';
import { leaseOf } from '../../core/plan/leased-task.ts';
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

// With these limits, a lease fits in a frame.
const INLINE_COLUMNS_MAX = 3072;
const INLINE_PIECES_MAX = 4;

export class TaskLeases implements BlobProvider {
  readonly #parts: Parts;
  readonly #fragments: FragmentDigests;
  readonly #pieces = new Map<string, FilePiece>();
  readonly #weights = new Map<string, Float32Array>();

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#fragments = parts.fragments ?? new FragmentDigests(parts.source, parts.kernels);
  }

  async leaseFor(peer: PeerId, index: number, extents: readonly TaskExtentIndex[]): Promise<Lease> {
    const { plan, cluster, proof, assemblers, keepers } = this.#parts;
    const { importance, factors, extents: all } = plan.tasks[index] ?? {};
    const vectors = [importance, factors?.columns, factors?.rows].filter(
      (one) => one !== undefined,
    );
    for (const { digest, values } of vectors) this.#weights.set(hex(digest), values);
    const fragments: (readonly Uint8Array[])[] = [];
    // This machine reads the source itself, and needs no digests of it.
    for (const piece of peer === LOCAL_PEER ? [] : taskPieces(plan, index)) {
      fragments.push((await (proof ? proof.chains.kept(piece) : this.#fragments.of(piece))) ?? []);
      this.#pieces.set(pieceKey(piece), piece);
    }
    const placements = extents.flatMap((extent) => all?.[extent]?.placements ?? []);
    const lease = leaseOf(plan, index, extents, {
      run: cluster?.run ?? '',
      sources: [cluster?.network.self ?? LOCAL_PEER],
      fragments,
      origin: proof?.chains.origin,
      assemblers: [...new Set(placements.flatMap(({ output }) => assemblers[output]?.peer ?? []))],
    });
    return {
      ...lease,
      keep: keepers?.has(peer) ? keptExtents(plan, index, extents) : undefined,
      inline: peer === LOCAL_PEER ? undefined : inlineVectors(lease, vectors),
    };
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
    return [moments, headGram].flatMap((gram) => (gram ? hex(gram.digest) : []));
  }

  async read(
    _: unknown,
    blob: BlobName,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined> {
    const { proof, source } = this.#parts;
    const weights = blob.kind === 'importance' && this.#weights.get(hex(blob.digest));
    if (weights) return partOf(numberBytes(weights), blob.bytes, offset, bytes);
    if (blob.kind === 'importance')
      return this.#parts.moments?.read(hex(blob.digest), offset, bytes);
    const piece = blob.kind === 'source' && this.#pieces.get(pieceKey(blob));
    if (!piece) return undefined;
    const into = allocateUncleared(bytes);
    if (proof === undefined) await source.read(piece.file, piece.offset + offset, into);
    else await proof.chains.relay(piece.file, piece.offset + offset, into);
    return into;
  }
}

/** A pull costs the main thread more than these bytes do. */
function inlineVectors(
  { shape, pieces }: Lease,
  all: readonly { readonly values: Float32Array }[],
): Lease['inline'] {
  const isExpert = shape.length > 2;
  if (!isExpert || pieces.length > INLINE_PIECES_MAX) return undefined;
  const short = all.filter(({ values }) => values.length <= INLINE_COLUMNS_MAX);
  return { vectors: short.map(({ values }) => numberBytes(values)) };
}
