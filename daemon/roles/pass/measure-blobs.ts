/**
 * Serves the blobs that only the coordinator of a measurement has.
 *
 *   pulls ◀── the description, digests and bytes of the source, embeddings, inputs of layers, activations
 */

import type { BlobName, PeerId, StateBlob } from '../../../proto/peer/peer-messages.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import type { BlobProvider, Clock, Network } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { partOf } from '../shared/machines.ts';
import { gather } from '../stage/stage-io.ts';
import type { Homes } from './homes.ts';
import { LayerFragments } from './layer-fragments.ts';
import type { OwnStage } from './own-stage.ts';
import type { PassLeases } from './pass-leases.ts';
import { chunkOf, type Measuring } from './prepare-measure.ts';

interface MeasureBlobsParts extends Pick<OwnStage, 'embedding' | 'input' | 'kept'> {
  readonly of: Measuring;
  readonly network: Network;
  readonly clock: Clock;
  readonly homes: Pick<Homes, 'fragmentsOf'>;
  readonly leases: Pick<PassLeases, 'descriptionOf'>;
  /** Aborted when the measurement fails or is closed. */
  readonly stop: AbortController;
  /** The machines that a lease of `peer` names for these activations. */
  readonly sourcesFor: (peer: PeerId, state: StateBlob) => readonly PeerId[];
}

const INPUTS_CACHED = 8;
const INPUT_WAIT_MS = 4000;

export function measureBlobs(
  parts: MeasureBlobsParts,
): BlobProvider & Pick<LayerFragments, 'allow' | 'hashAhead'> {
  const { of, network, embedding, input, kept, sourcesFor } = parts;
  const { model, calibration, variants } = of;
  const fragments = new LayerFragments({ ...of, ...parts });
  const relay = new ActivationRelay(network, parts.stop.signal);
  // A blob is pulled block by block, and a few at a time.
  const inputs = new Map<number, Promise<Uint8Array>>();
  const loadInput = async (chunk: number): Promise<Uint8Array> => {
    const state = new Uint8Array(
      stateBytes(model.boundaries[input.boundary] ?? [], model.positions),
    );
    await input.read(chunk, state);
    return state;
  };
  const readInput = (chunk: number): Promise<Uint8Array> => {
    const state = inputs.get(chunk) ?? loadInput(chunk);
    inputs.set(chunk, state);
    for (const oldest of [...inputs.keys()].slice(0, -INPUTS_CACHED)) inputs.delete(oldest);
    state.catch((error: unknown) => parts.stop.abort(error));
    return state;
  };
  const whole = async (peer: PeerId, blob: BlobName): Promise<Uint8Array | undefined> => {
    if (blob.kind === 'description') return parts.leases.descriptionOf(blob.digest);
    if (blob.kind === 'layer-fragments') return await fragments.of(peer, blob.layer, blob.variant);
    if (blob.kind === 'layer-inputs') return gather(await embedding.inputs(blob.layer, blob.chunk));
    if (blob.kind !== 'state') return undefined;
    if (stateBytes(model.boundaries[blob.boundary] ?? [], model.positions) !== blob.bytes)
      return undefined;
    if (blob.boundary === input.boundary) {
      // A waiting pull takes one of the streams that the earlier window needs, so the worker has to ask again.
      const waiting = new Deferred<undefined>();
      const cancel = parts.clock.after(INPUT_WAIT_MS, () => waiting.resolve(undefined));
      return await Promise.race([readInput(blob.chunk), waiting.promise]).finally(cancel);
    }
    const sources = sourcesFor(peer, blob);
    return sources.length === 0 ? undefined : await relay.read(blob, sources);
  };
  return {
    allow: (lease) => fragments.allow(lease),
    hashAhead: (lease) => fragments.hashAhead(lease),
    read: async ({ peer }, blob, ...part) => {
      const { chunks, reserve } = calibration;
      const { variant, chunk } = chunkOf(of, 'chunk' in blob ? blob.chunk : 0);
      if (variant >= variants.length || chunk >= chunks.length + reserve.length) return undefined;
      if (blob.kind === 'source') return await fragments.readSource(blob, ...part);
      const isOwn = blob.kind === 'state' && sourcesFor(peer, blob).includes(network.self);
      if (isOwn) return await kept.read(blob, ...part);
      // The pass may end meanwhile, and delete the weights of the embeddings.
      const found = await whole(peer, blob).catch((error: unknown) =>
        parts.stop.signal.aborted ? undefined : Promise.reject(error),
      );
      return partOf(found, blob.bytes, ...part);
    },
  };
}

// Relays activations between workers that cannot reach each other. Workers behind different NATs can all reach
// the coordinator, but not each other.

interface Relayed {
  readonly bytes: Uint8Array;
  readonly done: Promise<boolean>;
}

// The blocks of a blob are requested one at a time, so older blobs are not needed.
const CACHE_BYTES = 64 * 1024 * 1024;

class ActivationRelay {
  readonly #network: Network;
  readonly #relayed = new Map<string, Relayed>();
  readonly #signal: AbortSignal;
  #bytes = 0;

  constructor(network: Network, signal: AbortSignal) {
    this.#signal = signal;
    this.#network = network;
  }

  /** The whole blob; undefined if no source has it. */
  async read(blob: StateBlob, sources: readonly PeerId[]): Promise<Uint8Array | undefined> {
    const key = `${blob.boundary}/${blob.chunk}`;
    const known = this.#relayed.get(key) ?? this.#begin(key, blob, sources);
    return (await known.done) ? known.bytes : undefined;
  }

  #begin(key: string, blob: StateBlob, sources: readonly PeerId[]): Relayed {
    const bytes = new Uint8Array(blob.bytes);
    const pulled = this.#network.pull(sources, blob, bytes, { signal: this.#signal });
    const done = pulled.then(
      () => true,
      () => {
        this.#drop(key);
        return false;
      },
    );
    const relayed = { bytes, done };
    this.#relayed.set(key, relayed);
    this.#bytes += bytes.length;
    for (const oldest of this.#relayed.keys()) {
      if (this.#bytes <= CACHE_BYTES || oldest === key) break;
      this.#drop(oldest);
    }
    return relayed;
  }

  #drop(key: string): void {
    const relayed = this.#relayed.get(key);
    if (relayed === undefined) return;
    this.#relayed.delete(key);
    this.#bytes -= relayed.bytes.length;
  }
}
