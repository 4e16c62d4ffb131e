/** Strangers' text on a terminal. */

import { execSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { HOSTILE } from '../cluster-tests/support/hostile-text.ts';
import { tableText, wrapped, wrappedCommand, writeLines, writeWrapped } from './format.ts';
import { renderFault } from './views/fault-view.ts';
import { renderCopy } from './views/run-view.ts';

function shown(lines: readonly string[]): string {
  const written: string[] = [];
  writeLines({ write: (text: string) => written.push(text) > 0 }, lines);
  return written.join('');
}

test('escapes line breaks and control characters in each line', () => {
  const lines = shown(HOSTILE).split('\n');
  expect(lines).toHaveLength(HOSTILE.length + 1);
  expect(lines.join('')).not.toMatch(/[\p{C}\p{Zl}\p{Zp}]/u);
});

test('a column is as wide as its cells on the terminal', () => {
  const rows = [
    ['a\u001bb', 'end'],
    ['long name', 'end'],
  ];
  expect(tableText(rows, [])).toEqual(['a\\u{1b}b   end', 'long name  end']);
});

test('escapes control characters in error locations and metadata changes', () => {
  const fault = { code: 'QD-1', exit: 4, what: 'it is bad', hint: 'look' } as const;
  const lines = renderFault({ ...fault, tensor: 'a\u001b[2Jb', key: 'x\u202ey', why: 'one\ntwo' });
  expect(shown(lines)).toBe(
    'error[QD-1]: it is bad\n  --> tensor a\\u{1b}[2Jb  key x\\u{202e}y\n  cause: one\\ntwo\n  hint: look\n',
  );
  const changes = [{ key: 'odd\u001b[2Jkey', from: '"\u001b]0;title\u0007"', to: '"\u202e"' }];
  const copy = {
    type: 'copy',
    source: 'm.gguf',
    tensors: 1,
    bytes: 32,
    files: [],
    changes,
  } as const;
  expect(shown(renderCopy(copy)).split('\n').at(-2)).toBe(
    '  odd\\u{1b}[2Jkey  "\\u{1b}]0;title\\u{7}" → "\\u{202e}"',
  );
});

test('a long line breaks between words, and its command stays whole', () => {
  const command = 'python convert_hf_to_gguf.py model --outtype bf16';
  expect(
    wrapped(`hint: quantd reads its GGUF. Convert it with llama.cpp: ${command}`, 40, '  '),
  ).toEqual(['hint: quantd reads its GGUF. Convert it', '  with llama.cpp:', `  ${command}`]);
  expect(wrapped('try: quantd quantize model --type Q4_K_M --out folder', 40, '  ')).toHaveLength(
    1,
  );
});

test('a wrapped command fits the terminal, and the shell reads the same arguments', () => {
  const command = `printf '[%s]' -m '/a -b/it'\\''s.gguf' -c 2048 -p "Why - is the sky blue?"`;
  const lines = wrappedCommand('  ', command, 36);
  expect(lines.filter(({ length }) => length > 36)).toEqual([]);
  expect(execSync(lines.join('\n'))).toEqual(execSync(command));
});

test('wraps sentences between words, and commands before their options', () => {
  const lines = ['note     quantd has a few things to say', 'run      llama-cli -m a.gguf -c 8192'];
  const write = (columns?: number): string[] => {
    const written: string[] = [];
    writeWrapped({ columns, write: (text: string) => written.push(text) > 0 }, lines);
    return written.join('').trimEnd().split('\n');
  };
  expect(write()).toEqual(lines);
  expect(write(32)).toEqual([
    'note     quantd has a few things',
    '         to say',
    'run      llama-cli -m a.gguf \\',
    '           -c 8192',
  ]);
});
