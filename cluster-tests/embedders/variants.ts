/** Edits the embedders of fixtures/published as a fine-tune would. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Edited, openPublished, type Values } from '../published/edited.ts';
import { published } from '../published/families.ts';

interface Variant {
  readonly model: string;
  readonly title: string;
  readonly edits: Values;
  readonly addedTokens: readonly Values[];
  /** `embedding` is the start of the pooled vector, before normalization. */
  readonly texts: readonly { text: string; tokens: number[]; embedding: number[] }[];
}

export function readVariants(): readonly Variant[] {
  return JSON.parse(readFileSync(join(published, '../embedder-variants.json'), 'utf8'));
}

/** These edits turn a chat model into an embedder. */
export const MEAN_POOLING = {
  'modules.json': [{ type: 'Pooling', path: '1_Pooling' }, { type: 'Normalize' }],
  '1_Pooling/config.json': { pooling_mode: 'mean' },
};

/** @param edits the values to merge into each JSON file */
export async function openVariant(
  name: string,
  edits: Values = {},
  addedTokens: readonly Values[] = [],
): Promise<Edited> {
  const model = await openPublished(name);
  for (const [file, values] of Object.entries(edits)) model.edit(file, (old) => merge(old, values));
  model.edit('tokenizer.json', (values) => {
    values['added_tokens'].push(...addedTokens);
  });
  return model;
}

function merge(old: Values | undefined, values: Values): Values {
  if (old?.constructor !== Object || values?.constructor !== Object) return values;
  const merged = Object.entries(values).map(([key, value]) => [key, merge(old[key], value)]);
  return { ...old, ...Object.fromEntries(merged) };
}
