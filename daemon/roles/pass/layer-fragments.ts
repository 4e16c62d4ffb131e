/**
 * Serves the coordinator's source to workers, and records what they have downloaded.
 *
 *   layer-fragments and source blobs ◀── own source, or the asker's own digests, after they are recorded
 *
 * If the source is here, its digests are authoritative. If machines download weights themselves, a worker that
 * asks for a layer's fragments is first asked for its own, so that it runs nothing on weights that are not
 * recorded. Read next: measure-blobs.ts; pulled-weights.ts and fetched-weights.ts are the other end.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import {
  DIGEST_BYTES,
  type PeerId,
  type SourceBlob,
  type StageLease,
} from '../../../proto/peer/peer-messages.ts';
import { pieceKey } from '../../core/plan/file-segments.ts';
import { fragmentsOf, type LayerPiece } from '../../core/plan/layer-source.ts';
import type { Network } from '../../ports/index.ts';
import { allocateUncleared } from '../../util/allocate.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { digestAt } from '../proof/origin-pieces.ts';
import type { Homes } from './homes.ts';
import type { Measuring, PassedModel } from './prepare-measure.ts';

interface LayerFragmentsParts extends Pick<Measuring, 'run' | 'variants' | 'chains'> {
  readonly homes: Pick<Homes, 'fragmentsOf'>;
  readonly network: Pick<Network, 'pull'>;
  /** Aborted when the measurement fails or is closed. */
  readonly stop: AbortController;
}

export class LayerFragments {
  readonly #parts: LayerFragmentsParts;
  /** Pieces that may be pulled: those of layers that somebody has asked for. */
  readonly #pieces = new Map<string, LayerPiece & Pick<PassedModel, 'source'>>();

  constructor(parts: LayerFragmentsParts) {
    this.#parts = parts;
  }

  /** A worker that cannot download the weights of its layers gets them from here. */
  allow({ from, to }: StageLease): void {
    if (this.#parts.chains === undefined) return;
    for (let layer = from; layer < to; layer++) this.#allowed(layer);
  }

  /** The digests of a layer's fragments; undefined if the peer does not report what it has. */
  async of(peer: PeerId, layer: number, variant = 0): Promise<Uint8Array | undefined> {
    const { chains } = this.#parts;
    return await (chains ? this.#reported(peer, layer, chains) : this.#hash(layer, variant));
  }

  /** Has the digests of a stage's first layer ready, so that the link is not idle when its turn begins. */
  hashAhead({ from, variant = 0 }: StageLease): void {
    // If an error matters, `of` hits it again.
    this.#hash(from, variant).catch(() => undefined);
  }

  async #hash(layer: number, variant: number): Promise<Uint8Array | undefined> {
    const { homes, variants } = this.#parts;
    const passed = variants[variant];
    if (passed === undefined) return undefined;
    const fragments = homes.fragmentsOf(passed.source);
    const digests = await Promise.all(
      this.#allowed(layer, variant).map((each) => fragments.of(each)),
    );
    return joinBytes(digests.flat());
  }

  async readSource(
    blob: SourceBlob,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined> {
    const piece = this.#pieces.get(pieceKey(blob));
    if (piece === undefined) return undefined;
    const { chains } = this.#parts;
    const into = allocateUncleared(bytes);
    if (chains === undefined) await piece.source.read(piece.file, piece.offset + offset, into);
    else await chains.relay(piece.file, piece.offset + offset, into);
    return into;
  }

  #allowed(layer: number, variant = 0): readonly LayerPiece[] {
    const source = this.#parts.variants[variant]?.source;
    const pieces = this.#piecesOf(layer, variant);
    for (const piece of pieces) if (source) this.#pieces.set(pieceKey(piece), { ...piece, source });
    return pieces;
  }

  #piecesOf(layer: number, variant = 0): LayerPiece[] {
    return this.#parts.variants[variant]?.weights[layer]?.flatMap(({ pieces }) => pieces) ?? [];
  }

  /** The digests that the peer reports, once they are recorded. */
  async #reported(
    peer: PeerId,
    layer: number,
    chains: FileChains,
  ): Promise<Uint8Array | undefined> {
    const reported = await this.#ask(peer, layer);
    if (reported === undefined) return undefined;
    try {
      let at = 0;
      for (const piece of this.#piecesOf(layer)) {
        const first = at;
        at += fragmentsOf(piece);
        const fragments = Array.from({ length: at - first }, (_, fragment) =>
          digestAt(reported, first + fragment),
        );
        chains.note(peer, piece, fragments);
      }
      await chains.records.write();
      return reported;
    } catch (error) {
      this.#parts.stop.abort(error);
      return undefined;
    }
  }

  async #ask(peer: PeerId, layer: number): Promise<Uint8Array | undefined> {
    const { network, run } = this.#parts;
    const count = this.#piecesOf(layer).reduce((sum, piece) => sum + fragmentsOf(piece), 0);
    const reported = new Uint8Array(count * DIGEST_BYTES);
    if (reported.length === 0) return reported;
    const blob = { kind: 'layer-fragments', run, layer, bytes: reported.length } as const;
    try {
      await network.pull([peer], blob, reported, { signal: this.#parts.stop.signal });
      return reported;
    } catch {
      // The peer asks again.
      return undefined;
    }
  }
}
