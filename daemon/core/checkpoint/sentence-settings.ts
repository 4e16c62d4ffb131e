/** Reads how sentence-transformers prepares a text. No GGUF depends on these values, so malformed ones are ignored. */

import { isJsonObject } from './config.ts';
import type { JsonObject } from './json.ts';

export const PROMPTS_FILE = 'config_sentence_transformers.json';
export const INPUT_FILE = 'sentence_bert_config.json';

// EmbeddingGemma has 14 prompts of a few words each.
const PROMPTS_MAX = 64;
const PROMPT_LENGTH_MAX = 1000;

export interface SentenceSettings {
  /** The keys are names such as `query`. */
  readonly prompts: ReadonlyMap<string, string>;
  readonly defaultPrompt: string | undefined;
  readonly maxTokens: number | undefined;
  readonly lowercases: boolean;
}

export function parseSentenceSettings(
  { prompts: listed, default_prompt_name: usual }: JsonObject = {},
  { max_seq_length: maxTokens, do_lower_case: lowercases }: JsonObject = {},
): SentenceSettings {
  const prompts = new Map<string, string>();
  for (const [name, text] of Object.entries(isJsonObject(listed) ? listed : {}).slice(
    0,
    PROMPTS_MAX,
  )) {
    if (typeof text !== 'string' || text === '') continue;
    if (name.length + text.length <= PROMPT_LENGTH_MAX) prompts.set(name, text);
  }
  return {
    prompts,
    defaultPrompt: typeof usual === 'string' && prompts.has(usual) ? usual : undefined,
    maxTokens: typeof maxTokens === 'number' ? maxTokens : undefined,
    lowercases: lowercases === true,
  };
}
