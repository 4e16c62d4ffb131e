/**
 * Corrects the end tokens of a model that generates text, so that llama.cpp answers and stops as transformers does.
 *
 *   Model + its chat template ──▶ correctEndTokens ──▶ `add_eos_token`, `eot_token_id`
 */

import { FaultError } from '../../../proto/fault.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { setKey } from '../gguf/layout.ts';
import { byKey } from '../gguf/split.ts';
import type { Model } from '../models/family.ts';
import { bool, u32 } from '../models/key-values.ts';
import { quoted } from '../models/quoted.ts';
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
];

const ADD_EOS = 'tokenizer.ggml.add_eos_token';
const EOT = 'tokenizer.ggml.eot_token_id';
const EOM = 'tokenizer.ggml.eom_token_id';
const QUESTION = { role: 'user', content: 'QuantdQuestion' };
const ANSWER = { role: 'assistant', content: 'QuantdAnswer' };
// No format has more text between two messages.
const GAP_LENGTH_MAX = 1024;
// Published models list up to four end tokens.
const LISTED_MAX = 16;

/** Runs the chat template without a generation prompt. @throws FaultError */
type Render = (messages: readonly (typeof ANSWER)[]) => string;

/** @param render undefined if the model has no chat template */
export function correctEndTokens(
  model: Model,
  { generationConfig }: Checkpoint,
  render: Render | undefined,
): { readonly model: Model; readonly notices: readonly string[] } {
  let { vocabulary } = model;
  const keys = byKey(vocabulary);
  const { ends, specials } = readChatTokens(keys);
  const stops = [...ends, ...specials.filter((text) => KNOWN_END_TOKENS.includes(text))].filter(
    Boolean,
  );
  const list = keys.get('tokenizer.ggml.tokens');
  const tokens = list?.type === 'array' && list.of === 'string' ? [...list.value] : [];
  const freeKey = keys.has(EOT) ? EOM : EOT;
  const notices: string[] = [];

  if (keys.get(ADD_EOS)?.value === true) {
    vocabulary = setKey(vocabulary, bool(ADD_EOS, false));
    notices.push(
      'the tokenizer appends EOS to every text, as for training: add_eos_token is set to false, so that prompts do not get it',
    );
  }
  const listed = [generationConfig?.['eos_token_id']]
    .flat()
    .slice(0, LISTED_MAX)
    .map((id) => (typeof id === 'number' ? tokens[id] : undefined));
  const closing = render ? listClosingTokens(render, stops, specials) : [];
  const end = closing.find((text) => listed.includes(text)) ?? closing[0];
  const missed = specials.find((text) => listed.includes(text) && !stops.includes(text));
  if (end !== undefined) {
    vocabulary = setKey(vocabulary, u32(freeKey, tokens.indexOf(end)));
    notices.push(
      `the chat template ends answers with ${quoted(end)}: it is written as ${freeKey}, so that llama.cpp stops there`,
    );
  } else if (render === undefined && missed !== undefined) {
    notices.push(
      `generation_config.json ends texts with ${quoted(missed)}, at which llama.cpp may not stop: quantize with --override-kv ${freeKey}=int:${tokens.indexOf(missed)}`,
    );
  }
  return { model: { ...model, vocabulary }, notices };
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
