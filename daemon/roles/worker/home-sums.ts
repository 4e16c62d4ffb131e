/**
 * Adds up the sums of this machine's layers if they have Gram matrices, which are too large to send for each group.
 *
 *   sums of a group ──▶ added to those of the groups before ──▶ listed ──▶ finished for refining here
 *
 * They survive a restart of either machine. Read next: pass/held-sums.ts, the other end.
 */

import { mostOf } from '../../../proto/peer/peer-codec.ts';
import type { KeptSums, RunId } from '../../../proto/peer/peer-messages.ts';
import { runId, type Sha256 } from '../../core/ids/unit-id.ts';
import { encodeFinishedSums } from '../../core/importance/finished-sums.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import type { Statistic } from '../../core/models/forward.ts';
import type { DurableFiles, FragmentStore, Kernels } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import type { SumsOf } from '../pass/sums-intake.ts';
import { writeGram } from '../sums/gram-store.ts';
import { SumsStore } from '../sums/sums-store.ts';

interface HomeSumsPorts {
  readonly store: FragmentStore;
  readonly kernels: Kernels;
}

type Statistics = readonly (readonly Statistic[])[];

/** The folder of the sums that are kept for a pass. */
export function sumsFolder(sha256: Sha256, run: RunId): RunId {
  return runId(sha256, ['kept sums', run]);
}

export class HomeSums {
  readonly #ports: HomeSumsPorts;
  readonly #statistics: Statistics;
  readonly #folder: RunId;
  readonly #sums: SumsStore;
  /** One layer at a time is in memory. */
  readonly #finishing = new Mutex();

  private constructor(
    folder: RunId,
    sums: SumsStore,
    statistics: Statistics,
    ports: HomeSumsPorts,
  ) {
    this.#folder = folder;
    this.#sums = sums;
    this.#statistics = statistics;
    this.#ports = ports;
  }

  static async open(
    folder: RunId,
    statistics: Statistics,
    ports: HomeSumsPorts,
  ): Promise<HomeSums> {
    const files = await filesIn(ports.store, folder);
    const sums = await SumsStore.open(files, statistics, ports);
    return new HomeSums(folder, sums, statistics, ports);
  }

  /** If a later layer finds a bad chunk, all groups are measured again: that is too rare to wait for. */
  async keep({ layer, group, leftOut }: SumsOf, bytes: Uint8Array): Promise<void> {
    await this.#sums.drop(group, leftOut);
    await this.#sums.put(layer, [group], leftOut, bytes);
    await this.#sums.join(layer, () => true);
  }

  /** @param layer by default all */
  list(layer: number | undefined): KeptSums[] {
    const files = this.#sums.files.filter((file) => (layer ?? file.layer) === file.layer);
    return files
      .filter(({ leftOut }) => leftOut.length <= mostOf('KeptSums', 'leftOut'))
      .slice(0, mostOf('ListedSums', 'parts'))
      .map(({ groups, name, ...file }) => {
        return {
          ...file,
          first: groups[0] ?? 0,
          groups: groups.length,
          digest: Uint8Array.fromHex(name),
        };
      });
  }

  /**
   * Stores the layer's finished Gram matrices in the folder `home`, by digest, if its sums are one part.
   * @returns the digest by which the rest can be pulled (core/importance/finished-sums.ts)
   */
  finish(layer: number, home: RunId, signal: AbortSignal): Promise<Uint8Array | undefined> {
    const { store, kernels } = this.#ports;
    const statistics = this.#statistics[layer] ?? [];
    return this.#finishing.run(async () => {
      const [file, other] = this.#sums.files.filter((each) => each.layer === layer);
      if (file?.groups[0] !== 0 || other !== undefined) return undefined;
      const bytes = await this.#sums.sums(layer, groupSet(file.groups));
      const files = { write: (name: string, gram: Uint8Array) => store.put(home, name, gram) };
      const entries = await writeGram({ statistics, bytes }, files, this.#ports, signal);
      const rest = encodeFinishedSums(statistics, bytes, entries);
      const digest = await kernels.sha256(rest);
      await store.put(this.#folder, digest.toHex(), rest);
      return digest;
    });
  }
}

/** Not durable, but each file has a checksum. */
async function filesIn(store: FragmentStore, folder: RunId): Promise<DurableFiles> {
  const sizes = new Map(await store.list(folder));
  return {
    list: async () => [...sizes.keys()],
    read: async (name) => {
      const into = new Uint8Array(sizes.get(name) ?? 0);
      return (await store.read(folder, name, into)) ? into : undefined;
    },
    write: async (name, ...parts) => {
      await store.put(folder, name, ...parts);
      sizes.set(
        name,
        parts.reduce((sum, { length }) => sum + length, 0),
      );
    },
    remove: (name) => store.remove(folder, name),
    drop: () => store.drop(folder),
  };
}
