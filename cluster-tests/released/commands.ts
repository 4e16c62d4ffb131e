/**
 * Commands: what a program takes on its command line, by its own help.
 *
 *   quantd … --help-all ──▶ number of arguments, flags and what they take; the same of each subcommand
 */

import { runInProcess } from '../support/in-process.ts';
import type { Shape } from './shape.ts';

/** Every command of the program in the bundle `cliScript`, by its words. */
export async function commandsOf(
  cliScript: string,
  args: readonly string[] = ['quantd'],
): Promise<{ readonly [args: string]: Shape }> {
  const ask = (flag: string) => runInProcess(cliScript, [...args.slice(1), flag], {});
  const all = await ask('--help-all');
  // Before 0.6.0, --help listed everything.
  const { stdout } = all.code === 0 ? all : await ask('--help');
  const flags = entriesOf(stdout, 'Options').flatMap(({ head, text }) => flagsOf(head, text));
  const commands = {
    [args.join(' ')]: { arguments: countOf(stdout), ...Object.fromEntries(flags) },
  };
  for (const { head } of entriesOf(stdout, 'Commands')) {
    const [name = ''] = head.split(' ');
    if (name !== 'help') Object.assign(commands, await commandsOf(cliScript, [...args, name]));
  }
  return commands;
}

/** How many arguments may be there, each number for itself: `1`, `0 | 1 | more`. */
function countOf(help: string): string {
  const [usage = ''] = /^Usage: .*$/m.exec(help) ?? [];
  const named = usage.replace(/\[(options|command)\]/g, '').match(/<[^>]+>|\[[^\]]+\]/g) ?? [];
  const least = named.filter((name) => name.startsWith('<')).length;
  const counts = Array.from({ length: named.length - least + 1 }, (_, more) => least + more);
  return [...counts, ...(usage.includes('...') ? ['more'] : [])].join(' | ');
}

/** The entries of a part of the help: what stands at the left, and its text without line breaks. */
function entriesOf(help: string, part: string): { head: string; text: string }[] {
  const groups = help.matchAll(new RegExp(`^(?:\\w+ )?${part}:\\n((?: .*\\n)*)`, 'gim'));
  const lines = [...groups].map(([, group]) => group).join('');
  const entries = lines.split(/^ {2}(?! )/m).slice(1);
  return entries.map((entry) => {
    const [, head = '', text = ''] = /^(.*?)(?:\s{2,}(.*))?$/s.exec(entry.trimEnd()) ?? [];
    return { head, text: text.replace(/\s+/g, ' ') };
  });
}

/** Of `-c, --ctx <n>` both names: a `switch`, or what they take. */
function flagsOf(head: string, text: string): [string, string][] {
  const names = head.match(/(?<!\S)--?[\w-]+/g) ?? [];
  const [, choices = ''] = /\(choices: ((?:"[^"]*"(?:, )?)+)/.exec(text) ?? [];
  const values = choices.match(/[^", ]+/g)?.map((value) => `'${value}'`) ?? ['string'];
  const takes = [...(head.includes('<') ? [] : ['switch']), ...(/[<[]/.test(head) ? values : [])];
  return names.map((name) => [name, takes.join(' | ')]);
}
