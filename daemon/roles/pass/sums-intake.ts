/**
 * Collects the sums of every machine into the store.
 *
 *   reported, or gossip ──▶ still needed? ──▶ pulled once, compared with the digest ──▶ stored ◀── computed here
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PeerId, SumsHeld } from '../../../proto/peer/peer-messages.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import { sumsDigest } from '../../core/importance/partial-sums.ts';
import { checkSums, sumsBytes } from '../../core/importance/statistics.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { Semaphore } from '../../util/semaphore.ts';
import { retry } from '../shared/retry.ts';
import { isSame } from '../sums/sums-store.ts';
import { measureFaults } from './measure-faults.ts';
import type { MeasurePorts, Measuring } from './prepare-measure.ts';

export type SumsOf = Pick<SumsHeld, 'layer' | 'group' | 'leftOut'>;

interface SumsIntakeParts extends Pick<Measuring, 'run' | 'model' | 'store'> {
  readonly ports: MeasurePorts;
  /** The chunks of a group that are left out; undefined if there is no such group. */
  readonly leftOutOf: (group: number) => readonly number[] | undefined;
  /** Called before sums of a member are stored. */
  readonly onMade?: (of: SumsOf, bytes: Uint8Array) => Promise<void> | undefined;
  readonly onStored: (sums: SumsOf) => void;
  /** Whether a group has passed all layers, so that none of its chunks can turn out bad. */
  readonly isComplete: (group: number) => boolean;
  readonly onPulled: (peer: PeerId, bytes: number) => void;
}

// Bytes of sums that are pulled at a time: they stay in memory until they are stored.
const PULL_BYTES_MAX = 64 * 1024 * 1024;

export class SumsIntake {
  readonly #parts: SumsIntakeParts;
  readonly #turns = new KeyedMutex();
  readonly #semaphore = new Semaphore(PULL_BYTES_MAX);

  constructor(parts: SumsIntakeParts) {
    this.#parts = parts;
  }

  /**
   * @returns false if the sums are needed and cannot be pulled
   * @throws FaultError if the machine keeps sending wrong bytes
   */
  take(from: PeerId, of: SumsOf, digest: Uint8Array, signal: AbortSignal): Promise<boolean> {
    const { run, model, store, ports, onPulled } = this.#parts;
    const { layer, group } = of;
    return this.#turns.take(`${from} ${digest.toHex()}`, async () => {
      const statistics = model.statistics[layer];
      if (statistics === undefined || !this.#isWanted(of)) return true;
      if (store.has(layer, group, of.leftOut)) return true;
      const bytes = sumsBytes(statistics);
      const giveBack = await this.#semaphore.take(bytes);
      try {
        const into = new Uint8Array(bytes);
        const wrong = new FaultError(measureFaults.keepsFailing, { why: from });
        const pull = async (): Promise<void> => {
          await ports.network?.pull([from], { kind: 'sums', run, digest, bytes }, into, { signal });
          const named = { layer, groups: groupSet([group]) };
          const found = sumsDigest(ports.sha256, named, await ports.kernels.sha256(into));
          if (found.toHex() !== digest.toHex()) throw wrong;
        };
        const failure = await retry(pull, ports.clock, signal).catch((error: unknown) => error);
        if (failure === wrong && !signal.aborted) throw wrong;
        if (failure !== undefined) return false;
        checkSums(statistics, into);
        onPulled(from, bytes);
        await this.store(of, into);
        return true;
      } finally {
        giveBack();
      }
    });
  }

  async store(of: SumsOf, bytes: Uint8Array): Promise<void> {
    const notified = this.#parts.onMade?.(of, bytes);
    if (notified !== undefined) await notified;
    await this.put(of, bytes);
  }

  /** Stores the sums, unless other chunks of the group have turned out bad since. */
  async put(of: SumsOf, bytes: Uint8Array): Promise<void> {
    const { store, leftOutOf, isComplete, onStored } = this.#parts;
    const { layer, group, leftOut } = of;
    if (!this.#isWanted(of)) return;
    await store.put(layer, [group], leftOut, bytes);
    // Meanwhile another layer may have found a bad chunk in the group.
    if (!this.#isWanted(of)) return void (await store.drop(group, leftOutOf(group) ?? []));
    onStored(of);
    await store.join(layer, isComplete);
  }

  #isWanted({ group, leftOut }: SumsOf): boolean {
    const taken = this.#parts.leftOutOf(group);
    return taken !== undefined && isSame(leftOut, taken);
  }
}
