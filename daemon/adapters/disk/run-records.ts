/**
 * Stores the records of runs in the data directory (proto/formats/run-record.ts).
 *
 *   DIR/runs ──▶ openRunRecords ──▶ the highest number, unfinished runs, and functions to write them
 */

import { randomBytes } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { RunEvent } from '../../../proto/events/events.ts';
import {
  hasEnded,
  historyFileName,
  LAST_RUN_FILE,
  RESERVE_FILE,
  type RunRecord,
  recordFileName,
  recordNumbers,
} from '../../../proto/formats/run-record.ts';
import { type ParsedRecord, parseRecords } from '../../../proto/formats/upgrade-run-record.ts';
import { systemFault, systemFaults } from '../../../proto/system-faults.ts';
import type { DurableFiles } from '../../ports/index.ts';
import type { RunRecords } from '../../ports/queue.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { rm } from '../system/files.ts';
import { openDurableFiles, readText } from './durable-files.ts';
import { isTemporaryName } from './whole-file.ts';

// Of the runs that are done, and of those that have failed. That is a few months with a run each night.
const ENDED_MAX = 100;
// Several records, on a file system with large blocks.
const RESERVE_BYTES = 128 * 1024;
const REWRITE_MS = 5000;

/** @param directory made by the first run */
export async function openRunRecords(directory: string): Promise<RunRecords> {
  const files = openDurableFiles(directory);
  const names = await files.list();
  const parsed = await parseLatestRecords(directory);
  const records = parsed.map(({ record }) => record);
  const spent = await readText(files, LAST_RUN_FILE);
  // No run gets the number of a file that is there, whoever has written it.
  const taken = recordNumbers(names.map((name) => name.replace(/\.ndjson$/, '.json')));
  const last = Math.max(Number.parseInt(spent, 10) || 0, taken.at(-1) ?? 0);
  const writer = new RecordWriter(files, names.includes(RESERVE_FILE));
  await removeUnfinishedWrites(directory);
  for (const { record, isOutdated } of parsed) {
    // A full disk must not keep the daemon from starting.
    if (isOutdated) await writer.write(record).catch(() => undefined);
    else await writer.dropOldest(record);
  }
  const write = (name: string, text: string) => files.write(name, Buffer.from(text));
  return {
    last,
    unfinished: records.filter((record) => !hasEnded(record)),
    write: (record) => writer.write(record),
    spend: (run) => write(LAST_RUN_FILE, `${run}\n`),
    appendHistory: (run, events) => write(historyFileName(run), linesOf(events)),
  };
}

/** A crash during a write leaves a copy of the record, with its token. */
async function removeUnfinishedWrites(directory: string): Promise<void> {
  const names = await readdir(directory).catch(() => []);
  for (const name of names.filter(isTemporaryName))
    await rm(join(directory, name), { force: true });
}

/** A run that fails on a full disk must be recorded as that: otherwise it would look as if the daemon was killed. */
class RecordWriter {
  readonly #files: DurableFiles;
  readonly #writing = new KeyedMutex();
  /** The states of the runs that have ended, in the order of their ends. */
  readonly #ended = new Map<number, RunRecord['state']>();
  readonly #rewrites = new Map<number, NodeJS.Timeout>();
  #hasReserve: boolean;

  constructor(files: DurableFiles, hasReserve: boolean) {
    this.#files = files;
    this.#hasReserve = hasReserve;
  }

  /** If the disk refuses the record, it is written as soon as there is space. */
  write(record: RunRecord): Promise<void> {
    const { run } = record;
    return this.#writing.take(String(run), async () => {
      clearTimeout(this.#rewrites.get(run));
      this.#rewrites.delete(run);
      await this.#writeNow(record).catch((error: unknown) => {
        const rewrite = (): void => void this.write(record).catch(() => undefined);
        if (isFull(error)) this.#rewrites.set(run, setTimeout(rewrite, REWRITE_MS).unref());
        throw error;
      });
      await this.dropOldest(record);
    });
  }

  /** The record with the highest number always stays, since the next number follows from it. */
  async dropOldest({ run, state }: RunRecord): Promise<void> {
    this.#ended.delete(run);
    if (!hasEnded({ state })) return;
    this.#ended.set(run, state);
    const alike = [...this.#ended].flatMap(([other, its]) => (its === state ? other : []));
    const highest = Math.max(...this.#ended.keys());
    for (const old of alike.slice(0, -ENDED_MAX).filter((other) => other !== highest)) {
      this.#ended.delete(old);
      await this.#files.remove(historyFileName(old));
      await this.#files.remove(recordFileName(old));
    }
  }

  async #writeNow(record: RunRecord): Promise<void> {
    const bytes = Buffer.from(`${JSON.stringify(record)}\n`);
    try {
      await this.#files.write(recordFileName(record.run), bytes);
      await this.#reserve();
    } catch (error) {
      // A run that is still writing would take the space at once.
      if (!isFull(error) || record.state === 'runs') throw error;
      this.#hasReserve = false;
      await this.#files.remove(RESERVE_FILE);
      await this.#files.write(recordFileName(record.run), bytes);
    }
  }

  async #reserve(): Promise<void> {
    if (this.#hasReserve) return;
    this.#hasReserve = true;
    // A file system that compresses would store zeros in no space.
    await this.#files.write(RESERVE_FILE, randomBytes(RESERVE_BYTES)).catch(() => {
      this.#hasReserve = false;
    });
  }
}

const isFull = (error: unknown): boolean => systemFault(error)?.kind === systemFaults.diskFull;

/** The records with the highest numbers, ascending. */
export async function readLatestRecords(directory: string, most?: number): Promise<RunRecord[]> {
  return (await parseLatestRecords(directory, most)).map(({ record }) => record);
}

async function parseLatestRecords(
  directory: string,
  most = Number.POSITIVE_INFINITY,
): Promise<ParsedRecord[]> {
  const files = openDurableFiles(directory);
  const numbers = recordNumbers(await files.list()).slice(-most);
  const texts = await Promise.all(numbers.map((run) => readText(files, recordFileName(run))));
  return parseRecords(texts);
}

/** The events of a run that has ended; none if the daemon was killed. */
export async function readHistory(directory: string, run: number): Promise<RunEvent[]> {
  const text = await readText(openDurableFiles(directory), historyFileName(run));
  return text.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line) as RunEvent)));
}

function linesOf(events: readonly RunEvent[]): string {
  return events.map((event) => `${JSON.stringify(event)}\n`).join('');
}
