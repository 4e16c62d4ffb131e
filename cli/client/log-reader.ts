/**
 * Reads the log of a data directory, whether or not a daemon runs there.
 *
 *   <data>/log/000001.log, … ──▶ read ──▶ entries since the last reading, the oldest first
 */

import { open, readdir } from 'node:fs/promises';
import { type LogEntry, logFileName, logNumbers } from '../../proto/formats/log-entry.ts';
import { join } from '../system/paths.ts';

const NEWLINE = 0x0a;

export class LogReader {
  readonly #directory: string;
  #number = 0;
  /** The end of the last whole line that was read. */
  #offset = 0;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Undefined where there is no log. */
  async read(): Promise<LogEntry[] | undefined> {
    const entries: LogEntry[] = [];
    for (;;) {
      const numbers = logNumbers(await readdir(this.#directory).catch(() => []));
      // The file that was being read may have been deleted, or the whole log may have started again.
      const number = numbers.find((each) => each >= this.#number) ?? numbers[0];
      if (number === undefined) return undefined;
      this.#switchTo(number);
      // Listed before reading: a file that has a successor does not grow any more.
      const next = numbers.find((each) => each > number);
      for (const line of await this.#lines()) entries.push(entryOf(line));
      if (next === undefined) return entries;
      this.#switchTo(next);
    }
  }

  #switchTo(number: number): void {
    if (number !== this.#number) this.#offset = 0;
    this.#number = number;
  }

  async #lines(): Promise<string[]> {
    const file = await open(join(this.#directory, logFileName(this.#number))).catch(
      () => undefined,
    );
    if (file === undefined) return [];
    try {
      const { size } = await file.stat();
      if (size < this.#offset) this.#offset = 0;
      const bytes = Buffer.alloc(size - this.#offset);
      const { bytesRead } = await file.read(bytes, 0, bytes.length, this.#offset);
      const end = bytes.subarray(0, bytesRead).lastIndexOf(NEWLINE) + 1;
      this.#offset += end;
      return bytes
        .toString('utf8', 0, end)
        .split('\n')
        .filter((line) => line !== '');
    } finally {
      await file.close();
    }
  }
}

function entryOf(line: string): LogEntry {
  try {
    return JSON.parse(line) as LogEntry;
  } catch {
    // A crash or a full disk has truncated the line.
    return { time: '', level: 'warn', machine: '', text: `damaged line: ${line}` };
  }
}
