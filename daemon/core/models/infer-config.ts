/**
 * Corrects the values of config.json that the weights contradict.
 *
 *   Checkpoint ──▶ endsOf ──▶ embedding, output head ──▶ correctConfig ──▶ config.json, and notices
 *
 * Trainers and merging tools copy config.json from the base model, and then change the embedding or the head.
 */

import type { Checkpoint, SourceTensor, UnusableTensor } from '../checkpoint/checkpoint.ts';
import { isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';
import { plainName } from './tensor-sources.ts';

/** The embedding and the output head, where the checkpoint has them. */
export interface Ends {
  readonly embedding?: SourceTensor | UnusableTensor;
  readonly head?: SourceTensor | UnusableTensor;
}

export function endsOf({ tensors, unusable }: Pick<Checkpoint, 'tensors' | 'unusable'>): Ends {
  const all = [...tensors.values(), ...unusable.values()];
  const named = (wanted: string) => all.find(({ name }) => plainName(name) === wanted);
  return { embedding: named('model.embed_tokens.weight'), head: named('lm_head.weight') };
}

/** In LFM it overrides `tie_word_embeddings`. */
const LFM_TIED = 'tie_embedding';

/** Whether config.json says that the embedding is the output head, too. */
export function saysTied(config: JsonObject): boolean {
  const { architectures, text_config: text, tie_word_embeddings: outer } = config;
  const name = Array.isArray(architectures) ? String(architectures[0]) : '';
  const inner = isJsonObject(text) ? text['tie_word_embeddings'] : undefined;
  const own = name.startsWith('Lfm') ? (isJsonObject(text) ? text : config)[LFM_TIED] : undefined;
  const flags = /^(?:Gemma|Qwen3VLMoe)/.test(name) ? [outer, inner] : [own, inner, outer];
  return flags.find((word) => typeof word === 'boolean') ?? /^(?:Gemma|Lfm)/.test(name);
}

interface Corrected {
  readonly config: JsonObject;
  readonly notices: readonly string[];
}

interface Head {
  /** Whether the head is the embedding; undefined if config.json is right about it. */
  readonly isTied: boolean | undefined;
  /** Whether a head is needed: embedding models are saved without one. */
  readonly hasAnswers: boolean;
}

export function correctConfig(
  config: JsonObject,
  { embedding }: Ends,
  { isTied, hasAnswers }: Head,
): Corrected {
  const text = isJsonObject(config['text_config']) ? config['text_config'] : config;
  const [rows] = embedding?.shape ?? [];
  const { vocab_size: stated } = text;
  const isResized = rows !== undefined && typeof stated === 'number' && stated !== rows;
  const changes: Record<string, Json> = {
    ...(isResized && { vocab_size: rows }),
    ...(isTied !== undefined && { tie_word_embeddings: isTied }),
    ...(isTied !== undefined && LFM_TIED in text && { [LFM_TIED]: isTied }),
  };
  if (Object.keys(changes).length === 0) return { config, notices: [] };
  return {
    config: {
      ...config,
      ...changes,
      ...(text !== config && { text_config: { ...text, ...changes } }),
    },
    notices: [
      ...(isResized
        ? [
            `the embedding has ${rows} rows, and config.json says ${stated} tokens: using the number of rows`,
          ]
        : []),
      ...(isTied === undefined || (isTied && !hasAnswers)
        ? []
        : [headNotices[isTied ? 'none' : 'own']]),
    ],
  };
}

const headNotices = {
  own: 'config.json says that the embedding is the output head, but lm_head differs from it and is used',
  none: 'config.json says that there is an output head, but there is none: the embedding is used',
} as const;
