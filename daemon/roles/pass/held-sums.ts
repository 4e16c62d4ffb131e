/**
 * Tracks the sums that stay at the homes of their layers, and collects each layer's once, when it has all groups.
 *
 *   kept by a worker ──▶ counts as stored ──▶ the layer is done ──▶ pulled into the store
 *                               └─ the worker leaves ──▶ lost, unless it comes back with them
 *
 * The Gram matrices stay at the home if the pass allows that and the home has all groups. Otherwise they are copied
 * too, and a machine that is lost later costs no measurement. Read next: worker/home-sums.ts, the other end.
 */

import { reasonOf } from '../../../proto/fault.ts';
import type {
  KeptSums,
  ListedSums,
  PeerId,
  StageLease,
} from '../../../proto/peer/peer-messages.ts';
import { finishedSumsBytes } from '../../core/importance/finished-sums.ts';
import { visitsOf } from '../../core/models/forward/visits.ts';
import type { Network } from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { Mutex } from '../../util/mutex.ts';
import type { Machine } from '../shared/machines.ts';
import { pullChecked, retry } from '../shared/retry.ts';
import { isSame, leftOutOf } from '../sums/sums-store.ts';
import type { MeasurePorts, Measuring } from './prepare-measure.ts';
import type { SumsOf } from './sums-intake.ts';

type Holder = Pick<Machine<StageLease>, 'peer' | 'gone'>;

interface HeldSumsParts extends Pick<Measuring, 'run' | 'store' | 'model' | 'keepsGramAtHomes'> {
  readonly network: Network;
  readonly ports: Pick<MeasurePorts, 'clock' | 'kernels'>;
  /** Any lease of the pass, by which a worker opens it. */
  readonly lease: StageLease;
  /** The chunks of a group that are left out; undefined if there is no such group. */
  readonly leftOutOf: (group: number) => readonly number[] | undefined;
  /** A machine that cannot deliver what it has kept is deleted from them. */
  readonly keepers: Set<PeerId>;
  readonly onLost: (layer: number, group: number) => void;
  readonly onFailed: (peer: PeerId, why: string) => void;
  readonly onPulled: (peer: PeerId, bytes: number) => void;
}

export class HeldSums {
  readonly #parts: HeldSumsParts;
  /** By layer and group. */
  readonly #holders = new Map<number, Map<number, Holder>>();
  readonly #turns = new KeyedMutex();
  /** The Gram matrices of one layer at a time are in memory. */
  readonly #copying = new Mutex();
  readonly #unreliable = new Set<PeerId>();

  constructor(parts: HeldSumsParts) {
    this.#parts = parts;
  }

  get isEmpty(): boolean {
    return this.#holders.size === 0;
  }

  has(layer: number): boolean {
    return this.#holders.has(layer);
  }

