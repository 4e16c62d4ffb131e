/**
 * The tokenizer keys with which a release was calibrated and scored, where its headers have had others since.
 *
 * Texts go through the chat template, so a new template would give another imatrix, and with it other tensors.
 */

import type { ReleaseOptions } from '../../../../proto/formats/locked-options.ts';
import type { MeasuredKeys } from '../../../../proto/requests/measured-keys.ts';
import type { KeyValue, MetadataValue } from '../../gguf/metadata.ts';
import type { Model } from '../../models/family.ts';
import { parseKeyOverride } from '../../plan/key-overrides.ts';

/** The single values that core/calibration/vocabulary.ts reads. */
const KEYS = [
  'tokenizer.chat_template',
  'tokenizer.ggml.add_bos_token',
  'tokenizer.ggml.add_space_prefix',
  'tokenizer.ggml.pre',
  ...['bos', 'eos', 'unknown', 'padding', 'mask'].map((name) => `tokenizer.ggml.${name}_token_id`),
];

/**
 * @param header the keys of an output that `options` describe
 * @returns undefined if the model still has all of them
 */
export function findMeasuredKeys(
  options: ReleaseOptions,
  header: readonly KeyValue[],
  { vocabulary }: Model,
): MeasuredKeys | undefined {
  // No measurement applies `--override-kv`.
  const overridden = options.overrideKv.map((text) => parseKeyOverride(text).key);
  const changed = KEYS.flatMap((key) => {
    const now = valueIn(vocabulary, key);
    const recorded = options.measuredKeys?.[key];
    const written = overridden.includes(key) ? now : valueIn(header, key);
    const measured = recorded === undefined ? written : recorded;
    return measured === now ? [] : [[key, measured] as const];
  });
  return changed.length === 0 ? undefined : Object.fromEntries(changed);
}

export function withMeasuredKeys(model: Model, keys: MeasuredKeys = {}): Model {
  const changed = KEYS.filter((key) => keys[key] !== undefined);
  if (changed.length === 0) return model;
  const earlier = changed.flatMap((key) => {
    const value = keys[key] ?? null;
    return value === null ? [] : { key, value: typed(value) };
  });
  const others = model.vocabulary.filter(({ key }) => !changed.includes(key));
  return { ...model, vocabulary: [...others, ...earlier] };
}

function valueIn(keys: readonly KeyValue[], name: string): MeasuredKeys[string] {
  const value = keys.find(({ key }) => key === name)?.value;
  const isRead = value?.type === 'string' || value?.type === 'bool' || value?.type === 'u32';
  return isRead ? value.value : null;
}

function typed(value: string | number | boolean): MetadataValue {
  if (typeof value === 'string') return { type: 'string', value };
  return typeof value === 'number' ? { type: 'u32', value } : { type: 'bool', value };
}
