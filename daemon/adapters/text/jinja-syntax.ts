/**
 * Rewrites the syntax that transformers and llama.cpp have, but @huggingface/jinja lacks.
 *
 *   x is not sameas false  ──▶  x | is('sameas', true, false)
 *   ('system',)            ──▶  ['system']
 */

export interface Token {
  readonly type: string;
  readonly value: string;
}

/** No template can use this name for a filter of its own. */
export const TEST_FILTER = 'is';

const word = (value: string): Token => ({ type: 'Identifier', value });
const COMMA: Token = { type: 'Comma', value: ',' };
const OPEN: Token = { type: 'OpenParen', value: '(' };
const CLOSE: Token = { type: 'CloseParen', value: ')' };
const KEYWORDS = ['and', 'or', 'not', 'in', 'is', 'if', 'elif', 'else'];
const OPENING = /^Open(?:Paren|SquareBracket|CurlyBracket)$/;
const CLOSING = /^Close(?:Paren|SquareBracket|CurlyBracket)$/;

/** @returns the same tokens, one by one, if there is nothing to rewrite */
export function rewriteSyntax(tokens: readonly Token[]): Token[] {
  return rewriteTuples(rewriteTests(tokens));
}

export function isWord(token: Token | undefined, value: string): boolean {
  return token?.type === 'Identifier' && token.value === value;
}

/** The position of a test's name, if the word `is` stands at `at`. */
export function findTestName(tokens: readonly Token[], at: number): number | undefined {
  if (!isWord(tokens[at], 'is') || tokens[at - 1]?.type === 'Dot') return undefined;
  const name = isWord(tokens[at + 1], 'not') ? at + 2 : at + 1;
  return tokens[name]?.type === 'Identifier' ? name : undefined;
}

function rewriteTests(tokens: readonly Token[]): Token[] {
  const partners = pairBrackets(tokens);
  const replaced = new Map<number, readonly Token[]>();
  for (const at of tokens.keys()) {
    const name = findTestName(tokens, at);
    const first = name === undefined ? undefined : tokens[name + 1];
    if (name === undefined || first === undefined || !startsOperand(first)) continue;
    const test = { type: 'StringLiteral', value: tokens[name]?.value ?? '' };
    const start = [OPEN, test, COMMA, word(String(name > at + 1)), COMMA];
    replaced.set(at, [{ type: 'Pipe', value: '|' }, word(TEST_FILTER), ...start]);
    replaced.set(at + 1, []).set(name, []);
    if (first.type === OPEN.type) {
      replaced.set(name + 1, []);
    } else {
      const last = findOperandEnd(tokens, name + 1, partners);
      replaced.set(last, [...tokens.slice(last, last + 1), CLOSE]);
    }
  }
  return tokens.flatMap((token, at) => replaced.get(at) ?? token);
}

function startsOperand({ type, value }: Token): boolean {
  if (type === 'Identifier') return !KEYWORDS.includes(value);
  return type.endsWith('Literal') || OPENING.test(type);
}

/** The last token of a name or literal, with the attributes, subscripts and calls that follow it. */
function findOperandEnd(
  tokens: readonly Token[],
  first: number,
  partners: ReadonlyMap<number, number>,
): number {
  let last = partners.get(first) ?? first;
  while (true) {
    const end = tokens[last + 1]?.type === 'Dot' ? last + 2 : partners.get(last + 1);
    if (end === undefined) return last;
    last = end;
  }
}

/** The library takes no comma at the end of a tuple, and no empty one. */
function rewriteTuples(tokens: readonly Token[]): Token[] {
  const rewritten = [...tokens];
  for (const [open, close] of pairBrackets(tokens)) {
    const isTuple = close === open + 1 || tokens[close - 1]?.type === COMMA.type;
    if (tokens[open]?.type !== OPEN.type || !isTuple || isCalled(tokens, open - 1)) continue;
    if (tokens[close]?.type !== CLOSE.type) continue;
    rewritten[open] = { type: 'OpenSquareBracket', value: '[' };
    rewritten[close] = { type: 'CloseSquareBracket', value: ']' };
  }
  return rewritten;
}

/** Whether parentheses after this token hold arguments. */
function isCalled(tokens: readonly Token[], at: number): boolean {
  const { type = '', value = '' } = tokens[at] ?? {};
  if (type !== 'Identifier') return CLOSING.test(type);
  return !KEYWORDS.includes(value) || tokens[at - 1]?.type === 'Pipe';
}

/** Maps the index of each opening bracket to the index of its closing bracket. */
function pairBrackets(tokens: readonly Token[]): Map<number, number> {
  const partners = new Map<number, number>();
  const unclosed: number[] = [];
  for (const [at, { type }] of tokens.entries()) {
    if (OPENING.test(type)) unclosed.push(at);
    const open = CLOSING.test(type) ? unclosed.pop() : undefined;
    if (open !== undefined) partners.set(open, at);
  }
  return partners;
}
