/** The table of `quantd runs`, with each run's files, warnings and reason below its row. */

import { basename } from 'node:path';
import { shellWord } from '../../proto/encoding/escape.ts';
import { stageLabels } from '../../proto/events/stage-labels.ts';
import type { RunRecord, TypedCommand } from '../../proto/formats/run-record.ts';
import type { RunLine } from '../../proto/reports/run-lines.ts';
import { bytesText } from '../../proto/sizes.ts';
import { secondsText, tableText, wrapped } from '../format.ts';
import { pathText } from '../path-text.ts';
import { programName, withProgramName } from '../program-name.ts';
import { machinesText, outputsText, scoreText, stateLabel } from './overview-view.ts';
import type { RunOutcome } from './run-outcome.ts';

export interface ListedRun extends RunLine, RunOutcome, Pick<RunRecord, 'folder' | 'published'> {
  readonly command: TypedCommand | undefined;
  readonly mayRetry: boolean;
}

const HEAD = ['run', 'state', 'since', 'took', 'done', 'what'];
const INDENT = ' '.repeat(5);
const RIGHT = [0, 3, 4];

export function renderRuns(lines: readonly ListedRun[], columns: number | undefined): string[] {
  const rows = lines.map((line) => [
    String(line.run),
    line.stage === 'stopping' ? 'stopping' : stateLabel(line.state),
    timeText(line.since),
    line.seconds > 0 ? secondsText(line.seconds) : '',
    line.share === null ? '' : `${Math.floor(100 * line.share)} %`,
    whatText(line),
  ]);
  const [head = '', ...table] = tableText([HEAD, ...rows], RIGHT);
  const wrap = (text: string): string[] => wrapped(text, columns, INDENT);
  const indent = (text: string): string => INDENT + text;
  const body = lines.flatMap((line, index) => [
    ...wrap(table[index] ?? ''),
    ...fileLines(line).map(indent),
    ...releaseLines(line).map(indent),
    ...whyText(line).map(indent).flatMap(wrap),
    // A command that is wrapped cannot be pasted.
    ...commandLines(line).map(indent),
  ]);
  return [head, ...body];
}

function fileLines({ files }: ListedRun): string[] {
  const rows = files.map(({ path, bytes, machine, score }) => [
    `${basename(path)}${machine === undefined ? '' : `, on ${machine}`}`,
    bytesText(bytes),
    scoreText({ score }),
  ]);
  return tableText(rows, [1]);
}

function releaseLines({ folder, published }: ListedRun): string[] {
  const lines = folder === undefined ? [] : [`folder: ${pathText(folder)}`];
  if (published === undefined) return lines;
  const { repository, url } = published;
  return [...lines, `published to ${repository}${published.private ? ' (private)' : ''}: ${url}`];
}

function whyText({ why, state, fault, warnings }: ListedRun): string[] {
  return [
    ...warnings.map(({ level, text }) => `${level}: ${text}`),
    ...(why === null ? [] : [why]),
    ...(state === 'failed' && fault?.hint ? [`hint: ${fault.hint}`] : []),
  ].map(withProgramName);
}

function commandLines({ run, state, command, mayRetry }: ListedRun): string[] {
  if (state !== 'failed') return [];
  const place = command?.directory === process.cwd() ? '' : ` (in ${command?.directory})`;
  return [
    ...(command
      ? [`command${place}: ${programName()} ${command.args.map(shellWord).join(' ')}`]
      : []),
    mayRetry ? withProgramName(`to resume it: quantd retry ${run}`) : 'a later run has repeated it',
  ];
}

function whatText(line: RunLine): string {
  const { kind, source, out, stage, secondsLeft, machines } = line;
  const place = out === null ? '' : ` in ${pathText(out)}`;
  const left = secondsLeft === null ? '' : `, ${secondsText(secondsLeft)} left`;
  const part = stage === null || stage === 'stopping' ? '' : ` (${stageLabels(stage)}${left})`;
  return `${kind} ${pathText(source)}${outputsText(line)}${place}${machinesText(machines)}${part}`;
}

/** `2026-12-24 06:12`, in local time. */
function timeText(iso: string): string {
  // Swedish dates have the form of ISO 8601.
  return new Date(iso).toLocaleString('sv-SE').slice(0, 16);
}
