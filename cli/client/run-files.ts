/**
 * Reads the run records in a data directory without a daemon.
 *
 *   <data>/runs ──▶ readRuns, readHistory (proto/formats/run-record.ts)
 */

import { readdirSync, readFileSync } from 'node:fs';
import type { RunEvent } from '../../proto/events/events.ts';
import {
  historyFileName,
  isOpen,
  RUNS_FOLDER,
  type RunRecord,
  recordFileName,
  recordNumbers,
} from '../../proto/formats/run-record.ts';
import { parseRecords } from '../../proto/formats/upgrade-run-record.ts';
import { handledFaults } from '../../proto/handled-faults.ts';
import { join } from '../system/paths.ts';
import { type Client, ReportedFault } from './client.ts';

/** Sorted by number. */
export function readRuns(directory: string): RunRecord[] {
  const folder = join(directory, RUNS_FOLDER);
  const numbers = recordNumbers(tryRead(() => readdirSync(folder)) ?? []);
  const texts = numbers.flatMap(
    (run) => tryRead(() => readFileSync(join(folder, recordFileName(run)), 'utf8')) ?? [],
  );
  return parseRecords(texts).map(({ record }) => record);
}

/** The events of a run that has ended. */
export function readHistory(directory: string, run: number): RunEvent[] {
  const path = join(directory, RUNS_FOLDER, historyFileName(run));
  const lines = (tryRead(() => readFileSync(path, 'utf8')) ?? '').split('\n');
  return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as RunEvent);
}

/** Undefined if the file is missing or was removed meanwhile. */
function tryRead<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** The events of a run from the daemon, or from the disk if it has ended before the daemon was asked. */
export async function* eventsOfRun(
  client: Pick<Client, 'follow'>,
  directory: string,
  run: number,
): AsyncGenerator<RunEvent> {
  try {
    yield* client.follow(run);
  } catch (error) {
    if (!(error instanceof ReportedFault) || error.fault.code !== handledFaults.noSuchRun.code)
      throw error;
    const record = readRuns(directory).find((each) => each.run === run);
    if (record === undefined || isOpen(record)) throw error;
    yield* readHistory(directory, run);
  }
}
