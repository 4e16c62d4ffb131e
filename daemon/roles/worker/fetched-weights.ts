/**
 * Downloads a layer's weights from a hub to this machine's disk.
 *
 *   pieces of a layer ──▶ own store, else the hub, else the coordinator ──▶ fragments reported ──▶ paths
 *
 * No layer runs before the coordinator has recorded the fragments of exactly these bytes, so that its sums
 * can always be traced to them. pulled-weights.ts does the same for a source that
 * the coordinator has. Read next: origin-pieces.ts.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type { PeerId, RunId, SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import { pieceKey } from '../../core/plan/file-segments.ts';
import type { LayerPiece, WeightSource } from '../../core/plan/layer-source.ts';
import type { WeightPiece } from '../../ports/index.ts';
import type { OriginPieces } from '../proof/origin-pieces.ts';
import { retry } from '../shared/retry.ts';
import { PieceQueue, type PullPorts, pullPiece } from './source-pieces.ts';

interface FetchedWeightsParts extends PullPorts {
  readonly run: RunId;
  /** Where the pieces are stored: an earlier stage of the run may have downloaded them. */
  readonly folder: RunId;
  readonly origin: SourceOrigin;
  readonly origins: OriginPieces;
  readonly coordinator: PeerId;
}

export class FetchedWeights {
  readonly #parts: FetchedWeightsParts;
  readonly #queue = new PieceQueue();
  /** Fragments of the pieces that this process has downloaded, or has read again and found complete. */
  readonly #fragments = new Map<string, readonly Uint8Array[]>();
  readonly #layers = new Map<number, readonly LayerPiece[]>();
  /** Why some pieces did not come from the hub. */
  detour: string | undefined;

  constructor(parts: FetchedWeightsParts) {
    this.#parts = parts;
  }

  /** Resolves with the paths of each weight's pieces, once all are here. */
  async locate(
    layer: number,
    sources: readonly WeightSource[],
    signal: AbortSignal,
  ): Promise<WeightPiece[][]> {
    const { folder, origins } = this.#parts;
    const pieces = sources.flatMap((source) => source.pieces);
    const waiting = pieces.filter((piece) => !this.#fragments.has(pieceKey(piece)));
    await this.#queue.provideAll(waiting, (piece, into) => this.#provide(piece, into, signal));
    this.#layers.set(layer, pieces);
    await this.#tell(layer, signal);
    return sources.map((source) => source.pieces.map((piece) => origins.map(folder, piece)));
  }

  /** The fragments of a layer that is here: 32 bytes each, in the order of its weights. */
  fragments(layer: number): Uint8Array | undefined {
    const pieces = this.#layers.get(layer);
    return (
      pieces && joinBytes(pieces.flatMap((piece) => this.#fragments.get(pieceKey(piece)) ?? []))
    );
  }

  /** @param into a buffer of the piece's length, which may be overwritten afterwards */
  async #provide(piece: LayerPiece, into: Uint8Array, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const { run, folder, origin, origins, coordinator } = this.#parts;
    // A layer may name a piece twice.
    if (this.#fragments.has(pieceKey(piece))) return;
    const from = { run, sources: [coordinator] };
    const detour = (stop: AbortSignal): Promise<void> =>
      pullPiece(this.#parts, from, { ...piece, fragments: [] }, into, stop);
    const found = await origins.provide(folder, origin, piece, into, detour, signal);
    if (found.unkept !== undefined) throw found.unkept;
    this.detour = found.detour ?? this.detour;
    this.#fragments.set(pieceKey(piece), found.fragments);
  }

  /**
   * Asks for the fragments that the run has of the layer. If it has none of this machine, the coordinator
   * first asks back for them.
   */
  async #tell(layer: number, signal: AbortSignal): Promise<void> {
    const { run, network, coordinator, clock } = this.#parts;
    const own = this.fragments(layer) ?? new Uint8Array(0);
    if (own.length === 0) return;
    const recorded = new Uint8Array(own.length);
    const blob = { kind: 'layer-fragments', run, layer, bytes: recorded.length } as const;
    await retry(() => network.pull([coordinator], blob, recorded, { signal }), clock, signal);
    if (recorded.toHex() !== own.toHex())
      throw new Error('the run recorded different bytes for these weights');
  }
}
