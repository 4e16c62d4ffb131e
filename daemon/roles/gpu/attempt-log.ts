/** Implements the `UndoLog` port for one attempt at a command, which a mismatch ends. */

import type { UndoEntry } from '../../../proto/formats/undo-log.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { RemoteOutput, UndoLog } from '../../ports/undo-log.ts';
import type { Card } from './cards.ts';
import type { CommandLog } from './command-log.ts';
import type { CommandLogs } from './command-logs.ts';

interface AttemptParts {
  readonly log: CommandLog;
  readonly logs: CommandLogs;
  readonly sha256: Sha256;
  /** The cards that this attempt answers for. */
  readonly cards: () => readonly Card[];
  readonly isCpuOnly: boolean;
  /** False if a signed release is only an intermediate result. */
  readonly isSigningFinal: boolean;
}

export class AttemptLog implements UndoLog {
  readonly generation: readonly number[];
  /** Aborted when the attempt's results are known to be suspect. */
  readonly discarded = new AbortController();
  readonly log: CommandLog;
  readonly isCpuOnly: boolean;
  readonly #parts: AttemptParts;
  readonly #exempt = new Set<string>();

  constructor(parts: AttemptParts) {
    const { generation } = parts.logs.counts;
    this.generation = generation === 0 ? [] : [generation];
    this.log = parts.log;
    this.isCpuOnly = parts.isCpuOnly;
    this.#parts = parts;
    this.followCards();
  }

  get hasCards(): boolean {
    this.followCards();
    return !this.isCpuOnly && this.log.cards.size > 0;
  }

  /** Adds the cards that can work for the command now, and those of these guests. */
  followCards(guests: readonly PeerId[] = []): void {
    for (const { machine, isUsed, isGuest, mismatches } of this.#parts.cards()) {
      if (isUsed && (!isGuest || guests.includes(machine))) this.log.addCard(machine, mismatches);
    }
  }

  /** Call it before an entry is read. */
  async noteUse(entry: UndoEntry): Promise<void> {
    if (this.discarded.signal.aborted || this.log.has(entry)) return;
    this.#parts.logs.inherit(this.log, entry);
    await this.log.save();
  }

  /** Call it before an entry is written. Without a card it does nothing. */
  async note(entry: UndoEntry): Promise<void> {
    this.discarded.signal.throwIfAborted();
    if (!this.hasCards) return;
    if (!this.log.has(entry)) this.#parts.logs.inherit(this.log, entry);
    this.log.add(entry);
    await this.#save();
  }

  noteFile(directory: string, file: string, content?: Uint8Array): Promise<void> {
    const digest = content && { sha256: this.#parts.sha256(content).toHex() };
    return this.note({ kind: 'file', directory, file, ...digest });
  }

  async noteRemote({ peer, release, file, id }: RemoteOutput, isComplete: boolean): Promise<void> {
    // An output that is complete from the start may have taken over this command's draft.
    const hasDraft = this.log.entries.some(
      (entry) => entry.kind === 'remote' && entry.peer === peer && entry.file === file,
    );
    if (!isComplete || hasDraft) await this.note({ kind: 'remote', peer, release, file, id });
  }

  async noteGuests(peers: readonly PeerId[]): Promise<void> {
    this.discarded.signal.throwIfAborted();
    this.followCards(peers);
    await this.#save();
  }

  async noteSigned(directory: string): Promise<void> {
    this.discarded.signal.throwIfAborted();
    if (!this.#parts.isSigningFinal || !this.hasCards) return;
    const isInRelease = (entry: UndoEntry): boolean =>
      entry.kind === 'file'
        ? entry.sha256 !== undefined
        : ['output', 'remote'].includes(entry.kind);
    this.log.remove(this.log.entries.filter(isInRelease));
    this.log.update({ signed: directory });
    await this.#save();
  }

  exempt(directory: string, file: string): void {
    this.#exempt.add(`${directory}/${file}`);
  }

  isExempt(directory: string, file: string): boolean {
    return this.#exempt.has(`${directory}/${file}`);
  }

  hasOutput(directory: string, file: string): boolean {
    return this.log.entries.some(
      (entry) => entry.kind === 'output' && entry.directory === directory && entry.file === file,
    );
  }

  async #save(): Promise<void> {
    await this.log.save();
    this.discarded.signal.throwIfAborted();
  }
}
