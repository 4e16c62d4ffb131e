/** Finds the syntax that @huggingface/jinja parses, but with which llama.cpp does not load a template. */

import { tokenize } from '@huggingface/jinja';
import { describeInvisible } from '../../../proto/encoding/invisible.ts';
import { findTestName, isWord, type Token } from './jinja-syntax.ts';

const WIDE_SPACE = /[^\S\t-\r ]/g;

/** @param template one that the library parses */
export function whyLlamaRefuses(template: string): string | undefined {
  const lines = template.split('\n');
  const spaced = findSpoiledLine(lines, (line) => line.replace(WIDE_SPACE, '\uFFFD'));
  if (spaced >= 0) {
    const [space = ''] = lines[spaced]?.match(WIDE_SPACE) ?? [];
    return `line ${spaced + 1} has ${describeInvisible(space)} inside a tag`;
  }
  const escaped = findSpoiledLine(lines, (line) =>
    line.replace(/\\./g, (pair) => (pair === '\\u' ? '\\?' : pair)),
  );
  if (escaped >= 0)
    return `line ${escaped + 1} has a \\u escape, which llama.cpp cannot read: write the character itself`;
  return findMissingSyntax(tokenize(template));
}

/**
 * The first line that has a character inside a tag, or -1.
 * @param spoil replaces that character with one that the lexer accepts only outside tags
 */
function findSpoiledLine(lines: readonly string[], spoil: (line: string) => string): number {
  const spoiled = lines.map(spoil);
  const isValid = (changed: readonly string[]): boolean => {
    try {
      tokenize(changed.join('\n'));
      return true;
    } catch {
      return false;
    }
  };
  if (isValid(spoiled)) return -1;
  return spoiled.findIndex((line, at) => line !== lines[at] && !isValid(lines.with(at, line)));
}

function findMissingSyntax(tokens: readonly Token[]): string | undefined {
  for (const [at, { type, value }] of tokens.entries()) {
    if (type.endsWith('Operator') && (value === '//' || value === '**'))
      return `llama.cpp v0.9.0 does not have the operator ${value}`;
    const name = findTestName(tokens, at);
    if (name !== undefined && isWord(tokens[name + 1], 'if'))
      return `"if" is read as the argument of the test ${tokens[name]?.value}: put the test in parentheses`;
  }
  return undefined;
}
