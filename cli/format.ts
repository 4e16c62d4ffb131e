/** Formats numbers, units and tables, and prints lines safely to the terminal. */

import { jsonLine, printable } from '../proto/encoding/escape.ts';
import { EVENT_VERSION } from '../proto/events/events.ts';

/** `4.87 M`: three significant digits, decimal multiples. */
export function countText(count: number): string {
  const steps = [
    [1e12, ' T'],
    [1e9, ' B'],
    [1e6, ' M'],
    [1e3, ' k'],
  ] as const;
  const step = steps.find(([size]) => count >= size);
  return step === undefined ? String(count) : `${(count / step[0]).toPrecision(3)}${step[1]}`;
}

/** `1 tensor`, `2 tensors`. */
export function countedText(count: number, what: string): string {
  return `${count} ${what}${count === 1 ? '' : 's'}`;
}

/** `31 % less error`, for the share of an error that is gone. */
export function errorChangeText(share: number): string {
  const percent = Math.round(100 * share);
  return percent < 0 ? `${-percent} % more error` : `${percent} % less error`;
}

/** `1 h 02 m`, `4 m 07 s`, `12 s`, `0.8 s`. */
export function secondsText(seconds: number): string {
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  const whole = Math.round(seconds);
  if (whole < 60) return `${whole} s`;
  const two = (value: number): string => String(value).padStart(2, '0');
  if (whole < 3600) return `${Math.floor(whole / 60)} m ${two(whole % 60)} s`;
  return `${Math.floor(whole / 3600)} h ${two(Math.floor((whole % 3600) / 60))} m`;
}

/** An estimate is good for about two digits. */
export function durationText(seconds: number): string {
  if (seconds < 55) return `${Math.max(5, 5 * Math.round(seconds / 5))} seconds`;
  const minutes = seconds < 1200 ? Math.round(seconds / 60) : 5 * Math.round(seconds / 300);
  if (minutes <= 90) return countedText(minutes, 'minute');
  return `${Number((seconds / 3600).toPrecision(2))} hours`;
}

/** Names and texts in the lines may be untrusted, and must not control the terminal. */
export function writeLines(
  screen: Pick<NodeJS.WriteStream, 'write'>,
  lines: readonly string[],
): void {
  screen.write(`${lines.map(printable).join('\n')}\n`);
}

/** The same, but in a terminal long lines are broken between words, and commands before their options. */
export function writeWrapped(
  screen: Pick<NodeJS.WriteStream, 'write'> & { readonly columns?: number },
  lines: readonly string[],
): void {
  writeLines(
    screen,
    lines.flatMap((line) => wrapLine(line, screen.columns)),
  );
}

// Most lines start with a word such as `note`, padded to nine columns.
const LABEL = /^(?=[a-z]* +\S)[a-z ]{8} (?=\S)/;
const COMMAND = /^(?:\S*quantd|llama[\w-]*|ollama|curl|sudo|rm|chmod) \S/;

export function wrapLine(line: string, columns: number | undefined): string[] {
  const label = (LABEL.exec(line) ?? /^ *(?:[a-z]+: )?/.exec(line))?.[0] ?? '';
  const text = line.slice(label.length);
  // A sentence may start with the program's name too.
  if (label !== '' && !/^ *(?:note|hint|warning)/.test(label) && COMMAND.test(text))
    return wrappedCommand(label, text, columns);
  return wrapped(line, columns, ' '.repeat(label.length));
}

/** Columns padded to their widest cell; `right` names the columns that are numbers. */
export function tableText(raw: readonly (readonly string[])[], right: readonly number[]): string[] {
  const rows = raw.map((row) => row.map(printable));
  const widths: number[] = [];
  for (const row of rows) {
    row.forEach((cell, column) => {
      widths[column] = Math.max(widths[column] ?? 0, cell.length);
    });
  }
  return rows.map((row) =>
    row
      .map((cell, column) => {
        const width = widths[column] ?? 0;
        return right.includes(column) ? cell.padStart(width) : cell.padEnd(width);
      })
      .join('  ')
      .trimEnd(),
  );
}

/**
 * Breaks a line between words, but never inside a command that the user may copy.
 * @param columns of the terminal; none for a file or a pipe
 */
export function wrapped(text: string, columns: number | undefined, indent: string): string[] {
  if (!columns || text.length <= columns) return [text];
  if (/(quantd|sudo|\.py) (?!now )\S+ .*--\w|&&|^ *& \{/.test(text)) {
    const at = text.search(/(?<=.{21}: )(\S*quantd|sudo|python) /);
    if (at < 0) return [text];
    return [...wrapped(text.slice(0, at - 1), columns, indent), indent + text.slice(at)];
  }
  const lines = [''];
  // A number stays with its unit.
  for (const word of text.match(/\s*\S+(?:(?<=\d) (?:%|[hms]|[KMGT]?i?B)(?!\w)\S*)?/g) ?? []) {
    const line = lines.pop() ?? '';
    const fits = line === '' || line.length + word.length <= columns;
    lines.push(...(fits ? [line + word] : [line, indent + word.trimStart()]));
  }
  return lines;
}

/** Breaks a shell command with backslashes, so that it can still be pasted. An option stays with its value. */
export function wrappedCommand(label: string, command: string, columns?: number): string[] {
  // PowerShell and cmd each continue a line in their own way. The dashboard bundles this file, so it cannot use `system`.
  const canBreak = process.platform !== 'win32';
  if (!canBreak || !columns || label.length + command.length <= columns) return [label + command];
  const words = command.match(/(?:'[^']*'|"[^"]*"|\\.|\S)+/g) ?? [];
  const options: string[] = [];
  for (const word of words) {
    const isValue = !word.startsWith('-') && options.at(-1)?.startsWith('-');
    options.push(isValue ? `${options.pop()} ${word}` : word);
  }
  const [program = '', ...rest] = options;
  const lines: string[] = [];
  let line = label + program;
  for (const option of rest) {
    if (`${line} ${option} \\`.length <= columns) line += ` ${option}`;
    else {
      lines.push(`${line} \\`);
      line = ' '.repeat(label.length + 2) + option;
    }
  }
  return [...lines, line];
}

export function print(lines: readonly string[]): void {
  writeWrapped(process.stdout, lines);
}

/** For scripts and files, whose line breaks matter. */
export function printVerbatim(lines: readonly string[]): void {
  writeLines(process.stdout, lines);
}

export function printJson(value: object): void {
  process.stdout.write(jsonLine({ v: EVENT_VERSION, ...value }));
}
