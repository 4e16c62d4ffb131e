/**
 * Finds the known pre-tokenizer rule that is nearest to one whose name is new.
 *
 *   tokens and merges ──▶ nearestRule ──▶ TextRule
 *
 * A token never crosses the end of a word, so a vocabulary shows where its rule ends words.
 */

import type { TextRule } from './text-rules.ts';

// In a smaller vocabulary, a kind of token may be missing by chance.
const TELLING_TOKENS = 10_000;
/** In a byte-level vocabulary, Ċ is a line break. GPT-2's rule ends a word before it. */
const SIGN_AND_BREAK = /^[.:;]Ċ$/;
/** The bytes E0 A4 BE, a vowel sign of Devanagari, after the bytes of a consonant. */
const LETTER_AND_MARK = /à¤[ķ-Ł¡-¹]à¤¾/;

/** @param tokens only ordinary ones, as a byte-level vocabulary spells them */
export function nearestRule(tokens: readonly string[], merges: readonly string[]): TextRule {
  const has = (pattern: RegExp): boolean => tokens.some((token) => pattern.test(token));
  const lacks = (pattern: RegExp): boolean => tokens.length >= TELLING_TOKENS && !has(pattern);
  const joinsDigits = has(/^\d\d/);
  if (lacks(SIGN_AND_BREAK)) return joinsDigits ? 'gpt-2' : 'smollm';
  if (lacks(/^[a-z]+[A-Z][a-z]+$/)) return joinsDigits ? 'gpt-4o' : 'tekken';
  if (joinsDigits) return 'llama-bpe';
  if (hasUnmergedWords(tokens, merges)) return 'qwen4';
  return lacks(LETTER_AND_MARK) ? 'qwen2' : 'qwen35';
}

/** No merge makes such a token, so the rule must take a word that is a token as it is. */
function hasUnmergedWords(tokens: readonly string[], merges: readonly string[]): boolean {
  const merged = new Set(merges.map((merge) => merge.replace(' ', '')));
  return tokens.some((token) => token.length > 1 && !merged.has(token));
}
