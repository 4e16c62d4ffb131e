/** The same hostile text through every form that quantd writes, and back by programs that read them. */

import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { HOSTILE, tokensOf } from '../../cluster-tests/support/hostile-text.ts';
import {
  codeBlock,
  codeText,
  jsonLine,
  markdownText,
  printable,
  printableLines,
  shellWord,
  yamlText,
} from './escape.ts';

const unprintable = /[\p{C}\p{Zl}\p{Zp}]/u;
const random = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.string({
    unit: fc.constantFrom(
      ...'`*_[]()<>#+-=.!|&~$@:/\\"\' \n1awé',
      'www.',
      '://',
      '\u009b',
      '\u202e',
    ),
    maxLength: 30,
  }),
);
const texts = fc.oneof(fc.constantFrom(...HOSTILE), random);
const options = { numRuns: 200, examples: HOSTILE.map((text): [string] => [text]) };
/** Without NUL and halves of pairs, which no argument can have. */
const argument = (text: string): string => text.replaceAll('\0', '').replace(/\p{Cs}/gu, '\ufffd');

test('text escaped for a terminal has only printable characters', () => {
  const shown = HOSTILE.map(printable);
  expect(shown.join('')).not.toMatch(unprintable);
  expect(printable('a\u001b[2Jb\u202e\n')).toBe('a\\u{1b}[2Jb\\u{202e}\\n');
  expect(printable('Qwen3 日本語 é')).toBe('Qwen3 日本語 é');
  expect(printableLines('a\u001b\n  at b')).toBe('a\\u{1b}\n  at b');
});

test('an escaped log line is printable and round-trips through JSON.parse', async () => {
  await fc.assert(
    fc.property(texts, (text) => {
      const line = jsonLine({ text });
      expect(line.slice(0, -1)).not.toMatch(unprintable);
      expect(JSON.parse(line)).toEqual({ text });
    }),
    options,
  );
});

test('text escaped for YAML stays on one line and round-trips', async () => {
  await fc.assert(
    fc.property(texts, (text) => {
      const written = yamlText(text);
      expect(written).not.toMatch(unprintable);
      for (const version of ['1.1', '1.2'] as const) {
        const read = parse(`key: ${written}\nnext: 1\n`, { version, strict: true });
        expect(read).toEqual({ key: text.replace(/\p{Cs}/gu, '\ufffd'), next: 1 });
      }
    }),
    options,
  );
});

const shells = ['/bin/sh', '/bin/bash', '/bin/zsh'].filter((shell) => existsSync(shell));

test.each(shells)('%s reads each quoted argument as the original text', async (shell) => {
  const words = [...HOSTILE, ...(await fc.sample(random, { numRuns: 300 }))].map(argument);
  const line = `printf '%s\\0' ${words.map(shellWord).join(' ')}`;
  const { stdout, stderr } = spawnSync(shell, ['-c', line], { encoding: 'utf8' });
  expect(stderr).toBe('');
  expect(stdout.split('\0').slice(0, -1)).toEqual(words);
  // A line break at the very end stays as it is, between quotes.
  expect(words.map((word) => shellWord(word.trimEnd())).join('')).not.toMatch(unprintable);
});

test('text escaped for Markdown renders literally', async () => {
  await fc.assert(
    fc.property(texts, (text) => {
      const shown = printable(text.trim().replace(/\s+/g, ' '));
      const line = tokensOf(`${markdownText(text)}, as the original`);
      expect(line.map(({ type }) => type)).toEqual([
        ...['paragraph_open', 'inline', 'text', 'paragraph_close'],
      ]);
      expect(line[2]?.content).toBe(`${shown}, as the original`);
      const table = tokensOf(`| a | b |\n|---|---|\n| ${markdownText(text)} | end |`);
      expect(table.filter(({ type }) => type === 'text').map(({ content }) => content)).toEqual(
        ['a', 'b', shown, 'end'].filter((content) => content !== ''),
      );
    }),
    options,
  );
});

test('text cannot break out of Markdown code', async () => {
  await fc.assert(
    fc.property(texts, (text) => {
      const block = tokensOf(codeBlock('sh', [`quantd ${printable(text)}`, 'end']));
      expect(block).toHaveLength(1);
      expect(block[0]).toMatchObject({
        type: 'fence',
        content: `quantd ${printable(text)}\nend\n`,
      });
      if (text.trim() === '') return;
      const row = tokensOf(`| a | b |\n|---|---|\n| ${codeText(text)} | end |`);
      const found = row.filter(({ type }) => type === 'code_inline');
      expect(found.map(({ content }) => content.trim())).toEqual([printable(text).trim()]);
      expect(row.filter(({ type }) => /html|link|image/.test(type))).toEqual([]);
    }),
    options,
  );
});
