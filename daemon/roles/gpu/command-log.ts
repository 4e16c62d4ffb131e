/** The durable record of what one command has stored, and of the cards that may have contributed to it. */

import { UNDO_VERSION, type UndoEntry, type UndoRecord } from '../../../proto/formats/undo-log.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';

type State = Pick<UndoRecord, 'mismatch' | 'signed' | 'overwrite'>;

const keyOf = (entry: UndoEntry): string => canonicalJson(entry);

export class CommandLog {
  readonly id: string;
  readonly #files: DurableFiles;
  readonly #entries: Map<string, UndoEntry>;
  readonly #cards: Map<string, number>;
  readonly #writing = new Mutex();
  #state: State;
  #isOnDisk: boolean;
  #hasChanged = false;

  constructor(id: string, files: DurableFiles, stored?: UndoRecord) {
    const { v, entries = [], cards = {}, ...state } = stored ?? {};
    this.id = id;
    this.#files = files;
    this.#entries = new Map(entries.map((entry) => [keyOf(entry), entry]));
    this.#cards = new Map(Object.entries(cards));
    this.#state = state;
    this.#isOnDisk = stored !== undefined;
  }

  get entries(): UndoEntry[] {
    return [...this.#entries.values()];
  }

  /** By machine: its number of mismatches when its card joined the command. */
  get cards(): ReadonlyMap<string, number> {
    return this.#cards;
  }

  get state(): State {
    return this.#state;
  }

  /** Such a log needs no file. */
  get isEmpty(): boolean {
    const { signed, overwrite } = this.#state;
    return this.#entries.size === 0 && signed === undefined && overwrite !== 'due';
  }

  has(entry: UndoEntry): boolean {
    return this.#entries.has(keyOf(entry));
  }

  add(entry: UndoEntry): void {
    this.#hasChanged ||= !this.has(entry);
    this.#entries.set(keyOf(entry), entry);
  }

  remove(entries: readonly UndoEntry[]): void {
    for (const entry of entries) if (this.#entries.delete(keyOf(entry))) this.#hasChanged = true;
  }

  /** Only the first call for each machine counts. */
  addCard(machine: string, mismatches: number): void {
    if (this.#cards.has(machine)) return;
    this.#cards.set(machine, mismatches);
    this.#hasChanged = true;
  }

  update(state: State): void {
    this.#state = { ...this.#state, ...state };
    this.#hasChanged = true;
  }

  /** Forgets everything but the permission to overwrite. */
  reset(): void {
    this.#entries.clear();
    this.#cards.clear();
    this.update({ mismatch: undefined, signed: undefined });
  }

  /** Resolves when all changes so far are durable. */
  save(): Promise<void> {
    return this.#writing.run(async () => {
      if (!this.#hasChanged) return;
      this.#hasChanged = false;
      try {
        await this.#write();
      } catch (error) {
        this.#hasChanged = true;
        throw error;
      }
    });
  }

  async #write(): Promise<void> {
    if (this.isEmpty) {
      if (this.#isOnDisk) await this.#files.remove(this.id);
      this.#isOnDisk = false;
      return;
    }
    const record: UndoRecord = {
      v: UNDO_VERSION,
      entries: this.entries,
      cards: Object.fromEntries(this.#cards),
      ...this.#state,
    };
    this.#isOnDisk = true;
    await this.#files.write(this.id, new TextEncoder().encode(JSON.stringify(record)));
  }
}
