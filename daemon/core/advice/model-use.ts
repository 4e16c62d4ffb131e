/**
 * Model use: what a model is for, and the line that tries it.
 *
 *   Model ──▶ useOf ──▶ llamaLine
 */

import type { Model } from '../models/family.ts';

export type ModelUse = 'chat' | 'completion' | 'embedding' | 'reranker';

// The `pooling_type` of rerankers; 0 is none.
const RANK = 4;

export function useOf(model: Pick<Model, 'general' | 'parameters' | 'vocabulary'>): ModelUse {
  const keys = [...model.general, ...model.parameters, ...model.vocabulary];
  const pooling = keys.find(({ key }) => key.endsWith('.pooling_type'))?.value.value ?? 0;
  if (pooling !== 0) return pooling === RANK ? 'reranker' : 'embedding';
  return keys.some(({ key }) => key === 'tokenizer.chat_template') ? 'chat' : 'completion';
}

/**
 * The line names a context, since llama.cpp would take memory for the model's longest one.
 * @param file the options that name the model
 */
export function llamaLine(use: ModelUse, file: string, context: number): string {
  const options = `${file} -c ${context}`;
  const lines = {
    chat: `llama-cli ${options} -p "Why is the sky blue?"`,
    completion: `llama-completion ${options} -n 64 -p "Once upon a time"`,
    embedding: `llama-server ${options} --embeddings`,
    reranker: `llama-server ${options} --reranking`,
  };
  return lines[use];
}
