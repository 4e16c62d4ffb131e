/** Keeps "Phi-3" in `general.name`, from which llama.cpp takes one rule of that model's tokenizer. */

import type { KeyValue } from './metadata.ts';
import { byKey } from './split.ts';

const KEY = 'general.name';
const RECOGNIZED = /phi-?3/i;

/** Other keys stay as they are. */
export function withPhi3Mark(entry: KeyValue): KeyValue {
  const { key, value } = entry;
  if (key !== KEY || value.type !== 'string' || RECOGNIZED.test(value.value)) return entry;
  const hyphenated = value.value.replace(/(phi) 3/i, '$1-3');
  const name = RECOGNIZED.test(hyphenated) ? hyphenated : `${value.value} (Phi-3)`;
  return { key, value: { type: 'string', value: name } };
}

/** The changes to a model's keys, with a new name that keeps the mark of the old one. */
export function keepPhi3Mark(
  keys: readonly KeyValue[],
  changes: readonly KeyValue[],
): readonly KeyValue[] {
  const values = byKey(keys);
  const isPhi3 = values.get('general.architecture')?.value === 'phi3';
  const isMarked = isPhi3 && RECOGNIZED.test(String(values.get(KEY)?.value));
  return isMarked ? changes.map(withPhi3Mark) : changes;
}