  add(holder: Holder, { layer, group, leftOut }: SumsOf): void {
    if (this.#parts.store.has(layer, group, leftOut)) return;
    this.#holders.set(layer, (this.#holders.get(layer) ?? new Map()).set(group, holder));
  }

  /** The sums that a machine has kept for an earlier process, or before its link broke. */
  async find({ peer, gone: signal }: Holder): Promise<SumsOf[]> {
    const { network, lease: of } = this.#parts;
    if (this.#unreliable.has(peer)) return [];
    const listed = await network.call(peer, { kind: 'list-sums', of }, { signal }).catch(() => {});
    return (listed?.parts ?? []).flatMap((part) =>
      Array.from({ length: part.groups }, (_, at) => part.first + at)
        .filter((group) => this.#parts.leftOutOf(group) !== undefined)
        .map((group) => ({ layer: part.layer, group, leftOut: leftOutOf(group, part) })),
    );
  }

  /** The machine has left. */
  lose(peer: PeerId): void {
    for (const [layer, holders] of this.#holders) {
      for (const [group, holder] of holders) if (holder.peer === peer) this.#settle(layer, group);
    }
  }

  /** @throws FaultError of this machine's disk */
  collect(layer: number): Promise<void> {
    return this.#turns.take(String(layer), async () => {
      const held = [...(this.#holders.get(layer) ?? [])];
      await this.#store(layer, new Map(held));
      for (const [group, holder] of held) {
        if (this.#holders.get(layer)?.get(group) !== holder) continue;
        if (!this.#settle(layer, group) && !holder.gone.aborted) {
          this.#unreliable.add(holder.peer);
          this.#parts.keepers.delete(holder.peer);
        }
      }
    });
  }

  /** @param held by group */
  async #store(layer: number, held: ReadonlyMap<number, Holder>): Promise<void> {
    const { store, leftOutOf: leftOut } = this.#parts;
    const holders = new Set(held.values());
    for (const holder of holders) {
      if (holders.size === 1) await this.#finishAtHome(holder, layer);
      if ([...held.keys()].every((group) => store.has(layer, group, leftOut(group)))) return;
      await this.#copying.run(() => this.#pull(holder, layer));
    }
  }

  /** @returns whether the sums are in the store */
  #settle(layer: number, group: number): boolean {
    const { store, leftOutOf: leftOut, onLost } = this.#parts;
    const holders = this.#holders.get(layer);
    holders?.delete(group);
    if (holders?.size === 0) this.#holders.delete(layer);
    if (store.has(layer, group, leftOut(group))) return true;
    onLost(layer, group);
    return false;
  }

  readonly #isValid = (group: number, chunks: readonly number[]): boolean =>
    isSame(this.#parts.leftOutOf(group) ?? [-1], chunks);

  /** If this fails, `#pull` copies the sums or says why it cannot. */
  async #finishAtHome({ peer: home, gone: signal }: Holder, layer: number): Promise<void> {
    const { network, ports, run, lease: of, model, store, keepsGramAtHomes } = this.#parts;
    // Only the coordinator has all visits of a looped layer.
    if (!keepsGramAtHomes || visitsOf(model.layers, layer).length > 1) return;
    const bytes = finishedSumsBytes(model.statistics[layer] ?? []);
    let found: { readonly part: KeptSums; readonly sums: Uint8Array } | undefined;
    const use = async ({ parts: [part], finished: digest }: ListedSums): Promise<void> => {
      if (part === undefined || digest === undefined || !this.#hasAllGroups(part)) return;
      const blob = { kind: 'sums', run, digest, bytes } as const;
      found = {
        part,
        sums: await pullChecked({ ...ports, network }, [home], blob, digest, signal),
      };
    };
    const request = { kind: 'list-sums', of, layer, keepsGram: true } as const;
    await network.call(home, request, { signal, use }).catch(() => undefined);
    if (found === undefined) return;
    this.#parts.onPulled(home, bytes);
    const groups = [...Array(found.part.groups).keys()];
    const { leftOut } = found.part;
    await store.putFinished({ layer, groups, leftOut, home }, found.sums, this.#isValid);
  }

  #hasAllGroups({ first, groups }: KeptSums): boolean {
    const isGroup = (group: number): boolean => this.#parts.leftOutOf(group) !== undefined;
    return first === 0 && isGroup(groups - 1) && !isGroup(groups);
  }

  async #pull(holder: Holder, layer: number): Promise<void> {
    const { network, lease: of, store, onPulled } = this.#parts;
    const { peer, gone: signal } = holder;
    const files: Uint8Array[] = [];
    const use = async ({ parts }: { readonly parts: readonly KeptSums[] }): Promise<void> => {
      for (const part of parts) {
        if (part.groups > 1 || !store.has(layer, part.first))
          files.push(await this.#read(holder, part));
      }
    };
    // Whatever does not arrive is measured again.
    await network.call(peer, { kind: 'list-sums', of, layer }, { signal, use }).catch((error) => {
      if (!signal.aborted && !this.#unreliable.has(peer))
        this.#parts.onFailed(peer, reasonOf(error));
    });
    for (const file of files) {
      onPulled(peer, file.length);
      await store.adopt(file, this.#isValid);
    }
  }

  async #read({ peer, gone: signal }: Holder, { digest, bytes }: KeptSums): Promise<Uint8Array> {
    const { network, run, ports, store } = this.#parts;
    if (bytes > store.fileBytesMax) throw new Error('the sums are too large for this model');
    const into = new Uint8Array(bytes);
    const blob = { kind: 'sums', run, digest, bytes } as const;
    await retry(() => network.pull([peer], blob, into, { signal }), ports.clock, signal);
    return into;
  }
}
