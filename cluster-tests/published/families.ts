/**
 * Families: the published models that every test of a family goes through.
 *
 * A new family is a folder under fixtures/published/ and a line here. Gemma 4 has checkpoints and tests
 * of its own beside these.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Listing } from './listing.ts';

export const published: string = fileURLToPath(
  new URL('../../fixtures/published', import.meta.url),
);

export interface PublishedModel {
  /** Its folder. */
  readonly name: string;
  /** transformers 4 cannot save it. */
  readonly isNew?: true;
  /** Its files are as its publisher has them, and config-5.json, if any, is what transformers 5 saves. */
  readonly isAsPublished?: true;
  /** llama.cpp's converter writes its keys in an order of their own, which quantd does not copy. */
  readonly hasOwnKeyOrder?: true;
  /** Keys that quantd writes differently on purpose; docs/models.md says why. */
  readonly ownKeys?: Listing['keys'];
  /** In place of official.json, whose file has joined tensors that older readers refuse. */
  readonly listing?: string;
  /** transformers 4 saved its chat template in a file of its own already. */
  readonly hasTemplateFile?: true;
  /** It has a tokenizer.model, and llama.cpp cuts text otherwise than transformers: ids-llama-cpp.json. */
  readonly hasPieceModel?: true;
}

const addsBos = (value: boolean) => ({ 'tokenizer.ggml.add_bos_token': { type: 'bool', value } });

const gpt2 = { 'tokenizer.ggml.pre': { type: 'str', value: 'gpt-2' } };
const endsAtDeveloper = { 'tokenizer.ggml.eot_token_id': { type: 'u32', value: 358 } };
const tekken = { 'tokenizer.ggml.pre': { type: 'str', value: 'tekken' } };

/** The large mixtures of experts. */
export const mixtures: readonly PublishedModel[] = [
  { name: 'glm4-moe' },
  { name: 'minimax-m2', ownKeys: addsBos(false) },
  { name: 'deepseek3', ownKeys: addsBos(true) },
  { name: 'deepseek3-fp8', ownKeys: addsBos(true) },
  { name: 'glm4-moe-lite' },
  { name: 'glm-dsa' },
  { name: 'kimi-k2', ownKeys: addsBos(false) },
  { name: 'deepseek4' },
  { name: 'qwen4-exp', listing: 'official-apart.json' },
].map((model) => ({ ...model, isAsPublished: true, hasOwnKeyOrder: true }));

/** Those with convolutions, Mamba-2 or linear attention in most layers, and other recent ones. */
export const recent: readonly PublishedModel[] = [
  ...['lfm2', 'lfm2-moe', 'lfm3'].map((name) => ({ name })),
  ...['nemotron3', 'nemotron35'].map((name) => ({ name, ownKeys: tekken })),
  ...['granite4', 'granite4-h', 'granite4-h-dense'].map((name) => ({ name })),
  ...['muse-glimmer', 'spark25', 'glm5-next'].map((name) => ({ name })),
  { name: 'flint', ownKeys: endsAtDeveloper },
  ...['qwen25-vl', 'qwen3-vl-moe', 'qwen3-next'].map((name) => ({ name })),
].map((model) => ({ ...model, isAsPublished: true, hasOwnKeyOrder: true }));

export const models: readonly PublishedModel[] = [
  { name: 'smollm' },
  { name: 'smollm3' },
  { name: 'llama3' },
  { name: 'qwen2' },
  { name: 'qwen3' },
  { name: 'qwen3-moe' },
  { name: 'qwen3-vl', isAsPublished: true, hasOwnKeyOrder: true },
  { name: 'qwen35', listing: 'official-apart.json' },
  { name: 'qwen35-moe' },
  { name: 'gpt-oss', hasTemplateFile: true },
  { name: 'mistral', hasPieceModel: true },
  { name: 'ministral3', isNew: true },
  { name: 'mixtral', isAsPublished: true, hasPieceModel: true },
  { name: 'granite', isAsPublished: true, ownKeys: gpt2 },
  { name: 'granite-moe', isAsPublished: true, ownKeys: gpt2 },
  { name: 'gemma3', isAsPublished: true },
  { name: 'phi3', isAsPublished: true, hasOwnKeyOrder: true },
  { name: 'phi4', isAsPublished: true, hasOwnKeyOrder: true },
  ...mixtures,
  ...recent,
];

/** Two of them in FP8: Qwen has a factor for each block of a matrix, Mistral one for all of it. */
export const eightBitNames: readonly string[] = ['qwen3-fp8', 'ministral3-fp8'];

/** What golden.json tells of a text. */
export interface Prompt {
  readonly name: string;
  readonly text: string;
  readonly add_special_tokens: boolean;
  readonly ids: readonly number[];
  /** What llama.cpp makes of the text, where that is something else. */
  readonly textIds?: readonly number[];
  /** Behind the last of `ids`. */
  readonly logits: readonly number[];
}

export async function promptsOf(model: PublishedModel): Promise<readonly Prompt[]> {
  const read = async (file: string): Promise<unknown> =>
    JSON.parse(await readFile(join(published, model.name, file), 'utf8'));
  const { prompts } = (await read('golden.json')) as { readonly prompts: readonly Prompt[] };
  if (model.hasPieceModel === undefined) return prompts;
  const { ids } = (await read('ids-llama-cpp.json')) as {
    readonly ids: Readonly<Record<string, readonly number[]>>;
  };
  return prompts.map((prompt) => ({ ...prompt, textIds: ids[prompt.name] ?? [] }));
}
