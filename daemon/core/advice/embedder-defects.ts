/** Finds the embedders and rerankers whose GGUF would give other vectors or scores than the original. */

import { defects } from '../../../proto/defects.ts';
import { type Defect, defect } from '../../../proto/events/notices.ts';
import { hintOf, step } from '../../../proto/remedy.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { classOf } from '../checkpoint/normalize/rewrite.ts';
import { byKey } from '../gguf/split.ts';
import { isEncoderOnly } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import { findDoubtfulSign, type Known, whyEmbedder } from '../models/metadata/model-task.ts';
import { findPooling } from '../models/metadata/pooling.ts';
import { countLabels, isEmbedder, useOf } from './model-use.ts';

/** For a difference from the original that ordinary texts meet. One that only rare texts meet is a note. */
export function otherVectors(why: string): Defect {
  return defect(defects.otherVectors, { why });
}

/** These show in the keys, so a GGUF source has them too. */
export function findKeyDefects(model: Model): Defect[] {
  const values = byKey([...model.general, ...model.parameters, ...model.vocabulary]);
  const tokenTypes = Number(values.get('tokenizer.ggml.token_type_count')?.value);
  if (countLabels(model) > 0 && tokenTypes > 1) {
    const why =
      'it gives the document the token type of the query, which changes scores and ranking';
    return [defect(defects.rerankerScores, { why })];
  }
  const isGemma = model.shape.architecture === 'gemma-embedding';
  if (isGemma && !values.has('gemma-embedding.dense_2_feat_in')) {
    const why = 'EmbeddingGemma needs modules.json, 1_Pooling, 2_Dense and 3_Dense';
    return [defect(defects.missingModules, { why })];
  }
  return [];
}

export function findPurposeDefects(model: Model, checkpoint: Checkpoint, known: Known): Defect[] {
  if (useOf(model) === 'reranker') {
    const sign = findDoubtfulSign(checkpoint, known);
    if (sign === undefined) return [];
    const hint =
      'for a reranker, write "pipeline_tag: text-ranking" into the metadata of its README.md; for a chat model, take "Reranker" out of its name and of base_model there';
    return [
      defect(defects.guessedReranker, {
        why: sign.why,
        ...(sign.isContradicted && { remedies: [step(hint)] }),
      }),
    ];
  }
  if (checkpoint.modules?.some(({ type }) => type === 'LogitScore')) {
    const why = 'its LogitScore module works only with Qwen3, so the GGUF would generate text';
    return [defect(defects.rerankerScores, { why })];
  }
  return findMissingPooling(model, checkpoint, known);
}

function findMissingPooling(model: Model, checkpoint: Checkpoint, known: Known): Defect[] {
  const pooling = findPooling(checkpoint.modules);
  if (pooling !== undefined) {
    if (Object.keys(pooling.config).length > 0) return [];
    const why = `modules.json names ${pooling.path}, but ${pooling.path}/config.json is missing or empty`;
    return [defect(defects.missingModules, { why })];
  }
  const missing = 'modules.json or its Pooling module is missing';
  if (isEmbedder(model)) {
    // A pretrained encoder has no pooling of its own, and sentence-transformers takes the mean too.
    const isPretrained = /For(?:MaskedLM|PreTraining)$/.test(classOf(checkpoint.config));
    if (isPretrained && isEncoderOnly(model.shape)) return [];
    return [defect(defects.missingModules, { why: missing })];
  }
  const evidence = model.isBidirectionalDecoder ? 'attention' : whyEmbedder(checkpoint, known);
  if (evidence === undefined) return [];
  const why = `its ${evidence} suggests an embedder, but ${missing}`;
  const hint = `${hintOf(defects.missingModules)}; if it generates text, give it another name with --name`;
  const advice = evidence === 'name' && { hint, remedies: [step(hintOf(defects.missingModules))] };
  return [defect(defects.missingModules, { why, ...advice })];
}
