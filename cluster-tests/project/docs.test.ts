/**
 * Goal: what the pages show exists: links, files, commands, options and fault codes.
 * Method: each page is searched for them, and docs/commands.md, which is what --help-all says, has the commands.
 */

import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';

const root = fileURLToPath(new URL('../..', import.meta.url));
const read = (file: string): string => readFileSync(join(root, file), 'utf8');
const COMMANDS = 'docs/commands.md';
const files = [
  'cli',
  'cluster-tests',
  'daemon',
  'docker',
  'docs',
  'fixtures',
  'kernels',
  'proto',
  'scripts',
].flatMap((folder) =>
  readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map((file) =>
    join(folder, file),
  ),
);
/** Those of fixtures belong to the models there. */
const pages = ['README.md', 'ARCHITECTURE.md', 'CONTRIBUTING.md', 'SECURITY.md', ...files].filter(
  (file) => file.endsWith('.md') && !file.startsWith('fixtures/') && file !== COMMANDS,
);

/** By command, such as `recipe check`: what its help says. */
const helps = new Map(
  read(COMMANDS)
    .split(/^## /m)
    .flatMap((text) => {
      const [, name] = /^quantd ?(.*)\n/.exec(text) ?? [];
      return name === undefined ? [] : [[name, text] as const];
    }),
);
const optionsOf = (help: string): string[] => [...help.matchAll(/--[a-z][a-z-]*/g)].map(String);

/** As GitHub names the anchor of a heading. */
function anchorOf(heading: string): string {
  const plain = heading.toLowerCase().replace(/[^\p{L}\p{N} _-]/gu, '');
  return plain.replaceAll(' ', '-');
}

const anchorsOf = (page: string): string[] =>
  [...read(page).matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) => anchorOf(heading));

/** Code spans, and the lines of indented blocks. */
function codeOf(page: string): string[] {
  const text = read(page).replaceAll(/^```.*?^```/gms, '');
  const spans = [...text.matchAll(/`([^`\n]+)`/g)].map(([, code = '']) => code);
  const lines = text.split('\n').flatMap((line) => /^ {4}(\S.*)$/.exec(line)?.[1] ?? []);
  return [...spans, ...lines];
}

// Not commands: what machines sign or hash.
const contexts = ['quantd attestation 1', 'quantd doorbell 1'];
// Scripts tell theirs in their first comment.
const scripts = files.filter((file) => /^scripts\/.*\.mjs$/.test(file)).map(read);
const allOptions = new Set(optionsOf([...helps.values(), ...scripts].join('\n')));

/** What does not exist of a line that may start quantd, or of options that are named alone. */
function wrongWords(line: string): string[] {
  // Those of other programs are written with `=`.
  if (/^--[a-z-]+(?!=)( |$)/.test(line))
    return optionsOf(line).filter((option) => !allOptions.has(option));
  const [, typed] =
    /(?:^|.*[ /])quantd ([a-z][a-z-]*(?: .*)?)$/.exec(line.replace(/\s+#.*$/, '')) ?? [];
  if (typed === undefined || contexts.includes(line)) return [];
  const [first = '', second = ''] = typed.split(/\s+/);
  const help = helps.get(`${first} ${second}`) ?? helps.get(first);
  if (help === undefined) return [`quantd ${first}`];
  const known = optionsOf(help);
  return optionsOf(typed).filter((option) => !known.includes(option));
}

const codeFiles = /(?<![\w*./-])[\w./-]*\w(?<!llama)\.(?:ts|mjs|cpp|h|inc)\b/g;
/** Pages may leave out the beginning of a path. */
const isMissing = (path: string): boolean =>
  !existsSync(join(root, path)) && !files.some((file) => file.endsWith(`/${path}`));

test('docs/commands.md lists the commands', () => {
  expect(helps.get('recipe check')).toContain('--source');
});

describe.each(pages)('%s', (page) => {
  test('has no broken links', () => {
    const broken = [...read(page).matchAll(/\]\(([^)\s]+)\)/g)]
      .map(([, link = '']) => link)
      .filter((link) => !/^https?:/.test(link))
      .filter((link) => {
        const [path = '', anchor] = link.split('#');
        const target = path === '' ? page : join(dirname(page), path);
        if (!existsSync(join(root, target))) return true;
        return anchor !== undefined && !anchorsOf(target).includes(anchor);
      });
    expect(broken).toEqual([]);
  });

  test('mentions only commands and options that exist', () => {
    const wrong = codeOf(page).flatMap((line) =>
      wrongWords(line).map((word) => `${word}: ${line}`),
    );
    expect(wrong).toEqual([]);
  });

  test('mentions only files that exist', () => {
    expect((read(page).match(codeFiles) ?? []).filter(isMissing)).toEqual([]);
  });
});

test('the docs list exactly the fault codes that the program has', () => {
  const code = files
    .filter((file) => /^(proto|daemon|cli)\/.*(?<!\.test)\.ts$/.test(file))
    .map(read);
  const known = new Set(code.join('\n').match(/QD-\d{4}/g));
  const unknown = pages.flatMap((page) =>
    (read(page).match(/QD-\d{4}/g) ?? [])
      .filter((found) => !known.has(found))
      .map((found) => `${page}: ${found}`),
  );
  expect(unknown).toEqual([]);
  expect(read('docs/errors.md').match(/QD-\d{4}(?= \| \d+ \|)/g)).toEqual([...known].sort());
});

test('the chart shows the table of docs/benchmarks.md', () => {
  const script = join(root, 'scripts/quality-chart.mjs');
  const drawn = execFileSync(process.execPath, [script, '--print'], { encoding: 'utf8' });
  expect(read('docs/quality.svg')).toBe(drawn);
});

test('every page referenced by the code exists', () => {
  const code = files.filter((file) => /\.(ts|mjs|cpp|h|proto)$/.test(file)).map(read);
  const named = code.join('\n').match(/\bdocs\/[\w/-]+\.md\b/g) ?? [];
  expect(named.filter((page) => !existsSync(join(root, page)))).toEqual([]);
});

test('package file names in the docs match the current version', () => {
  const { version } = JSON.parse(read('package.json')) as { version: string };
  const named = pages.flatMap((page) => read(page).match(/quantd-\d[\d.]*\d\.tgz/g) ?? []);
  expect([...new Set(named)]).toEqual([`quantd-${version}.tgz`]);
});
