/**
 * Writes the daemon's log, which `quantd logs` shows.
 *
 *   write ──▶ secrets masked ──▶ one JSON line ──▶ <data>/log/000001.log, … (proto/formats/log-entry.ts)
 *
 * Each line is written before `write` returns, so that the last lines of a dying process are there; writing to
 * the page cache takes a few microseconds. A line that cannot be written is dropped and counted: no run waits
 * for the log or fails because of it.
 */

import {
  closeSync,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  rmSync,
  writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { jsonLine } from '../../../proto/encoding/escape.ts';
import { withoutSecrets } from '../../../proto/encoding/redact.ts';
import { FaultError } from '../../../proto/fault.ts';
import {
  type LogEntry,
  type LogLevel,
  type LogSubject,
  logFileName,
  logNumbers,
} from '../../../proto/formats/log-entry.ts';
import type { Log } from '../../ports/index.ts';

/** About 40,000 lines: a long run with all its messages. */
const FILE_BYTES_MAX: number = 8 * 1024 * 1024;
const FILES_MAX = 5;
/** Stacks and texts of other programs may be long. */
const TEXT_CHARACTERS_MAX = 8000;

export interface LogFileOptions {
  /** Created with the first line. */
  readonly directory: string;
  readonly machine: string;
  readonly hasMessages: boolean;
  /** Called once if a line cannot be written. */
  readonly onLoss: (why: string) => void;
  readonly fileBytesMax?: number;
  readonly filesMax?: number;
}

export class LogFile implements Log {
  readonly hasMessages: boolean;
  /** Why the last line could not be written; undefined if it was. */
  loss: string | undefined;
  readonly #options: Required<LogFileOptions>;
  readonly #secrets = new Set<string>();
  #file: { readonly descriptor: number; readonly number: number } | undefined;
  #linesLost = 0;
  #hasComplained = false;

  constructor(options: LogFileOptions) {
    this.#options = { fileBytesMax: FILE_BYTES_MAX, filesMax: FILES_MAX, ...options };
    this.hasMessages = options.hasMessages;
  }

  /** Masks this text in every later line. */
  hide(secret: string | undefined): void {
    if (secret !== undefined) this.#secrets.add(secret);
  }

  write(level: LogLevel, text: string, about: LogSubject = {}): void {
    try {
      if (this.#linesLost > 0) {
        this.#append(
          this.#line('warn', `${this.#linesLost} lines before this could not be written`),
        );
        this.#linesLost = 0;
      }
      this.#append(this.#line(level, text, about));
      this.loss = undefined;
    } catch (error) {
      this.#linesLost++;
      this.close();
      this.loss = errorText(error);
      if (!this.#hasComplained) this.#options.onLoss(this.loss);
      this.#hasComplained = true;
    }
  }

  /** The next line opens the file again. */
  close(): void {
    const descriptor = this.#file?.descriptor;
    this.#file = undefined;
    try {
      if (descriptor !== undefined) closeSync(descriptor);
    } catch {
      // Some file systems report a full disk only now.
    }
  }

  #line(level: LogLevel, text: string, about: LogSubject = {}): string {
    const { machine } = this.#options;
    const shown = withoutSecrets(text, this.#secrets).slice(0, TEXT_CHARACTERS_MAX);
    const entry: LogEntry = {
      time: new Date().toISOString(),
      level,
      machine,
      ...about,
      text: shown,
    };
    return jsonLine(entry);
  }

  #append(line: string): void {
    const bytes = Buffer.from(line);
    this.#file ??= this.#openLast();
    const { size, nlink } = fstatSync(this.#file.descriptor);
    if (size > 0 && size + bytes.length > this.#options.fileBytesMax) {
      const next = this.#file.number + 1;
      this.close();
      this.#file = this.#open(next);
      this.#removeOld(next);
    } else if (nlink === 0) {
      // Somebody has deleted the log, so it starts again.
      this.close();
      this.#file = this.#openLast();
    }
    const written = writeSync(this.#file.descriptor, bytes);
    if (written < bytes.length) throw new Error('a line was only partly written');
  }

  #openLast(): { descriptor: number; number: number } {
    const { directory } = this.#options;
    // If the data directory was removed, the log must not recreate it.
    if (!existsSync(directory)) mkdirSync(directory, { mode: 0o700 });
    const file = this.#open(logNumbers(readdirSync(directory)).at(-1) ?? 1);
    // Set before the write, which fails on a full disk, so that `close` finds the descriptor.
    this.#file = file;
    // A crash or a full disk may have truncated the last line. Readers skip empty lines.
    if (fstatSync(file.descriptor).size > 0) writeSync(file.descriptor, '\n');
    return file;
  }

  #open(number: number): { descriptor: number; number: number } {
    const path = join(this.#options.directory, logFileName(number));
    return { descriptor: openSync(path, 'a', 0o600), number };
  }

  #removeOld(newest: number): void {
    const { directory, filesMax } = this.#options;
    for (const number of logNumbers(readdirSync(directory))) {
      if (number <= newest - filesMax) rmSync(join(directory, logFileName(number)));
    }
  }
}

/** The text of an error for the log; for a bug also the stack. */
export function errorText(error: unknown): string {
  if (error instanceof FaultError) return error.message;
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
