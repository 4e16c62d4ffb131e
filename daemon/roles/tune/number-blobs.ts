/** Offers arrays of binary32 numbers to one other machine, and pulls those that it offers. Digests name them. */

import type { BlobName, PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import type { Clock, Kernels, Network } from '../../ports/index.ts';
import { partOf } from '../shared/machines.ts';
import { pullChecked } from '../shared/retry.ts';

interface BlobPorts {
  readonly network: Pick<Network, 'pull' | 'serve'>;
  readonly clock: Pick<Clock, 'after'>;
  readonly kernels: Pick<Kernels, 'sha256'>;
}

export class NumberBlobs {
  readonly close: () => void;
  readonly #ports: BlobPorts;
  readonly #run: RunId;
  readonly #peer: PeerId;
  readonly #offered = new Set<{ readonly name: string; readonly bytes: Uint8Array }>();

  constructor(ports: BlobPorts, run: RunId, peer: PeerId) {
    this.#ports = ports;
    this.#run = run;
    this.#peer = peer;
    this.close = ports.network.serve({
      read: async (to, blob, ...part) =>
        to.peer === peer ? partOf(this.#find(blob), blob.bytes, ...part) : undefined,
    });
  }

  /** Offers the numbers until the signal is aborted. @returns their digest */
  async offer(numbers: Float32Array, signal: AbortSignal): Promise<Uint8Array> {
    const bytes = new Uint8Array(numbers.buffer, numbers.byteOffset, numbers.byteLength);
    const digest = await this.#ports.kernels.sha256(bytes);
    signal.throwIfAborted();
    const offered = { name: digest.toHex(), bytes };
    this.#offered.add(offered);
    signal.addEventListener('abort', () => this.#offered.delete(offered), { once: true });
    return digest;
  }

  /** @param count follows from the model, never from the other machine */
  async pull(digest: Uint8Array, count: number, signal: AbortSignal): Promise<Float32Array> {
    if (count === 0) return new Float32Array(0);
    const bytes = count * Float32Array.BYTES_PER_ELEMENT;
    const blob = { kind: 'numbers', run: this.#run, digest, bytes } as const;
    const pulled = await pullChecked(this.#ports, [this.#peer], blob, digest, signal);
    return new Float32Array(pulled.buffer, pulled.byteOffset, count);
  }

  #find(blob: BlobName): Uint8Array | undefined {
    if (blob.kind !== 'numbers' || blob.run !== this.#run) return undefined;
    const wanted = blob.digest.toHex();
    return [...this.#offered].find(({ name }) => name === wanted)?.bytes;
  }
}
