/**
 * `quantd logs`: prints what the daemons of a data directory did.
 *
 *   <data>/log ──▶ LogReader ──▶ text or NDJSON, continuously with --follow
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { Command } from 'commander';
import { exitCodes } from '../../proto/fault.ts';
import { LOG_FOLDER, type LogEntry } from '../../proto/formats/log-entry.ts';
import { DRY_RUNS_FROM } from '../../proto/formats/run-record.ts';
import { dataDirectory } from '../client/daemon.ts';
import { LogReader } from '../client/log-reader.ts';
import { printJson, printVerbatim, writeLines } from '../format.ts';
import { wholeNumber } from '../options/option-values.ts';
import { dataOption, jsonOption } from '../options/shared-options.ts';
import { join } from '../system/paths.ts';

// Soon enough for a person who waits.
const FOLLOW_INTERVAL_MS = 250;
/** Enough to tell two runs apart by the digits that machines name them by. */
const RUN_CHARACTERS_MAX = 8;

export function addLogsCommand(program: Command): void {
  program
    .command('logs')
    .description('show the log of the daemon')
    .option('-f, --follow', 'print new lines as they come, until Ctrl-C')
    .option('-n, --lines <n>', 'print only the last n lines', wholeNumber(1))
    .addOption(dataOption())
    .addOption(jsonOption())
    .addHelpText(
      'after',
      '\nStart the daemon with QUANTD_LOG=peers to log every message between machines.',
    )
    .action(async ({ data, json, follow = false, lines = Number.POSITIVE_INFINITY }) => {
      const show = (entries: readonly LogEntry[]): void => {
        if (json === true) for (const entry of entries) printJson({ type: 'log', ...entry });
        else if (entries.length > 0) printVerbatim(entries.flatMap(renderEntry));
      };
      const directory = join(dataDirectory(data), LOG_FOLDER);
      const reader = new LogReader(directory);
      const first = await reader.read();
      if (first === undefined) {
        const hint = follow
          ? 'waiting for a daemon to start'
          : 'start one with quantd up, or with any run';
        writeLines(process.stderr, [`there is no log in ${directory} yet`, `  hint: ${hint}`]);
        process.exitCode = follow ? 0 : exitCodes.environment;
      } else show(first.slice(Math.max(0, first.length - lines)));
      while (follow) {
        await delay(FOLLOW_INTERVAL_MS);
        show((await reader.read()) ?? []);
      }
    });
}

/** `TIME LEVEL MACHINE RUN TEXT`; further lines of a text are indented. */
export function renderEntry({ time, level, machine, run, text }: LogEntry): string[] {
  const isDry = typeof run === 'number' && run > DRY_RUNS_FROM;
  const name = isDry ? 'dry run' : String(run ?? '-').slice(0, RUN_CHARACTERS_MAX);
  const [first = '', ...others] = text.split('\n');
  const line = `${time} ${level.padEnd(5)} ${machine} ${name.padEnd(RUN_CHARACTERS_MAX)} ${first}`;
  return [line, ...others.map((other) => `  ${other}`)];
}
