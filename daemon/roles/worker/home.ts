/**
 * Tracks what this machine keeps of its layers for all stages of a run: weights and blocks.
 *
 *   leases ──▶ keep ──▶ the store ──▶ blocksOf ──▶ a pass through the output, which is on another machine
 *
 * Only what this process has written or checked counts, so a file that a crash has torn is never used. Read
 * next: pass/homes.ts, the other end.
 */

import type { LeasedTask, RunId } from '../../../proto/peer/peer-messages.ts';
import { partsOf } from '../../core/plan/kept-blocks.ts';
import type { LayerPiece } from '../../core/plan/layer-source.ts';
import type { FragmentStore, Kernels, WeightPiece } from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { mapStored } from '../shared/mapped-weights.ts';

interface KeptExtent {
  readonly unit: string;
  readonly offset: number;
  readonly bytes: number;
}

interface HomePorts {
  readonly store: FragmentStore;
  readonly kernels: Pick<Kernels, 'checksum'>;
}

/** The folder of the weights that outlive a window, and the layers that belong there. */
export interface KeptWeights {
  readonly home: Home;
  readonly layers: readonly number[];
}

export class Home {
  readonly run: RunId;
  /** The checksum of each piece of the source that has been compared with its digests, by its key. */
  readonly checked = new Map<string, string>();
  /** By those keys: two passes may need a piece at once. */
  readonly pulls = new KeyedMutex();
  readonly #store: FragmentStore;
  readonly #kernels: HomePorts['kernels'];
  /** By output and offset. */
  readonly #extents = new Map<string, Map<number, KeptExtent>>();
  readonly #sorted = new Map<string, readonly KeptExtent[]>();

  constructor(run: RunId, { store, kernels }: HomePorts) {
    this.#kernels = kernels;
    this.run = run;
    this.#store = store;
  }

  async markChecked(key: string, piece: Uint8Array): Promise<void> {
    this.checked.set(key, (await this.#kernels.checksum(piece)).toHex());
  }

  /** Whether the piece was checked before and has not changed, which is quicker to tell than its digests. */
  async readChecked(key: string, into: Uint8Array): Promise<boolean> {
    const known = this.checked.get(key);
    if (known === undefined || !(await this.#store.read(this.run, key, into))) return false;
    return (await this.#kernels.checksum(into)).toHex() === known;
  }

  /** Never rejects: a pass pulls the blocks that did not fit on the disk. */
  async keep({ keep, extents }: LeasedTask, made: ReadonlyMap<string, Uint8Array>): Promise<void> {
    for (const [index, { unit }] of keep ? extents.entries() : []) {
      const blocks = made.get(unit);
      if (blocks === undefined) continue;
      try {
        await this.#store.put(this.run, unit, blocks);
      } catch {
        return;
      }
      for (const { extent, output, offset } of keep?.places ?? []) {
        if (extent !== index) continue;
        const known = this.#extents.get(output) ?? new Map<number, KeptExtent>();
        this.#extents.set(output, known.set(offset, { unit, offset, bytes: blocks.length }));
        this.#sorted.delete(output);
      }
    }
  }

  /** Undefined unless this machine has made all blocks of the piece. */
  blocksOf(output: string, piece: LayerPiece): WeightPiece[] | undefined {
    const sorted =
      this.#sorted.get(output) ??
      [...(this.#extents.get(output)?.values() ?? [])].sort((a, b) => a.offset - b.offset);
    this.#sorted.set(output, sorted);
    return partsOf(sorted, piece)?.map(({ extent, offset, rows }) => {
      return mapStored(this.#store, { run: this.run, key: extent.unit }, rows, offset);
    });
  }
}
