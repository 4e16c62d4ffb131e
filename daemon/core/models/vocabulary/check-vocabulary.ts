/**
 * Checks that the vocabulary of a GGUF can encode and decode ordinary text, before anything is written.
 *
 *   keys `tokenizer.*` ──▶ checkVocabulary ──▶ QD-2407, or a notice
 *
 * Merging only joins tokens into other tokens, so a text survives if each of its characters does. That needs
 * no tokenizer, which would take seconds to build.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import type { Model } from '../family.ts';
import { tokenizerFaults } from '../faults.ts';
import { quotedList } from '../quoted.ts';
import { printableByte, tokenTypes } from './token-table.ts';

const SAMPLE = 'The quick brown fox jumps over the lazy dog, 1234567890 times.\n"Café?" 你好 🙂';
const CHARACTERS_SHOWN_MAX = 8;
// The length of <0xHH>.
const TOKEN_LENGTH_MAX = 6;

/**
 * A vocabulary for a narrow purpose, such as DNA or chess, may lack characters and still work: it gets a notice.
 * @returns notices for the user
 * @throws FaultError QD-2407 for a SentencePiece vocabulary on which llama.cpp would abort
 */
export function checkVocabulary(model: Model, source: 'checkpoint' | 'gguf'): string[] {
  const keys = [...model.general, ...model.vocabulary];
  const find = (name: string) => keys.find(({ key }) => key === `tokenizer.ggml.${name}`)?.value;
  const [kind, tokens, types] = [find('model')?.value, find('tokens'), find('token_type')];
  if (kind !== 'llama' && kind !== 'gemma4' && kind !== 'gpt2') return [];
  if (tokens?.type !== 'array' || tokens.of !== 'string') return [];
  const typeList = types?.type === 'array' && types.of === 'i32' ? [...types.value] : [];
  const typeOf = new Map<string, number>();
  for (const [id, text] of [...tokens.value].entries()) {
    if (text.length <= TOKEN_LENGTH_MAX) typeOf.set(text, typeList[id] ?? tokenTypes.normal);
  }

  const encode = (character: string): string[] => {
    const bytes = [...Buffer.from(character)];
    if (kind === 'gpt2') return bytes.map(printableByte);
    const piece = character.replace(' ', '▁');
    return typeOf.has(piece) ? [piece] : [...Buffer.from(piece)].map(byteToken);
  };
  const decodes = (token: string): boolean => {
    const type = typeOf.get(token);
    if (token.startsWith('<0x')) return type === tokenTypes.byte;
    return type === tokenTypes.normal || type === tokenTypes.userDefined;
  };
  const characters = [...new Set(SAMPLE)];
  const missing = characters.filter((each) => !encode(each).every((token) => typeOf.has(token)));
  // An existing GGUF is rejected only if no text at all gets past its first space.
  const isFatal = source === 'gguf' ? missing.includes(' ') : missing.length > 0;
  if (kind === 'llama' && isFatal) {
    throw new FaultError(tokenizerFaults.byteTokens, {
      why: `llama.cpp would abort on ${quotedList(missing, CHARACTERS_SHOWN_MAX)}`,
      remedies: [step("convert the checkpoint with the base model's tokenizer.json in its folder")],
    });
  }
  const lost = characters.filter((each) => !encode(each).every(decodes));
  if (lost.length === 0) return [];
  return [
    `the vocabulary cannot encode and decode some ordinary characters: ${quotedList(lost, CHARACTERS_SHOWN_MAX)}`,
  ];
}

function byteToken(byte: number): string {
  return `<0x${byte.toString(16).toUpperCase().padStart(2, '0')}>`;
}
