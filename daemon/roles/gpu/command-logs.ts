/** The logs of all unfinished commands, and this machine's counts of mismatches. */

import {
  COUNTS_FILE,
  type MismatchCounts,
  mismatchCounts,
  UNDO_VERSION,
  type UndoEntry,
  undoRecord,
} from '../../../proto/formats/undo-log.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { CommandLog } from './command-log.ts';

const LOG_NAME = /^[0-9a-f]{32}$/;

export class CommandLogs {
  readonly #files: DurableFiles;
  readonly #logs = new Map<string, CommandLog>();
  /** One element for each run that has a log open. */
  readonly #inUse: CommandLog[] = [];
  readonly #writing = new Mutex();
  #counts: MismatchCounts;

  private constructor(files: DurableFiles, counts: MismatchCounts | undefined) {
    this.#files = files;
    this.#counts = counts ?? { v: UNDO_VERSION, own: 0, generation: 0 };
  }

  static async open(files: DurableFiles): Promise<CommandLogs> {
    const logs = new CommandLogs(files, parse(await files.read(COUNTS_FILE), mismatchCounts));
    for (const id of (await files.list()).filter((name) => LOG_NAME.test(name))) {
      const stored = parse(await files.read(id), undoRecord);
      if (stored !== undefined) logs.#logs.set(id, new CommandLog(id, files, stored));
    }
    return logs;
  }

  get all(): CommandLog[] {
    return [...this.#logs.values()];
  }

  get counts(): MismatchCounts {
    return this.#counts;
  }

  /** The counts change at once, and are durable when it resolves. */
  countDiscard({ isOwnCard }: { readonly isOwnCard: boolean }): Promise<void> {
    const { v, own, generation } = this.#counts;
    this.#counts = { v, own: own + (isOwnCard ? 1 : 0), generation: generation + 1 };
    return this.#writing.run(() =>
      this.#files.write(COUNTS_FILE, new TextEncoder().encode(JSON.stringify(this.#counts))),
    );
  }

  /** Resolves when no write of the counts is under way. */
  countsWritten(): Promise<void> {
    return this.#writing.run(async () => undefined);
  }

  /** The caller must give it back. */
  take(id: string): CommandLog {
    const log = this.#logs.get(id) ?? new CommandLog(id, this.#files);
    this.#logs.set(id, log);
    this.#inUse.push(log);
    return log;
  }

  giveBack(log: CommandLog): void {
    this.#inUse.splice(this.#inUse.indexOf(log), 1);
    for (const each of this.all)
      if (each.isEmpty && !this.isInUse(each)) this.#logs.delete(each.id);
  }

  isInUse(log: CommandLog): boolean {
    return this.#inUse.includes(log);
  }

  /** A command that uses what another one has stored depends on the same cards. */
  inherit(log: CommandLog, entry: UndoEntry): void {
    for (const other of this.all) {
      if (other === log || other.state.mismatch !== undefined || !other.has(entry)) continue;
      log.add(entry);
      for (const [machine, mismatches] of other.cards) log.addCard(machine, mismatches);
    }
  }

  /** The results of a command that has succeeded are final, even if an unfinished one has begun them. */
  async accept(log: CommandLog): Promise<void> {
    const resting = this.all.filter((other) => !this.isInUse(other));
    for (const other of resting) other.remove(log.entries);
    log.reset();
    log.update({ overwrite: undefined });
    for (const each of [log, ...resting]) await each.save();
  }
}

/** Undefined for a file that is missing, or that another program or a later version has written. */
function parse<Value>(
  bytes: Uint8Array | undefined,
  schema: { parse(value: unknown): Value },
): Value | undefined {
  try {
    return schema.parse(JSON.parse(new TextDecoder().decode(bytes)));
  } catch {
    return undefined;
  }
}
