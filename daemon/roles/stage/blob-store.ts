/**
 * Stores the activations and sums that this machine's leases produce, until they are no longer needed.
 *
 *   keep ──▶ memory while that has space, else the store ──▶ read, by block, even by a reader that asked earlier ──▶ release
 */

import type { StateBlob, SumsBlob } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { Clock, FragmentStore } from '../../ports/index.ts';
import { allocateUncleared } from '../../util/allocate.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { Waiters } from '../../util/waiters.ts';

export type KeptBlob = StateBlob | SumsBlob;

// The next stage may ask while the chunk is still in this one.
const WAIT_MS = 4000;

// Of the offered memory. A file for each small blob would cost more than computing it.
const MEMORY_SHARE = 1 / 32;

interface BlobPorts {
  readonly store: FragmentStore;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly memoryBytes?: number;
}

export class BlobStore {
  readonly #ports: BlobPorts;
  readonly #inMemory = new Map<string, Uint8Array>();
  #freeBytes: number;
  /** How many leases produced each blob: it stays until all have released it. */
  readonly #producers = new Map<string, number>();
  readonly #waiting = new Waiters();
  readonly #turns = new KeyedMutex();

  constructor(ports: BlobPorts) {
    this.#ports = ports;
    this.#freeBytes = MEMORY_SHARE * (ports.memoryBytes ?? 0);
  }

  keep(blob: KeptBlob, bytes: Uint8Array): Promise<void> {
    const key = this.#key(blob);
    return this.#turns.take(key, async () => {
      const producers = this.#producers.get(key) ?? 0;
      if (producers === 0 && bytes.length <= this.#freeBytes) {
        this.#freeBytes -= bytes.length;
        this.#inMemory.set(key, new Uint8Array(bytes));
      } else if (producers === 0) await this.#ports.store.put(blob.run, key, bytes);
      this.#producers.set(key, producers + 1);
      this.#waiting.wake(key);
    });
  }

  /** A part of a blob that is stored, or of activations that are about to be; otherwise undefined. */
  async read(blob: KeptBlob, offset: number, bytes: number): Promise<Uint8Array | undefined> {
    const key = this.#key(blob);
    if (!this.#producers.has(key) && blob.kind === 'state') await this.#wait(key);
    if (!this.#producers.has(key)) return undefined;
    const whole = this.#inMemory.get(key);
    if (whole !== undefined) return whole.subarray(offset, offset + bytes);
    const into = allocateUncleared(bytes);
    return (await this.#ports.store.readPart(blob.run, key, offset, into)) ? into : undefined;
  }

  /** Once for each `keep`. Never rejects: a leftover file only wastes space. */
  release(blob: KeptBlob): Promise<void> {
    const key = this.#key(blob);
    return this.#turns.take(key, async () => {
      const producers = (this.#producers.get(key) ?? 0) - 1;
      if (producers > 0) return void this.#producers.set(key, producers);
      if (!this.#producers.delete(key)) return;
      this.#freeBytes += this.#inMemory.get(key)?.length ?? 0;
      if (this.#inMemory.delete(key)) return;
      await this.#ports.store.remove(blob.run, key).catch(() => undefined);
    });
  }

  #wait(key: string): Promise<void> {
    return this.#waiting.wait(key, undefined, (end) => this.#ports.clock.after(WAIT_MS, end));
  }

  #key(blob: KeptBlob): string {
    const name = blob.kind === 'state' ? `${blob.boundary}/${blob.chunk}` : blob.digest.toHex();
    return this.#ports
      .sha256(new TextEncoder().encode(`${blob.run}/${name}/${blob.bytes}`))
      .toHex();
  }
}
