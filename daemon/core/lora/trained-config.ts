/**
 * Compares the config.json that a trainer has saved beside an adapter with that of the base model.
 *
 * The file describes the model as it was loaded, perhaps quantized or as another class. So it does not replace the base
 * model's: only the settings that differ are applied.
 */

import { defects } from '../../../proto/defects.ts';
import { defect, type Notice } from '../../../proto/events/notices.ts';
import { isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';
import { findFamily } from '../models/families.ts';
import { textConfig } from '../models/kit/hparams.ts';
import { quoted } from '../models/quoted.ts';

const CONTEXT = 'max_position_embeddings';
const ROPE = /^rope_(?:theta|scaling|parameters|local_base_freq)$/;
/** Keys that affect only loading or training, or that the weights and the tokenizer decide. */
const IRRELEVANT =
  /^(?:_|unsloth|quantization|vocab_size)|(?:_version|dtype|_token_id|dropout|_coef)$|^(?:architectures|auto_map|model_type|use_cache|tie_word_embeddings|output_router_logits|pretraining_tp)$/;
const SHOWN_MAX = 8;

interface TrainedConfig {
  /** The base model's config with the trained settings; undefined if they are the same. */
  readonly config?: JsonObject | undefined;
  readonly notices: readonly Notice[];
}

export function applyTrainedConfig(base: JsonObject, trained: JsonObject): TrainedConfig {
  const [before, after] = [textConfig(base), textConfig(trained)];
  const changes = findRopeChanges(before, after);
  const [context = 0, trainedContext = 0] = [before[CONTEXT], after[CONTEXT]];
  if (Number(trainedContext) > Number(context)) changes[CONTEXT] = trainedContext;
  const wasCausal = before['is_causal'] ?? !findFamily({ config: base })?.isEncoderOnly;
  const { is_causal: isCausal = null } = after;
  if (isCausal !== null && isCausal !== wasCausal) changes['is_causal'] = isCausal;
  // A shorter context is the length of the training samples.
  const others = listDifferences(before, after).filter(
    (key) => !ROPE.test(key) && ![CONTEXT, 'text_config'].includes(key),
  );
  const nested = others.filter((key) => isJsonObject(after[key]));
  for (const key of others) if (!nested.includes(key)) changes[key] = after[key] ?? null;
  const why = `it differs from the base model's in ${listKeys(nested)}`;
  const notices = nested.length === 0 ? [] : [defect(defects.adapterConfig, { why })];
  if (Object.keys(changes).length === 0) return { notices };
  const text = base['text_config'];
  const config = isJsonObject(text)
    ? { ...base, text_config: { ...text, ...changes } }
    : { ...base, ...changes };
  const applied = Object.keys(changes).filter((key) => changes[key] !== null);
  return {
    config,
    notices: [`using ${listKeys(applied)} of the adapter's config.json`, ...notices],
  };
}

/** Newer versions of transformers save more keys, so only those that both have are compared. */
export function listDifferences(before: JsonObject, after: JsonObject): string[] {
  return Object.keys(after).filter((key) => {
    const [old, saved] = [before[key], after[key]];
    if (IRRELEVANT.test(key) || old === undefined || saved === null) return false;
    if (isJsonObject(old) && isJsonObject(saved)) return listDifferences(old, saved).length > 0;
    return !isEqual(old, saved);
  });
}

function listKeys(keys: readonly string[]): string {
  return keys.slice(0, SHOWN_MAX).map(quoted).join(', ');
}

function findRopeChanges(before: JsonObject, after: JsonObject): Record<string, Json> {
  const stated = Object.entries(after).filter(([key, value]) => ROPE.test(key) && value !== null);
  const rope = readRope(before);
  const changes = {
    rope_theta: rope['rope_theta'] ?? null,
    rope_scaling: null,
    rope_parameters: null,
    ...Object.fromEntries(stated),
  };
  return stated.length === 0 || isEqual(rope, readRope({ ...before, ...changes })) ? {} : changes;
}

/** transformers 5 saves the same settings under other keys than transformers 4. */
function readRope(config: JsonObject): JsonObject {
  const { rope_theta = null, partial_rotary_factor = 1, rope_scaling, rope_parameters } = config;
  const parts = [rope_parameters, rope_scaling].filter(isJsonObject);
  const { type = 'default', ...settings }: JsonObject = Object.assign({}, ...parts);
  return { rope_theta, partial_rotary_factor, rope_type: type, ...settings };
}

/** Ignores the order of keys. */
export function isEqual(one: Json | undefined, other: Json | undefined): boolean {
  if (!isJsonObject(one) || !isJsonObject(other))
    return JSON.stringify(one) === JSON.stringify(other);
  const keys = Object.keys(one);
  return (
    keys.length === Object.keys(other).length && keys.every((key) => isEqual(one[key], other[key]))
  );
}
