// Commands: writes docs/commands.md from what the built program says to --help.
//   node scripts/commands.mjs            writes it
//   node scripts/commands.mjs --print    shows it; a test compares
import { writeFileSync } from 'node:fs';
import { load, root } from './load.mjs';

const { runInProcess } = await load('support/in-process.ts');
const HEAD = `# Commands

Every command with its options, as \`quantd COMMAND --help\` says them. Options of several commands stand once, at the
end. This file is made by \`node scripts/commands.mjs\` after \`npm run setup\`.
`;

async function helpOf(argv) {
  // The environment is empty, since the help shows a variable's value as the default.
  const { code, stdout, stderr } = await runInProcess(
    `${root}build/cli.mjs`,
    [...argv, '--help'],
    {},
  );
  if (code !== 0) throw new Error(stderr);
  // The program names the pages where they lie.
  return stdout.trimEnd().replaceAll(`${root}docs/`, 'docs/');
}

/** The command's own section, then those of the commands below it. */
async function sectionsOf(argv) {
  const help = await helpOf(argv);
  const list = help.match(/^(\w+ )?commands:\n( .*\n?)+/gim)?.join('') ?? '';
  const names = [...list.matchAll(/^ {2}([a-z]+)/gm)].map(([, name]) => name);
  const below = [];
  for (const name of names.filter((each) => each !== 'help')) {
    below.push(...(await sectionsOf([...argv, name])));
  }
  return [{ words: argv, help }, ...below];
}

// An option with the further lines of its description.
const OPTION = /^ {2}(-\S.*?) {2,}(.*(?:\n {4,}.*)*)\n?/gm;
const SHARED_BY_MIN = 3;
const rowOf = (flags, text) =>
  `| \`${flags}\` | ${text.replace(/\s+/g, ' ').replaceAll('*', '\\*')} |`;

const sections = await sectionsOf([]);
const users = new Map();
for (const { words: argv, help } of sections) {
  for (const [, flags, text] of help.matchAll(OPTION)) {
    const row = rowOf(flags, text);
    users.set(row, [...(users.get(row) ?? []), argv.join(' ')]);
  }
}
const shared = new Map([...users].filter(([, names]) => names.length >= SHARED_BY_MIN));

const own = sections.map(({ words: argv, help }) => {
  const named = [];
  const rest = help.replace(OPTION, (whole, flags, text) => {
    if (!shared.has(rowOf(flags, text))) return whole;
    named.push(`\`${/--\S+/.exec(flags)}\``);
    return '';
  });
  const block = rest.replace(/^(\w+ )?options:\n(\n|$(?!\n))/gim, '').trimEnd();
  const also = `[Shared options](#shared-options): ${named.join(' ')}`;
  return `## ${['quantd', ...argv].join(' ')}\n\n\`\`\`\n${block}\n\`\`\`\n${also}\n`;
});
// The same flag may mean something else to other commands.
const rows = [...shared].map(([row, names], _, all) => {
  const alike = all.filter(([other]) => other.split('`')[1] === row.split('`')[1]);
  return alike.length > 1 ? row.replace(' |', ` of ${names.join(', ')} |`) : row;
});
const table = ['## Shared options\n', '| option | meaning |', '|---|---|', ...rows, ''];
const text = [HEAD, ...own, ...table].join('\n');
if (process.argv.includes('--print')) process.stdout.write(text);
else writeFileSync(`${root}/docs/commands.md`, text);
