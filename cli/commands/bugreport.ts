/**
 * `quantd bugreport`: writes one text file to attach to a bug report; the user can read it first.
 *
 *   versions, findings, runs, log ──▶ secrets masked ──▶ what is inside ──▶ "write it?" ──▶ file
 */

import { readFile, writeFile } from 'node:fs/promises';
import { cpus, release } from 'node:os';
import type { Command } from 'commander';
import { type Build, buildText } from '../../proto/build.ts';
import { printable } from '../../proto/encoding/escape.ts';
import { withoutSecrets, withoutTextNames } from '../../proto/encoding/redact.ts';
import { exitCodes, FaultError } from '../../proto/fault.ts';
import { LOG_FOLDER } from '../../proto/formats/log-entry.ts';
import { placeOf, type RunRecord } from '../../proto/formats/run-record.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import { systemMessage } from '../../proto/system-faults.ts';
import { dataDirectory } from '../client/daemon.ts';
import { LogReader } from '../client/log-reader.ts';
import { readRuns } from '../client/run-files.ts';
import { commandFaults } from '../faults.ts';
import { countedText, print, printJson, printVerbatim, tableText } from '../format.ts';
import { withShared } from '../options/shared-options.ts';
import { hubOf, withHubOptions } from '../options/source-options.ts';
import { isAnsweredYes } from '../run/confirm-run.ts';
import { renderFindings } from '../run/run-doctor.ts';
import { join, resolve } from '../system/paths.ts';
import { examineAreas } from './doctor.ts';
import { renderEntry } from './logs.ts';

declare const QUANTD_BUILD: Build;

// Less than a megabyte, which issue trackers and email accept.
const LOG_ENTRIES_MAX = 5000;
const RUNS_MAX = 20;

interface Part {
  readonly title: string;
  readonly lines: readonly string[];
}

export function addBugreportCommand(program: Command): void {
  const command = program
    .command('bugreport')
    .description("write the log and doctor's findings to a file, without secrets")
    .option('-o, --out <file>', 'output file (default: quantd-report-TIME.txt)')
    .option('--dry-run', 'print the whole report instead')
    .option('-y, --yes', 'do not ask for confirmation')
    .addHelpText('after', '\nThe report is not sent anywhere.');
  withShared(withHubOptions(command)).action(async (options) => {
    const { json = false, dryRun = false, yes = false } = options;
    const parts = await collect(dataDirectory(options.data), hubOf(options));
    const report = parts.flatMap(({ title, lines }) => [`== ${title}`, ...lines, '']);
    if (dryRun) return json ? printJson({ type: 'bugreport', parts }) : printVerbatim(report);
    const time = new Date().toISOString().replace(/[-:]|\..*/g, '');
    const file = resolve(options.out ?? `quantd-report-${time}.txt`);
    if (!json) print(renderContents(parts));
    const { stdin, stderr } = process;
    const isAsked = !yes && !json && stdin.isTTY === true && stderr.isTTY === true;
    if (isAsked && !(await isAnsweredYes('write it? [y/N] ', { in: stdin, err: stderr }))) {
      process.exitCode = exitCodes.interrupted;
      return;
    }
    await writeFile(file, report.join('\n'), { flag: 'wx', mode: 0o600 }).catch(
      (error: unknown) => {
        throw new FaultError(commandFaults.noReport, { file, why: systemMessage(error) });
      },
    );
    if (json) printJson({ type: 'bugreport', file, parts });
    else print([`wrote ${file}; attach it to your report`]);
  });
}

function renderContents(parts: readonly Part[]): string[] {
  const rows = parts.map(({ title, lines }) => [`  ${title}`, countedText(lines.length, 'line')]);
  return [
    'The report contains:',
    ...tableText(rows, []),
    'It names models, folders, machines and their addresses; quantd bugreport --dry-run prints it.',
    'It contains no keys, invites, tokens, passwords or calibration texts.',
  ];
}

async function collect(directory: string, hub: HubAccess): Promise<Part[]> {
  const findings = await examineAreas({ dataDirectory: directory, out: undefined, hub });
  const runs = readRuns(directory);
  const log = (await new LogReader(join(directory, LOG_FOLDER)).read()) ?? [];
  const parts: Record<string, readonly string[]> = {
    versions: [
      `quantd ${buildText(QUANTD_BUILD)}, Node ${process.versions.node}`,
      `${process.platform} ${release()} ${process.arch}, ${cpus()[0]?.model}`,
    ],
    'quantd doctor': findings.flatMap((finding) => renderFindings([finding])),
    'the last runs': runs.slice(-RUNS_MAX).map(runLine),
    'the end of the log': log.slice(-LOG_ENTRIES_MAX).flatMap(renderEntry),
    'crashes of the daemon': [
      await readFile(join(directory, 'daemon.err'), 'utf8').catch(() => ''),
    ],
  };
  const requests = runs.map(({ request }) => request);
  const tokens = [hub, ...requests.map((request) => ('hub' in request ? request.hub : undefined))];
  const secrets = tokens.map((access) => access?.token ?? '');
  return Object.entries(parts).map(([title, lines]) => {
    const text = withoutHome(withoutSecrets(withoutTextNames(lines.join('\n'), requests), secrets));
    return { title, lines: text.split('\n').filter(Boolean).map(printable) };
  });
}

/** Not the whole request: it contains tokens, metadata and the user's commands. */
function runLine({ run, asked, state, request, fault }: RunRecord): string {
  const types = 'types' in request ? request.types?.join() : undefined;
  const args = [run, asked, request.kind, placeOf(request), types, state, fault?.code];
  return args.filter(Boolean).join(' ');
}

/** The home directory contains the user's name. */
function withoutHome(text: string): string {
  const home = join(process.env['HOME'] ?? process.env['USERPROFILE'] ?? '', '/');
  if (home === '/') return text;
  // Windows' own errors have backslashes.
  return text.replaceAll(home, '~/').replaceAll(home.replaceAll('/', '\\'), '~/');
}
