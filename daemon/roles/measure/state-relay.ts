/**
 * State relay: passes states on between workers that cannot reach each other.
 *
 *   a worker asks ──▶ pulled whole from the one that has it ──▶ cached for a moment ──▶ its blocks
 *
 * Workers behind different routers can all reach the coordinator, but not each other.
 */

import type { PeerId, StateBlob } from '../../../proto/peer-messages.ts';
import type { Network } from '../../ports.ts';

interface Relayed {
  readonly bytes: Uint8Array;
  readonly done: Promise<boolean>;
}

// The blocks of a blob are requested one after the other, so older blobs are not needed.
const CACHE_BYTES = 64 * 1024 * 1024;

export class StateRelay {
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
