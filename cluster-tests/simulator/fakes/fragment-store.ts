/**
 * Fake fragment store: source bytes on the disk of one machine, never synced.
 *
 * After a power cut some of them are gone and some are torn, and nothing says which.
 */

import { diskFaults } from '../../../daemon/adapters/disk/output-faults.ts';
import type { FragmentStore, OfferedDisk } from '../../../daemon/ports/index.ts';
import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Rng } from '../rng.ts';
import type { Process } from '../world.ts';

export class FragmentDisk {
  readonly runs: Map<string, Map<string, Uint8Array>> = new Map();
  readonly bytesMax: number;
  fullUntilMs = 0;
  /** The most that was ever kept, and how often there was no space for more. */
  bytesPeak = 0;
  refusals = 0;
  /** Of what is offered, taken by outputs. */
  reservedBytes = 0;
  readonly #rng: Rng;

  constructor(rng: Rng, bytesMax: number) {
    this.#rng = rng;
    this.bytesMax = bytesMax;
  }

  get bytes(): number {
    let sum = 0;
    for (const fragments of this.runs.values())
      for (const { length } of fragments.values()) sum += length;
    return sum;
  }

  cut(): void {
    for (const fragments of this.runs.values()) {
      for (const [key, bytes] of fragments) {
        const fate = this.#rng.pick(['kept', 'lost', 'torn']);
        if (fate === 'lost') fragments.delete(key);
        if (fate === 'torn') bytes.fill(0, this.#rng.between(0, bytes.length - 1));
      }
    }
  }

  openFor(process: Process): FragmentStore {
    const step = <T>(what: string, work: () => T): Promise<T> =>
      process.later(this.#rng.skewed(0, 10), `store: ${what}`, work);
    const disk = this;
    return {
      get bytes() {
        return disk.bytes;
      },
      read: (run, key, into) =>
        step('read', () => {
          const found = this.runs.get(run)?.get(key);
          if (found === undefined || found.length !== into.length) return false;
          into.set(found);
          return true;
        }),
      readPart: (run, key, offset, into) =>
        step('read', () => {
          const found = this.runs.get(run)?.get(key);
          if (found === undefined || found.length < offset + into.length) return false;
          into.set(found.subarray(offset, offset + into.length));
          return true;
        }),
      // Nobody else writes to a simulated disk while its bytes are mapped.
      watch: () => async () => undefined,
      list: (run) =>
        step('list', () => {
          return new Map([...(this.runs.get(run) ?? [])].map(([key, { length }]) => [key, length]));
        }),
      pin: () => () => undefined,
      isPinned: () => false,
      path: (run, key) => `${run}/${key}`,
      remove: (run, key) =>
        step('remove', () => {
          this.runs.get(run)?.delete(key);
        }),
      put: (run, key, ...parts) =>
        step('put', () => {
          if (process.world.nowMs < this.fullUntilMs) throw new FaultError(diskFaults.diskFull);
          this.#put(run, key, joinBytes(parts));
        }),
      drop: (run) => {
        // As in the real store, the space is free before the files are gone.
        if (process.isAlive) this.runs.delete(run);
        return step('drop', () => {
          this.runs.delete(run);
        });
      },
    };
  }

  /** What it is to a process that puts outputs there as well. */
  offeredTo(process: Process): OfferedDisk {
    this.reservedBytes = 0;
    return {
      makeSpace: (_, bytes) =>
        process.later(
          1,
          'store: make room',
          () => this.bytes + this.reservedBytes + bytes <= this.bytesMax,
        ),
      reserve: (bytes) => {
        this.reservedBytes += bytes;
      },
    };
  }

  #put(run: string, key: string, bytes: Uint8Array): void {
    const fragments = this.runs.get(run) ?? new Map<string, Uint8Array>();
    const before = fragments.get(key)?.length ?? 0;
    if (this.bytes - before + bytes.length + this.reservedBytes > this.bytesMax) {
      this.refusals++;
      throw new FaultError(diskFaults.diskFull);
    }
    this.runs.set(run, fragments);
    fragments.set(key, bytes.slice());
    this.bytesPeak = Math.max(this.bytesPeak, this.bytes);
  }
}
