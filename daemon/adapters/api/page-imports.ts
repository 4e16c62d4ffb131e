/** Runs the dashboard's imports, and remembers how each has gone, whether or not a page is open. */

import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { ResultImport } from '../../../proto/page/answers.ts';
import { importCommand, processArguments } from '../../../proto/page/commands.ts';
import type { PageImport } from '../../../proto/page/requests.ts';
import { apiFaults, messageOf } from './api-faults.ts';
import type { PageCommands } from './page-commands.ts';

type Line = RunEvent | ({ readonly type: 'imported' } & NonNullable<ResultImport['imported']>);
type ResultName = Pick<PageImport, 'run' | 'file'>;

// Well below the minute after which an idle daemon exits.
const KEEP_ALIVE_MS = 10_000;

const keyOf = ({ run, file }: ResultName): string => `${run} ${file}`;

export class PageImports {
  readonly #commands: PageCommands;
  readonly #keepAlive: () => void;
  /** The last import of each result. */
  readonly #imports = new Map<string, ResultImport>();

  /** @param keepAlive keeps the daemon from exiting for another while */
  constructor(commands: PageCommands, keepAlive: () => void) {
    this.#commands = commands;
    this.#keepAlive = keepAlive;
  }

  find(result: ResultName): ResultImport | undefined {
    return this.#imports.get(keyOf(result));
  }

  dismiss(result: ResultName): void {
    if (this.find(result)?.state !== 'running') this.#imports.delete(keyOf(result));
  }

  /** Does nothing while that result is being imported. */
  start(request: PageImport, path: string): void {
    if (this.find(request)?.state !== 'running') void this.#run(request, path);
  }

  async #run(request: PageImport, path: string): Promise<void> {
    let status: ResultImport = { request, state: 'running', notices: [] };
    const update = (change: Partial<ResultImport>): void => {
      status = { ...status, ...change };
      this.#imports.set(keyOf(request), status);
    };
    update({});
    const timer = setInterval(this.#keepAlive, KEEP_ALIVE_MS).unref();
    try {
      const args = processArguments(importCommand(request, path));
      for await (const line of this.#commands.run(args, new AbortController().signal))
        update(toChange(JSON.parse(line) as Line, status));
      if (status.state === 'running') throw new FaultError(apiFaults.importCutOff);
    } catch (error) {
      update({ state: 'failed', fault: messageOf(error) });
    } finally {
      clearInterval(timer);
    }
  }
}

function toChange(line: Line, { notices }: ResultImport): Partial<ResultImport> {
  switch (line.type) {
    case 'progress':
      return { progress: { bytesDone: line.bytesDone, bytesTotal: line.bytesTotal } };
    case 'notice':
      return { notices: [...notices, line.text] };
    case 'imported':
      return { state: 'done', imported: { name: line.name, changed: line.changed } };
    case 'fault':
      return { state: 'failed', fault: line };
    default:
      return {};
  }
}
