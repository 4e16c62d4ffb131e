/**
 * Corrects the end tokens of a model that generates text, so that llama.cpp answers and stops as transformers does.
 *
 *   Model + its chat template ──▶ correctEndTokens ──▶ `add_eos_token`, `eot_token_id`, `eom_token_id`
 */

import { defects } from '../../../proto/defects.ts';
import { defect, detail, type Notice } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { setKey } from '../gguf/layout.ts';
import { byKey } from '../gguf/split.ts';
import type { Model } from '../models/family.ts';
import { bool, u32 } from '../models/key-values.ts';
import { quoted, quotedList } from '../models/quoted.ts';
import { readChatTokens } from './chat-tokens.ts';

/** llama.cpp stops at these whatever a file declares. A test asks it about each. */
export const KNOWN_END_TOKENS: readonly string[] = [
  '<|im_end|>',
  '<|eot_id|>',
  '<|eom_id|>',
  '<|end|>',
  '<|return|>',
  '<|call|>',
  '<|endoftext|>',
  '<|end_of_text|>',
  '<end_of_turn>',
  '<turn|>',
  '<eos>',
  '<|tool_response>',
  '</s>',
];
/** It also stops at these in a vocabulary with the pre-tokenizer `flint`. */
const FLINT_END_TOKENS = ['<|user|>', '<|observation|>'];

const ADD_EOS = 'tokenizer.ggml.add_eos_token';
/** llama.cpp stops at their tokens as it does at EOS. */
const SPARE_KEYS = ['tokenizer.ggml.eot_token_id', 'tokenizer.ggml.eom_token_id'];
const QUESTION = { role: 'user', content: 'QuantdQuestion' };
const ANSWER = { role: 'assistant', content: 'QuantdAnswer' };
// No format has more text between two messages.
const GAP_LENGTH_MAX = 1024;
// Published models list up to four end tokens.
const LISTED_MAX = 16;

/** Runs the chat template without a generation prompt. @throws FaultError */
export type Render = (messages: readonly (typeof ANSWER)[]) => string;

/** @param render undefined if the model has no chat template */
export function correctEndTokens(
  model: Model,
  { generationConfig, config }: Checkpoint,
  render: Render | undefined,
): { readonly model: Model; readonly notices: readonly Notice[] } {
  let { vocabulary } = model;
  const keys = byKey(vocabulary);
  const { ends, specials } = readChatTokens(keys);
  const isFlint = keys.get('tokenizer.ggml.pre')?.value === 'flint';
  const builtIn = [...KNOWN_END_TOKENS, ...(isFlint ? FLINT_END_TOKENS : [])];
  const known = specials.filter((text) => builtIn.includes(text));
  const stops = [...ends, ...known].filter(Boolean);
  const list = keys.get('tokenizer.ggml.tokens');
  const tokens = list?.type === 'array' && list.of === 'string' ? [...list.value] : [];
  const notices: Notice[] = [];

  if (keys.get(ADD_EOS)?.value === true) {
    vocabulary = setKey(vocabulary, bool(ADD_EOS, false));
    const text =
      'the tokenizer appends EOS to every text, as for training: add_eos_token is set to false, so that prompts do not get it';
    notices.push(detail(text));
  }
  // A stale id may point at an ordinary token, which must not end an answer.
  const listed = [(generationConfig ?? config)['eos_token_id']]
    .flat()
    .slice(0, LISTED_MAX)
    .flatMap((id) => (typeof id === 'number' && tokens[id]) || [])
    .filter((text) => specials.includes(text));
  const closing = render ? listClosingTokens(render, stops, specials) : [];
  const end = closing.find((text) => listed.includes(text)) ?? closing[0];
  const wanted = new Set(end === undefined ? listed : [end, ...listed]);
  const missed = [...wanted].filter((text) => !stops.includes(text));

  // A key is also free if llama.cpp stops at its token anyway.
  const isRedundant = (key: string): boolean =>
    [ends[0], ...known].includes(tokens[Number(keys.get(key)?.value)]);
  const free = [...SPARE_KEYS.filter((key) => !keys.has(key)), ...SPARE_KEYS.filter(isRedundant)];
  for (const [at, text] of missed.entries()) {
    const key = free[at];
    if (key === undefined) {
      const why = `a GGUF has no key left for ${quotedList(missed.slice(at))}`;
      notices.push(defect(defects.endlessAnswers, { why }));
      break;
    }
    vocabulary = setKey(vocabulary, u32(key, tokens.indexOf(text)));
    const source = text === end ? 'the chat template ends answers' : 'eos_token_id ends texts';
    const effect = `it is written as ${key}, so that llama.cpp stops there`;
    notices.push(detail(`${source} with ${quoted(text)}: ${effect}`));
  }
  return { model: { ...model, vocabulary }, notices };
}

/** A conversation of two turns; empty if the template refuses it. */
export function renderSample(render: Render): string {
  try {
    return render([QUESTION, ANSWER, QUESTION]);
  } catch (error) {
    if (error instanceof FaultError) return '';
    throw error;
  }
}

/** The special tokens that close an answer, in order; none if llama.cpp stops before the next question anyway. */
function listClosingTokens(
  render: Render,
  stops: readonly string[],
  specials: readonly string[],
): string[] {
  const readAfterAnswer = (...more: (typeof ANSWER)[]): string => {
    const [, rest = ''] = render([QUESTION, ANSWER, ...more]).split(ANSWER.content, 2);
    return rest.slice(0, GAP_LENGTH_MAX).split(QUESTION.content)[0] ?? '';
  };
  try {
    const between = readAfterAnswer(QUESTION);
    if (stops.some((text) => between.includes(text))) return [];
    // A token that only opens the next turn is missing here.
    const closing = readAfterAnswer();
    return specials
      .filter((text) => text.trim() !== '' && closing.includes(text) && between.includes(text))
      .sort((a, b) => closing.indexOf(a) - closing.indexOf(b) || b.length - a.length);
  } catch (error) {
    // llama.cpp may still be able to run the template.
    if (error instanceof FaultError) return [];
    throw error;
  }
}
