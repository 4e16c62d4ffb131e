/**
 * Pulls a layer's weights from the coordinator to this machine's disk, once.
 *
 *   pieces of a layer ──▶ digests of their fragments ──▶ own store, else pulled into it ──▶ paths
 *
 * Quantizing uses the same pieces under the same names, so no source byte crosses the network twice.
 */

import { DIGEST_BYTES } from '../../../proto/peer/peer-messages.ts';
import { fragmentsOf, type LayerPiece, type WeightSource } from '../../core/plan/layer-source.ts';
import type { WeightPiece } from '../../ports/index.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { retry } from '../shared/retry.ts';
import {
  type From,
  type PiecePorts,
  placedPieces,
  provideAll,
  takePiece,
} from './source-pieces.ts';

interface Checked extends LayerPiece {
  /** Its name in the store. */
  readonly key: string;
  readonly fragments: readonly Uint8Array[];
}

export class PulledWeights {
  readonly #parts: PiecePorts & From;
  /** Pieces that this process has compared with their digests. */
  readonly #checked = new Set<string>();

  constructor(parts: PiecePorts & From) {
    this.#parts = parts;
  }

  /** Resolves with the paths of each weight's pieces, once all are here. */
  async locate(
    layer: number,
    sources: readonly WeightSource[],
    signal: AbortSignal,
  ): Promise<WeightPiece[][]> {
    const pieces = sources.flatMap((source) => source.pieces);
    const checked = await this.#withFragments(layer, pieces, signal);
    const waiting = checked.filter(({ key }) => !this.#checked.has(key));
    await provideAll(waiting, (piece, into) => this.#provide(piece, into, signal));
    const { run, store, sha256 } = this.#parts;
    return placedPieces(sources, (piece) => store.path(run, fragmentKey(sha256, piece)));
  }

  async #withFragments(
    layer: number,
    pieces: readonly LayerPiece[],
    signal: AbortSignal,
  ): Promise<Checked[]> {
    const { run, network, sources, clock } = this.#parts;
    const count = pieces.reduce((sum, piece) => sum + fragmentsOf(piece), 0);
    const digests = new Uint8Array(count * DIGEST_BYTES);
    const blob = { kind: 'layer-fragments', run, layer, bytes: digests.length } as const;
    if (digests.length > 0) {
      await retry(() => network.pull(sources, blob, digests, { signal }), clock, signal);
    }
    let at = 0;
    return pieces.map((piece) => {
      const fragments = Array.from({ length: fragmentsOf(piece) }, () => {
        at += DIGEST_BYTES;
        return digests.slice(at - DIGEST_BYTES, at);
      });
      return { ...piece, key: fragmentKey(this.#parts.sha256, piece), fragments };
    });
  }

  /** @param into a buffer of the piece's length, which may be overwritten afterwards */
  async #provide(piece: Checked, into: Uint8Array, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const { run, store } = this.#parts;
    const { key } = piece;
    // A layer may name a piece twice.
    if (this.#checked.has(key)) return;
    const isNew = await takePiece(this.#parts, this.#parts, piece, into, signal);
    if (isNew) await store.put(run, key, into);
    this.#checked.add(key);
  }
}
