/** Tells the user of an embedder or reranker how to run it, and where llama.cpp differs from the original. */

import { isDefect, type Notice, noticeText } from '../../../proto/events/notices.ts';
import { sizeText } from '../../../proto/sizes.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { PROMPTS_FILE } from '../checkpoint/sentence-settings.ts';
import { byKey } from '../gguf/split.ts';
import type { Model } from '../models/family.ts';
import { findPooling, listPoolingModes, poolingTypes } from '../models/metadata/pooling.ts';
import { contextOf, FITS_CONTEXT, memoryOptions, needsWholeBatch, numberAt } from './memory.ts';
import { countLabels, isEmbedder, useOf } from './model-use.ts';
import { listSentenceLimits } from './sentence-limits.ts';
import { listTokenizerLimits } from './tokenizer-limits.ts';

// llama-server takes an F32 for each token of a batch and of the vocabulary. memory.ts allows for this many tokens.
const ESTIMATED_TOKENS = 1024;

/** @param checkpoint undefined if the source is a GGUF */
export function listEmbedderLimits(model: Model, checkpoint: Checkpoint | undefined): Notice[] {
  if (!isEmbedder(model)) return [];
  return [
    ...listModelLimits(model),
    ...(checkpoint === undefined ? [] : listSentenceLimits(model, checkpoint)),
    ...listTokenizerLimits(model, checkpoint),
  ];
}

/** The same for the model card, which names the accepted defects elsewhere. */
export function listDifferences(model: Model, checkpoint: Checkpoint | undefined): string[] {
  return listEmbedderLimits(model, checkpoint).map(
    (notice) => (isDefect(notice) && notice.detail.why) || noticeText(notice),
  );
}

function listModelLimits(model: Model): string[] {
  const { general, parameters, vocabulary } = model;
  const values = byKey([...general, ...parameters, ...vocabulary]);
  // The two labels of Qwen's rerankers make up one score.
  const scores = values.has('tokenizer.chat_template.rerank') ? 1 : countLabels(model);
  const tokens = values.get('tokenizer.ggml.tokens');
  const batchBytes = tokens?.type === 'array' ? 4 * ESTIMATED_TOKENS * tokens.value.length : 0;
  return [
    scores > 1 && `llama-server reports a score for only the first of the ${scores} labels`,
    values.get('modern-bert.hidden_activation')?.value === 'silu' &&
      "llama.cpp must be recent: older versions, such as build 9222, use GELU in place of this model's SiLU",
    model.isBidirectionalDecoder === true &&
      numberAt(model, 'pooling_type') === poolingTypes.lasttoken &&
      'llama-server (build 9222) gives this model a wrong vector if a text starts like an earlier one: add --pooling none, and take the last vector that /embeddings returns',
    needsWholeBatch(model) &&
      contextOf(model, FITS_CONTEXT) > ESTIMATED_TOKENS &&
      `llama-server needs more memory than estimated for requests of over ${ESTIMATED_TOKENS} tokens: about ${sizeText(batchBytes)} for each further ${ESTIMATED_TOKENS}, up to -ub`,
  ].filter((text) => text !== false);
}

/** Only the run shows these; the card has sections for the command and the prompts. */
export function listPurposeNotices(
  model: Model,
  { modules = [], sentenceSettings }: Checkpoint,
): string[] {
  if (!isEmbedder(model)) return [];
  const { server } = memoryOptions(model, contextOf(model, FITS_CONTEXT));
  if (useOf(model) === 'reranker')
    return [`the model is a reranker: run it with llama-server --reranking ${server}`];
  return [
    `the model is an embedding model: run it with llama-server --embeddings ${server}`,
    listPoolingModes(findPooling(modules)).length === 0 &&
      'no pooling is configured, so the mean is used',
    Boolean(sentenceSettings?.prompts.size) &&
      `the model expects a prompt in front of each text, which llama.cpp does not add: see ${PROMPTS_FILE}`,
  ].filter((text) => text !== false);
}
