/**
 * Stores the records of runs in the data directory (proto/formats/run-record.ts).
 *
 *   DIR/runs ──▶ openRunRecords ──▶ the highest number, unfinished runs, and functions to write them
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import {
  hasEnded,
  historyFileName,
  LAST_RUN_FILE,
  type RunRecord,
  recordFileName,
  recordNumbers,
} from '../../../proto/formats/run-record.ts';
import { parseRecord } from '../../../proto/formats/upgrade-run-record.ts';
import type { RunRecords } from '../../ports/queue.ts';
import { openDurableFiles, readText } from './durable-files.ts';

// Enough for a few months with a run each night.
const ENDED_MAX = 100;

/** @param directory made by the first run */
export async function openRunRecords(directory: string): Promise<RunRecords> {
  const files = openDurableFiles(directory);
  const names = await files.list();
  const numbers = recordNumbers(names);
  const texts = await Promise.all(numbers.map((run) => readText(files, recordFileName(run))));
  const records = texts.flatMap((text) => parseRecord(text) ?? []);
  const spent = await readText(files, LAST_RUN_FILE);
  // No run gets the number of a file that is there, whoever has written it.
  const taken = recordNumbers(names.map((name) => name.replace(/\.ndjson$/, '.json')));
  const last = Math.max(Number.parseInt(spent, 10) || 0, taken.at(-1) ?? 0);
  // The newest record always stays, since the next number follows from it.
  for (const { run } of records.filter(hasEnded).slice(0, -ENDED_MAX)) {
    await files.remove(historyFileName(run));
    await files.remove(recordFileName(run));
  }
  const write = (name: string, text: string) => files.write(name, Buffer.from(text));
  return {
    last,
    unfinished: records.filter((record) => !hasEnded(record)),
    write: (record) => write(recordFileName(record.run), `${JSON.stringify(record)}\n`),
    spend: (run) => write(LAST_RUN_FILE, `${run}\n`),
    appendHistory: (run, events) => write(historyFileName(run), linesOf(events)),
  };
}

/** The records with the highest numbers, ascending. */
export async function readLatestRecords(directory: string, most: number): Promise<RunRecord[]> {
  const files = openDurableFiles(directory);
  const numbers = recordNumbers(await files.list()).slice(-most);
  const texts = await Promise.all(numbers.map((run) => readText(files, recordFileName(run))));
  return texts.flatMap((text) => parseRecord(text) ?? []);
}

/** The events of a run that has ended; none if the daemon was killed. */
export async function readHistory(directory: string, run: number): Promise<RunEvent[]> {
  const text = await readText(openDurableFiles(directory), historyFileName(run));
  return text.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line) as RunEvent)));
}

function linesOf(events: readonly RunEvent[]): string {
  return events.map((event) => `${JSON.stringify(event)}\n`).join('');
}
