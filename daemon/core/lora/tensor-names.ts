/** Gives the tensors of an adapter the names that PEFT usually saves, whichever script has saved them. */

import type { UnusableTensor } from '../checkpoint/checkpoint.ts';
import { quoted } from '../models/quoted.ts';
import { withoutTorchWrappers } from '../models/tensor-sources.ts';
import { unsupported } from './faults.ts';

/** In `state_dict()`, the adapter's name follows each of these. */
const NAMED =
  /(\.(?:lora_(?:embedding_)?[AB]|lora_magnitude_vector|trainable_tokens_delta))\.(?!(?:weight|bias)$)([^.]+)/;
const TRAINED_COPY = /\.modules_to_save(?:\.default)?(?=\.)/;
const FROZEN_COPY = /\.original_module(?=\.)/;

export function normalizeName(name: string): string {
  return withoutTorchWrappers(name)
    .replace(/^base_model\.model\./, '')
    .replace(NAMED, '$1')
    .replace(TRAINED_COPY, '')
    .replace(/^model\.unembed_tokens\./, 'lm_head.');
}

/** With a resized vocabulary, PEFT saves a table of `modules_to_save` twice, and its frozen original too. */
export function dropSpareCopies(tensors: readonly UnusableTensor[]): UnusableTensor[] {
  const stored = new Set(tensors.map(({ name }) => name));
  const normalized = new Set([...stored].map(normalizeName));
  return tensors.filter((tensor) => {
    const { name } = tensor;
    if (TRAINED_COPY.test(name)) return !stored.has(name.replace(TRAINED_COPY, ''));
    if (!FROZEN_COPY.test(name)) return true;
    if (normalized.has(normalizeName(name.replace(FROZEN_COPY, '')))) return false;
    throw unsupported(tensor, 'it is the frozen original, and the trained copy is missing');
  });
}

/** @throws FaultError QD-2227 */
export function refuseSeveralAdapters(tensors: readonly UnusableTensor[]): void {
  let first: string | undefined;
  for (const tensor of tensors) {
    const name = NAMED.exec(tensor.name)?.[2];
    if (name === undefined) continue;
    first ??= name;
    if (name === first) continue;
    const why = `the file has two adapters, ${quoted(first)} and ${quoted(name)}`;
    throw unsupported(
      tensor,
      why,
      'save them with save_pretrained of peft, and pass the folder of one',
    );
  }
}
