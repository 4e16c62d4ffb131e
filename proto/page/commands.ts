/**
 * The commands behind the dashboard. Its server runs them, and the page shows the same ones.
 *
 *   a request of requests.ts ──▶ PageCommand ──▶ processArguments, commandLine
 */

import { shellWord } from '../encoding/escape.ts';
import { outputArguments } from '../reports/choice-options.ts';
import type { PageChoice, PageImport, PageJob } from './requests.ts';

/** A command that has this variable uses the daemon that it finds, and never starts or replaces one. */
export const KEEP_DAEMON_VARIABLE = 'QUANTD_KEEP_DAEMON';

/** The `manner` of the daemon that `quantd dashboard --lan` starts. */
export const LAN_MANNER = 'lan';

/** In the data directory: the address of an open page, handed from a stopping daemon to the next one. */
export const HANDED_PAGE_FILE = 'page';

export interface PageCommand {
  readonly name: 'choose' | 'quantize' | 'import';
  readonly operand: string;
  readonly options: readonly string[];
}

/** The parser would take a separate value such as `--help` for an option. */
function option(name: string, value: string | undefined): string[] {
  if (value === undefined) return [];
  return value.startsWith('-') ? [`${name}=${value}`] : [name, value];
}

/** The page gets its times from dry runs, which also know the disks. */
export function chooseCommand({ source, base, memory }: PageChoice): PageCommand {
  const options = [...option('--base', base), ...outputArguments(memory), '--no-times'];
  return { name: 'choose', operand: source, options };
}

export function quantizeCommand({
  source,
  base,
  output,
  allow = [],
  folder,
}: PageJob): PageCommand {
  // Without the slash, such a name would stand for a file.
  const out = folder.endsWith('.gguf') ? `${folder}/` : folder;
  const options = [
    ...option('--base', base),
    ...outputArguments(output),
    ...allow.flatMap((code) => option('--allow', code)),
    ...option('--out', out),
  ];
  return { name: 'quantize', operand: source, options };
}

export function importCommand(request: PageImport, path: string): PageCommand {
  const options = request.program === 'ollama' ? option('--ollama', request.name) : ['--lm-studio'];
  return { name: 'import', operand: path, options };
}

export function processArguments(
  { name, operand, options }: PageCommand,
  ...flags: string[]
): string[] {
  return [name, ...options, ...flags, '--json', '--', operand];
}

/** The command as a user would type it. */
export function commandLine({ name, operand, options }: PageCommand): string {
  const words = operand.startsWith('-') ? [...options, '--', operand] : [operand, ...options];
  return ['quantd', name, ...words.map(shellWord)].join(' ');
}
