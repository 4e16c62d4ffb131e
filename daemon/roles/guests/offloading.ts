/**
 * Manages the work that one run offloads to guests, and the attestations that its results depend on.
 *
 *   comparison ──▶ a file ──▶ only then the result is stored        invite banned ──▶ withdrawn ──▶ recomputed
 *
 * Their folder is named after the size of the model, so that they apply to every run that resumes from these
 * results, even from a local copy. Read next: cross-check.ts.
 */

import { comparison } from '../../../proto/formats/comparison.ts';
import type { Ask, SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import type { Comparison } from '../../../proto/reports/guests.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { Clock, DurableFiles, DurableFolders } from '../../ports/index.ts';
import type { UndoPorts } from '../../ports/undo-log.ts';
import { once } from '../../util/once.ts';
import type { GuestAccess } from './guest-network.ts';

export interface GuestPorts {
  readonly guestAccess?: GuestAccess;
  /** Only in runs of a kind that takes guests (start-run.ts). */
  readonly offloading?: Offloading;
}

/** What a stage of a run needs to use guests. */
export interface Guests {
  readonly offloading: Offloading;
  /** Called when the first guest connects; undefined if guests cannot help. */
  readonly ask: () => Promise<Ask | undefined>;
}

interface OffloadingPorts extends UndoPorts {
  readonly guestAccess: GuestAccess;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly measurements: Pick<DurableFolders, 'open'>;
  readonly onNotice: (text: string) => void;
}

/** Sums of this run depend on a guest that is now banned: the run must restart from the valid ones. */
export class Withdrawn extends Error {}

export class Offloading {
  readonly ports: OffloadingPorts;
  /** The SHA-256 of the imatrix file that the run has last written. It outlasts a restart. */
  lastImatrix: string | undefined;
  /** The ids of this run's measurements and units. */
  readonly #own = new Set<string>();
  readonly #kept = new Map<string, Comparison>();
  readonly #reported = new Set<string>();
  #files: DurableFiles | undefined;

  constructor(ports: OffloadingPorts) {
    this.ports = ports;
  }

  /** Runs `work` until none of its sums depends on a withdrawn attestation, then discards the attestations. */
  async carry(work: () => Promise<void>): Promise<void> {
    const { ledger } = this.ports.guestAccess;
    for (let isDone = false; !isDone;) {
      try {
        await work();
        isDone = true;
      } catch (error) {
        if (!(error instanceof Withdrawn)) throw error;
        this.ports.onNotice('recomputing the sums that depend on a banned guest');
      } finally {
        // Only counts are new, which no result depends on.
        if (this.#kept.size > 0) await ledger.write().catch(() => undefined);
      }
    }
    this.#reportWork();
    await this.forget(this.comparisons);
    if (this.#files && (await this.#files.list()).length === 0) await this.#files.drop();
  }

  /** @returns whether the run had another imatrix before it restarted */
  noteImatrix(sha256: string): boolean {
    const before = this.lastImatrix ?? sha256;
    this.lastImatrix = sha256;
    return before !== sha256;
  }

  #reportWork(): void {
    const used = this.standing.filter(({ isSame }) => isSame);
    const guests = used
      .flatMap(({ first, second }) => [first, second])
      .filter(({ invite }) => invite);
    if (guests.length === 0) return;
    const groups = new Set(used.flatMap(({ sums }) => (sums ? `${sums.id} ${sums.group}` : [])))
      .size;
    const tasks = used.filter(({ sums }) => sums === undefined).length;
    const parts = [
      [groups, 'calibration group'],
      [tasks, 'quantization task'],
    ] as const;
    const work = parts.flatMap(([count, what]) =>
      count === 0 ? [] : `${count} ${what}${count === 1 ? '' : 's'}`,
    );
    this.ports.onNotice(
      `guests computed ${work.join(' and ')}, each confirmed by a second machine`,
    );
  }

  /**
   * Loads the attestations for a model.
   * @param ids of the measurement or the units that this run makes of it
   */
  async open(
    source: { readonly merged?: object; readonly remote?: SourceOrigin },
    files: readonly SourceFile[],
    ids: readonly string[],
  ): Promise<Guests> {
    const { guestAccess, measurements } = this.ports;
    for (const id of ids) this.#own.add(id);
    const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
    if (this.#files === undefined) {
      this.#files = await measurements.open(this.#digest(`guests ${bytes}`));
      for (const name of await this.#files.list()) {
        const text = new TextDecoder().decode(await this.#files.read(name));
        // Another run of the same model may have ended meanwhile.
        if (text !== '') this.#kept.set(name, comparison.parse(JSON.parse(text)));
      }
    }
    if (source.merged !== undefined) {
      return this.refuse(
        'guests download the model themselves, so they cannot help with an adapter',
      );
    }
    if (source.remote === undefined) {
      return this.refuse(
        'guests download the model themselves, so they help only with hf:ORG/NAME',
      );
    }
    const { hubUrl, repository, commit } = source.remote;
    const origin = { hubUrl, repository, commit };
    const [largest] = files.toSorted((a, b) => b.bytes - a.bytes);
    const closed = this.refuse(
      `guests cannot help: ${repository} is not publicly readable without a token`,
    );
    const ask = once(async (): Promise<Ask | undefined> => {
      const isPublic = await guestAccess.guestNetwork
        ?.isPublic(origin, largest?.file ?? '')
        .catch(() => false);
      return isPublic === true ? { kind: 'ask', origin, bytes } : await closed.ask();
    });
    return { offloading: this, ask };
  }

  /** Explains to the user, once, why the connected guests get no work. */
  refuse(why: string): Guests {
    const ask = async (): Promise<undefined> => {
      if (!this.#reported.has(why)) this.ports.onNotice(why);
      this.#reported.add(why);
      return undefined;
    };
    return { offloading: this, ask };
  }

  /** The comparisons for this run's results, including those of an earlier process. */
  get comparisons(): Comparison[] {
    return [...this.#kept.values()].filter(({ sums, second }) =>
      sums ? this.#own.has(sums.id) : second.units.some(([unit]) => this.#own.has(unit)),
    );
  }

  /** Those signed only by guests, one of which is now banned. */
  get withdrawn(): Comparison[] {
    return this.comparisons.filter(this.#isWithdrawn, this);
  }

  /** All others. */
  get standing(): Comparison[] {
    const withdrawn = new Set(this.withdrawn);
    return this.comparisons.filter((compared) => !withdrawn.has(compared));
  }

  /**
   * Adopts the attestations that a stored imatrix carries.
   * @returns false if one is withdrawn: the imatrix is then invalid
   */
  restsOn(comparisons: readonly Comparison[]): boolean {
    if (comparisons.some(this.#isWithdrawn, this)) return false;
    for (const compared of comparisons) this.#kept.set(this.#nameOf(compared), compared);
    return true;
  }

  /** Deletes the groups of a measurement whose attestations are withdrawn. @returns whether there were any */
  async dropSums(id: string, drop: (group: number) => Promise<unknown>): Promise<boolean> {
    const withdrawn = this.withdrawn.filter(({ sums }) => sums?.id === id);
    for (const { sums } of withdrawn) if (sums) await drop(sums.group);
    await this.forget(withdrawn);
    return withdrawn.length > 0;
  }

  /** Resolves when it is on disk. */
  async keep(compared: Comparison): Promise<void> {
    const { first, second } = compared;
    if (second.invite !== undefined)
      await this.ports.undoLog?.noteGuests([first.peer, second.peer]);
    const name = this.#nameOf(compared);
    await this.#files?.write(name, new TextEncoder().encode(JSON.stringify(compared)));
    this.#kept.set(name, compared);
  }

  async forget(comparisons: readonly Comparison[]): Promise<void> {
    for (const name of comparisons.map(this.#nameOf, this)) {
      await this.#files?.remove(name);
      this.#kept.delete(name);
    }
  }

  #isWithdrawn({ first, second }: Comparison): boolean {
    const { ledger } = this.ports.guestAccess;
    return (
      second.invite !== undefined && (ledger.isOut(first.invite) || ledger.isOut(second.invite))
    );
  }

  #nameOf({ first, second }: Comparison): string {
    return this.#digest(`${first.signature} ${second.signature}`);
  }

  #digest(text: string): string {
    return this.ports.sha256(new TextEncoder().encode(text)).toHex();
  }
}
