/**
 * Names the pre-tokenizer rules, which split a text before BPE merging.
 *
 *   `tokenizer.ggml.pre` ──▶ byteRules ──▶ TextRule  (read next: vocabulary.ts)
 */

/** Kinds of vocabularies; byte-level ones have one rule per distinct pre-tokenizer. */
export type TextRule =
  | 'gemma4'
  | 'llama'
  | 'deepseek-v3'
  | 'flint'
  | 'glm4'
  | 'gpt-2'
  | 'gpt-4o'
  | 'inkling2'
  | 'kimi-k2'
  | 'llama-bpe'
  | 'minicpm5'
  | 'qwen2'
  | 'qwen35'
  | 'qwen4'
  | 'smaug-bpe'
  | 'smollm'
  | 'spark2_5'
  | 'tekken';

/** By `tokenizer.ggml.pre` of a byte-level vocabulary: the rule that llama.cpp uses. */
export const byteRules: ReadonlyMap<string, TextRule> = new Map([
  ['deepseek-v3', 'deepseek-v3'],
  ['flint', 'flint'],
  ['glm4', 'glm4'],
  ['gpt-2', 'gpt-2'],
  ['gpt-4o', 'gpt-4o'],
  ['llama4', 'gpt-4o'],
  ['minimax-m2', 'gpt-4o'],
  ['inkling2', 'inkling2'],
  ['kimi-k2', 'kimi-k2'],
  ['llama-bpe', 'llama-bpe'],
  ['falcon3', 'llama-bpe'],
  ['lfm2', 'llama-bpe'],
  ['llama3', 'llama-bpe'],
  ['llama-v3', 'llama-bpe'],
  ['midm-2.0', 'llama-bpe'],
  ['minicpm5', 'minicpm5'],
  ['qwen2', 'qwen2'],
  ['deepseek-r1-qwen', 'qwen2'],
  ['megrez', 'qwen2'],
  ['qwen35', 'qwen35'],
  ['qwen4', 'qwen4'],
  ['smaug-bpe', 'smaug-bpe'],
  ['dbrx', 'smaug-bpe'],
  ['smollm', 'smollm'],
  ['refact', 'smollm'],
  ['starcoder', 'smollm'],
  ['spark2_5', 'spark2_5'],
  ['tekken', 'tekken'],
  ['pixtral', 'tekken'],
]);

/** Rules that put BOS in front of a text unless `add_bos_token` says otherwise. */
export const addingBos: ReadonlySet<TextRule> = new Set<TextRule>(['llama-bpe', 'tekken']);
