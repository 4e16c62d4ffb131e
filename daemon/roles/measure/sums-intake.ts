/**
 * Sums intake: brings the sums of every machine into the store.
 *
 *   announced ──▶ still needed? ──▶ pulled, compared with the digest ──▶ stored ──▶ acknowledged
 *   computed here ────────────────────────────────────────────────────────────────▶ stored
 *
 * Sums are pulled once, however often they are announced. If they are no longer needed, the maker may
 * delete them.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { HeldSums, PeerId, RunId } from '../../../proto/peer-messages.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import { sumsDigest } from '../../core/importance/partial-sums.ts';
import { checkSums, sumsBytes } from '../../core/importance/statistics.ts';
import type { MeasuredModel } from '../../core/models/measured-model.ts';
import type { Kernels, Network } from '../../ports.ts';
import { Credit } from '../shared/credit.ts';
import { measureFaults } from './measure-faults.ts';
import { isSame, type SumsStore } from './sums-store.ts';

interface SumsIntakeParts {
  readonly run: RunId;
  readonly model: MeasuredModel;
  readonly store: SumsStore;
  /** Undefined if this machine measures alone. */
  readonly network: Network | undefined;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly sha256: Sha256;
  /** The chunks of a group that are left out; undefined if there is no such group. */
  readonly leftOutOf: (group: number) => readonly number[] | undefined;
  readonly onStored: (layer: number, group: number, leftOut: readonly number[]) => void;
  readonly onKept: (peer: PeerId, digest: Uint8Array) => void;
  readonly onPulled: (peer: PeerId, bytes: number) => void;
}

// Bytes of sums that are pulled at a time: they stay in memory until they are stored.
const PULL_BYTES_MAX = 64 * 1024 * 1024;
// After so many sums that do not match their digests, the measurement ends.
const STRIKES_MAX = 3;

export class SumsIntake {
  readonly #parts: SumsIntakeParts;
  readonly #pulling = new Set<string>();
  readonly #credit = new Credit(PULL_BYTES_MAX);
  readonly #strikes = new Map<PeerId, number>();
  readonly #stop = new AbortController();

  constructor(parts: SumsIntakeParts) {
    this.#parts = parts;
  }

  close(): void {
    this.#stop.abort();
  }

  /** @throws FaultError if a machine keeps sending wrong bytes */
  async take(from: PeerId, held: HeldSums): Promise<void> {
    const { store, onKept } = this.#parts;
    const [group] = held.groups;
    if (group === undefined || this.#stop.signal.aborted) return;
    if (!this.#isWanted(held, group) || store.has(held.layer, group)) {
      onKept(from, held.digest);
      return;
    }
    const key = hex(held.digest);
    // Gossip and a message announce the same sums.
    if (this.#pulling.has(key)) return;
    this.#pulling.add(key);
    const giveBack = await this.#credit.take(held.bytes);
    try {
      const bytes = await this.#pull(from, held);
      if (bytes === undefined) return;
      await this.store(held.layer, group, held.leftOut, bytes);
      onKept(from, held.digest);
    } finally {
      giveBack();
      this.#pulling.delete(key);
    }
  }

  /** Stores the sums of a group without the chunks `leftOut`, unless others have turned out bad since. */
  async store(
    layer: number,
    group: number,
    leftOut: readonly number[],
    bytes: Uint8Array,
  ): Promise<void> {
    const { store, leftOutOf, model, onStored } = this.#parts;
    const isStill = (): boolean => isSame(leftOut, leftOutOf(group) ?? []);
    if (!isStill()) return;
    await store.put(layer, [group], leftOut, bytes);
    // Meanwhile another layer may have found a bad chunk in the group.
    if (!isStill()) {
      await store.drop(group, leftOutOf(group) ?? []);
      return;
    }
    onStored(layer, group, leftOut);
    const layers = [...model.layers.keys()];
    await store.join(layer, (each) => layers.every((other) => store.has(other, each)));
  }

  #isWanted({ layer, groups, bytes, leftOut }: HeldSums, group: number): boolean {
    const statistics = this.#parts.model.statistics[layer];
    const taken = this.#parts.leftOutOf(group);
    if (statistics === undefined || taken === undefined) return false;
    return groups.length === 1 && bytes === sumsBytes(statistics) && isSame(leftOut, taken);
  }

  /** Undefined if the peer disconnected: it will announce its sums again. */
  async #pull(from: PeerId, held: HeldSums): Promise<Uint8Array | undefined> {
    const { run, network, kernels, sha256, model, onPulled } = this.#parts;
    const { digest, bytes, layer, groups } = held;
    const into = new Uint8Array(bytes);
    try {
      const blob = { kind: 'sums', run, digest, bytes } as const;
      await network?.pull([from], blob, into, { signal: this.#stop.signal });
    } catch {
      return undefined;
    }
    const bytesDigest = await kernels.sha256(into);
    const found = sumsDigest(sha256, { layer, groups: groupSet(groups) }, bytesDigest);
    if (hex(found) === hex(digest)) {
      checkSums(model.statistics[layer] ?? [], into);
      onPulled(from, bytes);
      return into;
    }
    const strikes = (this.#strikes.get(from) ?? 0) + 1;
    this.#strikes.set(from, strikes);
    if (strikes >= STRIKES_MAX) throw new FaultError(measureFaults.keepsFailing, { why: from });
    return undefined;
  }
}
