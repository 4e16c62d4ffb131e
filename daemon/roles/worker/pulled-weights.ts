/**
 * Finds a layer's weights on this machine's disk, and pulls from the coordinator those that are missing.
 *
 *   pieces of a layer ──▶ blocks made here, or pieces checked earlier in the run, else pulled ──▶ paths
 *
 * Every pass and every lease uses the same pieces under the same names, so no source byte crosses the network
 * twice.
 */

import { DIGEST_BYTES } from '../../../proto/peer/peer-messages.ts';
import { fragmentsOf, type LayerPiece, type WeightSource } from '../../core/plan/layer-source.ts';
import type { WeightPiece } from '../../ports/index.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { mapStored } from '../shared/mapped-weights.ts';
import { retry } from '../shared/retry.ts';
import type { KeptWeights } from './home.ts';
import { Home } from './home.ts';
import {
  type From,
  PIECES_AT_A_TIME,
  type PiecePorts,
  PieceQueue,
  takePiece,
} from './source-pieces.ts';

interface PulledWeightsParts extends PiecePorts, From {
  readonly home: Home;
  readonly keptWeights?: KeptWeights | undefined;
  readonly variant: number | undefined;
  /** The files that the pass scores, each with its id if it is an output of the home's run. */
  readonly scored: ReadonlyMap<string, string | undefined>;
}

interface Checked extends LayerPiece {
  readonly fragments: readonly Uint8Array[];
}

export class PulledWeights {
  readonly #parts: PulledWeightsParts;
  readonly #queue = new PieceQueue();
  /** The pieces of scored files, which no later stage needs. */
  readonly #passing: Home;

  constructor(parts: PulledWeightsParts) {
    this.#parts = parts;
    this.#passing = new Home(parts.run, parts);
  }

  /** Resolves with the paths of each weight's pieces, once all are here. */
  async locate(
    layer: number,
    sources: readonly WeightSource[],
    signal: AbortSignal,
  ): Promise<WeightPiece[][]> {
    const pieces = sources.flatMap((source) => source.pieces);
    await this.#forgetLost(layer, pieces);
    const isMissing = (piece: LayerPiece): boolean => this.#find(layer, piece) === undefined;
    if (pieces.some(isMissing)) {
      const checked = await this.#withFragments(layer, pieces, signal);
      await this.#queue.provideAll(checked.filter(isMissing), (...piece) =>
        this.#provide(layer, ...piece, signal),
      );
    }
    return sources.map((source) =>
      source.pieces.flatMap((piece) => this.#find(layer, piece) ?? []),
    );
  }

  close(): void {
    const { run, checked } = this.#passing;
    for (const key of checked.keys()) this.#parts.store.remove(run, key).catch(() => undefined);
  }

  /** Kept weights lie unused between sweeps. Those that are gone or changed by now are pulled again. */
  async #forgetLost(layer: number, pieces: readonly LayerPiece[]): Promise<void> {
    const { keptWeights, store, sha256 } = this.#parts;
    const kept = pieces.filter((piece) => this.#folderOf(layer, piece) === keptWeights?.home);
    await mapConcurrently(kept, PIECES_AT_A_TIME, async (piece) => {
      const [{ run, checked }, key] = [this.#folderOf(layer, piece), fragmentKey(sha256, piece)];
      if (!checked.has(key)) return;
      const isIntact = await store
        .watch(run, key)()
        .then(() => store.readPart(run, key, piece.bytes - 1, new Uint8Array(1)))
        .catch(() => false);
      if (!isIntact) checked.delete(key);
    });
  }

  #find(layer: number, piece: LayerPiece): WeightPiece[] | undefined {
    const { home, keptWeights, scored, store, sha256 } = this.#parts;
    const output = scored.get(piece.file);
    const blocks =
      output && (home.blocksOf(output, piece) ?? keptWeights?.home.blocksOf(output, piece));
    if (blocks) return blocks;
    const [{ run, checked }, key] = [this.#folderOf(layer, piece), fragmentKey(sha256, piece)];
    if (!checked.has(key)) return undefined;
    return [mapStored(store, { run, key }, piece.rows)];
  }

  #folderOf(layer: number, { file }: LayerPiece): Home {
    const { scored, home, keptWeights } = this.#parts;
    if (scored.has(file)) return this.#passing;
    return keptWeights?.layers.includes(layer) ? keptWeights.home : home;
  }

  async #withFragments(
    layer: number,
    pieces: readonly LayerPiece[],
    signal: AbortSignal,
  ): Promise<Checked[]> {
    const { run, variant, network, sources, clock } = this.#parts;
    const count = pieces.reduce((sum, piece) => sum + fragmentsOf(piece), 0);
    const digests = new Uint8Array(count * DIGEST_BYTES);
    const blob = { kind: 'layer-fragments', run, layer, variant, bytes: digests.length } as const;
    await retry(() => network.pull(sources, blob, digests, { signal }), clock, signal);
    let at = 0;
    return pieces.map((piece) => {
      const fragments = Array.from({ length: fragmentsOf(piece) }, () => {
        at += DIGEST_BYTES;
        return digests.slice(at - DIGEST_BYTES, at);
      });
      return { ...piece, fragments };
    });
  }

  /** @param into a buffer of the piece's length, which may be overwritten afterwards */
  async #provide(
    layer: number,
    piece: Checked,
    into: Uint8Array,
    signal: AbortSignal,
  ): Promise<void> {
    signal.throwIfAborted();
    const { store, sha256 } = this.#parts;
    const [folder, key] = [this.#folderOf(layer, piece), fragmentKey(sha256, piece)];
    await folder.pulls.take(key, async () => {
      // Another layer or pass may name the same piece.
      if (folder.checked.has(key)) return;
      const isNew = await takePiece(this.#parts, this.#parts, piece, into, signal, folder.run);
      if (isNew) await store.put(folder.run, key, into);
      await folder.markChecked(key, into);
    });
  }
}
