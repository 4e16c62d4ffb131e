/**
 * Compares the config.json that a trainer has saved beside an adapter with that of the base model.
 *
 * Trainers change RoPE, the context length and `is_causal`, and those are applied. The rest of the file describes the model
 * as it was loaded, perhaps quantized or as another class, so other differences only get a notice.
 */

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
  readonly notices: readonly string[];
}

export function applyTrainedConfig(base: JsonObject, trained: JsonObject): TrainedConfig {
  const [before, after] = [textConfig(base), textConfig(trained)];
  const changes = findRopeChanges(before, after);
  const [context = 0, trainedContext = 0] = [before[CONTEXT], after[CONTEXT]];
  if (Number(trainedContext) > Number(context)) changes[CONTEXT] = trainedContext;
  const wasCausal = before['is_causal'] ?? !findFamily({ config: base })?.isEncoderOnly;
  const { is_causal: isCausal = null } = after;
  if (isCausal !== null && isCausal !== wasCausal) changes['is_causal'] = isCausal;
  const others = Object.keys(after).filter((key) => {
    const isCompared = !ROPE.test(key) && !IRRELEVANT.test(key) && !(key in changes);
    return isCompared && key in before && after[key] !== null && !isEqual(before[key], after[key]);
  });
  const notices =
    others.length === 0
      ? []
      : [
          `the adapter's config.json differs from the base model's in ${others.slice(0, SHOWN_MAX).map(quoted).join(', ')}, which is not applied: to apply it, edit a copy of the base model and pass that as --base`,
        ];
  if (Object.keys(changes).length === 0) return { notices };
  const text = base['text_config'];
  const config = isJsonObject(text)
    ? { ...base, text_config: { ...text, ...changes } }
    : { ...base, ...changes };
  const settings = `${'is_causal' in changes ? 'attention mask, ' : ''}RoPE settings and context length`;
  return { config, notices: [`using the ${settings} of the adapter's config.json`, ...notices] };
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
