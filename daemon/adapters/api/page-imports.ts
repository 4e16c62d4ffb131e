/**
 * Runs the dashboard's imports, and records how each has gone, whether or not a page is open.
 *
 *   start ──▶ `running` on the disk ──▶ quantd import ──▶ `done`, `failed` or `cancelled` on the disk
 *
 * An import that has not ended with its daemon is repeated by the next one, which skips what has arrived.
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { ResultImport, RunResult } from '../../../proto/page/answers.ts';
import { importCommand, processArguments } from '../../../proto/page/commands.ts';
import {
  IMPORTS_FILE,
  IMPORTS_VERSION,
  type ImportRecord,
  importRecords,
} from '../../../proto/page/import-records.ts';
import type { PageImport } from '../../../proto/page/requests.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { readText } from '../disk/durable-files.ts';
import { apiFaults, messageOf } from './api-faults.ts';
import type { PageCommands } from './page-commands.ts';

type Line = RunEvent | ({ readonly type: 'imported' } & NonNullable<ImportRecord['imported']>);
type ResultName = Pick<PageImport, 'run' | 'file'>;
type FindResult = (signal: AbortSignal) => Promise<RunResult>;

interface Job {
  readonly stop: AbortController;
  /** Settles when its command has exited, and its end is on the disk. */
  readonly ended: Promise<void>;
}

// This equals the number of runs that the data directory keeps.
const RECORDS_MAX = 100;

const keyOf = ({ run, file }: ResultName): string => `${run} ${file}`;

export class PageImports {
  readonly #commands: PageCommands;
  readonly #files: DurableFiles;
  /** The last import of each result, the oldest first. */
  readonly #records = new Map<string, ImportRecord>();
  readonly #progress = new Map<string, ResultImport['progress']>();
  readonly #jobs = new Map<string, Job>();
  #written: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(commands: PageCommands, files: DurableFiles) {
    this.#commands = commands;
    this.#files = files;
  }

  get hasWork(): boolean {
    return this.#jobs.size > 0;
  }

  /** A file that cannot be read counts as empty. */
  async load(): Promise<void> {
    const stored = await readText(this.#files, IMPORTS_FILE)
      .then((text) => importRecords.parse(JSON.parse(text)))
      .catch(() => undefined);
    for (const record of stored?.imports ?? []) this.#records.set(keyOf(record.request), record);
  }

  /** Repeats the imports that an earlier daemon has not finished. */
  resume(findResult: (name: ResultName, signal: AbortSignal) => Promise<RunResult>): void {
    for (const [key, record] of this.#records) {
      if (record.state === 'running' && !this.#jobs.has(key))
        this.#launch(record, (signal) => findResult(record.request, signal));
    }
  }

  find(name: ResultName): ResultImport | undefined {
    const record = this.#records.get(keyOf(name));
    if (record === undefined) return undefined;
    const { variables, ...shown } = record;
    return { ...shown, progress: this.#progress.get(keyOf(name)) };
  }

  /** Resolves when the import is recorded. Does nothing while that result is being imported. */
  async start(request: PageImport, result: RunResult): Promise<void> {
    const key = keyOf(request);
    if (this.#records.get(key)?.state === 'running') return;
    const variables = this.#commands.importVariables;
    const record: ImportRecord = { request, state: 'running', variables, notices: [] };
    this.#records.delete(key);
    this.#records.set(key, record);
    this.#launch(record, async () => result);
    await this.#write();
  }

  async cancel(name: ResultName): Promise<void> {
    const record = this.#records.get(keyOf(name));
    if (record?.state !== 'running') return;
    Object.assign(record, { state: 'cancelled', variables: undefined });
    this.#jobs.get(keyOf(name))?.stop.abort();
    await this.#write();
  }

  async dismiss(name: ResultName): Promise<void> {
    if (this.find(name)?.state === 'running') return;
    this.#records.delete(keyOf(name));
    await this.#write();
  }

  /** Waits for the commands, which would otherwise delete the temporary files of their successors. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const jobs = [...this.#jobs.values()];
    for (const { stop } of jobs) stop.abort();
    await Promise.all(jobs.map(({ ended }) => ended));
  }

  #launch(record: ImportRecord, findResult: FindResult): void {
    if (this.#isClosed) return;
    const key = keyOf(record.request);
    const cancelled = this.#jobs.get(key);
    const stop = new AbortController();
    const carryOut = async (): Promise<void> => {
      await cancelled?.ended;
      await this.#run(record, findResult, stop.signal);
      this.#progress.delete(key);
      if (record.state !== 'running') record.variables = undefined;
      await this.#write();
      if (this.#jobs.get(key)?.stop === stop) this.#jobs.delete(key);
    };
    this.#jobs.set(key, { stop, ended: carryOut() });
  }

  /** Never rejects: the record has the outcome. */
  async #run(record: ImportRecord, findResult: FindResult, signal: AbortSignal): Promise<void> {
    try {
      const { path } = await findResult(signal);
      const args = processArguments(importCommand(record.request, path));
      for await (const line of this.#commands.run(args, signal, record.variables))
        this.#note(record, JSON.parse(line) as Line, signal);
      if (record.state === 'running') throw new FaultError(apiFaults.importCutOff);
    } catch (error) {
      if (!signal.aborted) Object.assign(record, { state: 'failed', fault: messageOf(error) });
    }
  }

  #note(record: ImportRecord, line: Line, signal: AbortSignal): void {
    if (line.type === 'imported') {
      // Also if it was cancelled too late: the model is there.
      record.state = 'done';
      record.imported = { name: line.name, changed: line.changed };
    }
    if (signal.aborted) return;
    if (line.type === 'progress') {
      const { bytesDone, bytesTotal } = line;
      this.#progress.set(keyOf(record.request), { bytesDone, bytesTotal });
    }
    if (line.type === 'notice') record.notices = [...new Set([...record.notices, line.text])];
    if (line.type === 'fault') Object.assign(record, { state: 'failed', fault: line });
  }

  #write(): Promise<void> {
    const write = (): Promise<void> => {
      const imports = [...this.#records.values()].slice(-RECORDS_MAX);
      const text = JSON.stringify({ v: IMPORTS_VERSION, imports });
      return this.#files.write(IMPORTS_FILE, Buffer.from(text));
    };
    // On a full disk, the records still hold until the daemon stops.
    this.#written = this.#written.then(write).catch(() => undefined);
    return this.#written;
  }
}
