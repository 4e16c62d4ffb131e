/**
 * Determines what a model is for, and the llama.cpp command that tries it out.
 *
 *   Model ──▶ useOf ──▶ llamaLine
 */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { isEncoderOnly } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import { poolingTypes } from '../models/metadata/pooling.ts';
import type { MemoryOptions, Sized } from './memory.ts';

export type ModelUse = 'chat' | 'completion' | 'embedding' | 'reranker';

export function useOf(model: Pick<Model, 'general' | 'parameters' | 'vocabulary'>): ModelUse {
  const keys = [...model.general, ...model.parameters, ...model.vocabulary];
  const pooling = keys.find(({ key }) => key.endsWith('.pooling_type'))?.value.value ?? 0;
  if (pooling !== 0) return pooling === poolingTypes.rank ? 'reranker' : 'embedding';
  // llama.cpp's converter gives BERT rerankers no pooling.
  if (keys.some(({ key }) => key.endsWith('.classifier.output_labels'))) return 'reranker';
  return keys.some(({ key }) => key === 'tokenizer.chat_template') ? 'chat' : 'completion';
}

/** The architectures that llama.cpp v0.9.0 does not load, with the first version that does. */
const NEWER_ARCHITECTURES: ReadonlyMap<string, string> = new Map([
  ['inkling2_loop', 'v1.1.0 or build 12600'],
]);

/** Qwen4 has the architecture of Flash-Next, which older versions load, but a rule of its own. */
const QWEN4 = { rule: 'qwen4', oldest: 'v1.1.1 or build 12969' };

/** Undefined if the llama.cpp that quantd is tested with loads the model. */
export function describeOldestLlama({
  shape,
  general,
  vocabulary = [],
}: Sized & Partial<Pick<Model, 'vocabulary'>>): string | undefined {
  const rule = [...general, ...vocabulary].find(({ key }) => key === 'tokenizer.ggml.pre');
  if (rule?.value.value === QWEN4.rule) return `llama.cpp loads Qwen4 from ${QWEN4.oldest} on`;
  const oldest = NEWER_ARCHITECTURES.get(shape.architecture);
  return oldest && `llama.cpp loads this architecture from ${oldest} on`;
}

/** Rerankers count too. */
export function isEmbedder(model: Model): boolean {
  return isEncoderOnly(model.shape) || ['embedding', 'reranker'].includes(useOf(model));
}

export function countLabels({ general, parameters }: Model): number {
  const labels = [...general, ...parameters].find(({ key }) =>
    key.endsWith('.classifier.output_labels'),
  )?.value;
  return labels?.type === 'array' ? labels.value.length : 0;
}

/** llama-completion has no `--mmproj`. */
export function modelArguments(use: ModelUse, file: string, mmproj: string | undefined): string {
  const model = `-m ${shellWord(file)}`;
  return mmproj === undefined || use === 'completion'
    ? model
    : `${model} --mmproj ${shellWord(mmproj)}`;
}

/** @param file the options that name the model */
export function llamaLine(
  use: ModelUse,
  file: string,
  { cli, server, other }: MemoryOptions,
): string {
  const lines = {
    chat: `llama-cli ${file} ${cli} -p "Why is the sky blue?"`,
    completion: `llama-completion ${file} ${other} -n 64 -p "Once upon a time"`,
    embedding: `llama-server ${file} ${server} --embeddings`,
    reranker: `llama-server ${file} ${server} --reranking`,
  };
  return lines[use];
}
