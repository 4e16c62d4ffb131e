/** Lists what a program must do in place of sentence-transformers, because no GGUF records it. */

import type { Notice } from '../../../proto/events/notices.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { isJsonObject } from '../checkpoint/config.ts';
import { parseLength, type SentenceSettings } from '../checkpoint/sentence-settings.ts';
import type { Model } from '../models/family.ts';
import { isClassifier } from '../models/metadata/model-task.ts';
import { findPooling } from '../models/metadata/pooling.ts';
import { quoted, quotedList } from '../models/quoted.ts';
import { otherVectors } from './embedder-defects.ts';
import { numberAt } from './memory.ts';
import { countLabels, useOf } from './model-use.ts';

export function listSentenceLimits(model: Model, checkpoint: Checkpoint): Notice[] {
  const { sentenceSettings: settings, modules = [] } = checkpoint;
  if (settings === undefined) return [];
  const rewired = modules.filter(
    ({ type, config: { module_input_name: input = 'sentence_embedding' } }) =>
      (type === 'Normalize' || type === 'Dense') && input !== 'sentence_embedding',
  );
  const unapplied = [
    ...settings.unapplied,
    ...rewired.map(({ path }) => `${path}.module_input_name`),
  ];
  const listOutputLimits = useOf(model) === 'reranker' ? listScoreLimits : listVectorLimits;
  return [
    ...listLengthLimits(model, checkpoint, settings),
    ...listOutputLimits(model, checkpoint, settings),
    unapplied.length > 0 &&
      otherVectors(
        `these settings of sentence-transformers are not applied, so results may differ: ${quotedList(unapplied)}`,
      ),
  ].filter((text) => text !== false);
}

function listLengthLimits(
  model: Model,
  { tokenizerConfig }: Checkpoint,
  settings: SentenceSettings,
): string[] {
  const limits = {
    texts: settings.maxTokens ?? parseLength(tokenizerConfig['model_max_length']),
    queries: settings.maxQueryTokens,
    documents: settings.maxDocumentTokens,
  };
  const side = tokenizerConfig['truncation_side'] === 'left' ? 'their last ' : '';
  // llama-server rejects a text that exceeds the context, so only a lower limit goes unnoticed.
  const context = numberAt(model, 'context_length') ?? Infinity;
  return Object.entries(limits)
    .filter(([, tokens = Infinity]) => tokens < context)
    .map(
      ([inputs, tokens]) =>
        `the original truncates ${inputs} to ${side}${tokens} tokens, but llama.cpp does not: shorten them in your program`,
    );
}

function listVectorLimits(
  model: Model,
  { modules = [] }: Checkpoint,
  { dimensions = Infinity, similarity = 'cosine', usesChatTemplate }: SentenceSettings,
): string[] {
  const pooling = findPooling(modules);
  return [
    usesChatTemplate &&
      'the original formats each text as a user message with the chat template, but llama.cpp does not: apply the template in your program',
    pooling?.config['include_prompt'] === false &&
      'llama.cpp also pools the tokens of a prompt, which the original leaves out (include_prompt)',
    dimensions < (numberAt(model, 'embedding_length') ?? 0) &&
      `the original keeps only the first ${dimensions} dimensions of a vector (truncate_dim), but llama.cpp returns all: truncate them in your program`,
    pooling !== undefined &&
      !modules.some(({ type }) => type === 'Normalize') &&
      'llama-server normalizes vectors, but the original does not: unless you compare them by cosine, send "embd_normalize": -1',
    similarity !== 'cosine' &&
      `the original compares vectors by ${quoted(similarity)}, not by cosine`,
  ].filter((text) => text !== false);
}

function listScoreLimits(
  model: Model,
  checkpoint: Checkpoint,
  settings: SentenceSettings,
): string[] {
  const { sentence_transformers: older, sbert_ce_default_activation_function: oldest } =
    checkpoint.config;
  const stated = settings.activation ?? (isJsonObject(older) ? older['activation_fn'] : oldest);
  const usual = countLabels(model) === 1 ? 'Sigmoid' : 'Identity';
  const activation = typeof stated === 'string' ? stated.replace(/^.*\./, '') : usual;
  const hasHead = isClassifier(checkpoint);
  return [
    hasHead &&
      activation !== 'Identity' &&
      `llama-server returns raw scores, to which sentence-transformers applies ${quoted(activation)}`,
    (settings.prompts.size > 0 || settings.usesChatTemplate) &&
      `llama-server does not use the prompts or the chat template of the original${hasHead ? '' : ", but Qwen's instruction for web search"}`,
  ].filter((text) => text !== false);
}
