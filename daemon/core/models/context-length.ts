/** Corrects `context_length`, at which llama-server caps its context, to the length that llama.cpp computes correctly. */

import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { classOf } from '../checkpoint/normalize/rewrite.ts';
import { byKey } from '../gguf/split.ts';
import type { Model } from './family.ts';
import { u32 } from './key-values.ts';
import { CONTEXT_MAX, textConfig } from './kit/hparams.ts';

/** transformers applies `sliding_window` to these classes, but llama.cpp attends to all positions. */
const IGNORES_WINDOW = /^(?:Mistral|Ministral|Mixtral|Phi3)/;

export function correctContextLength(
  model: Model,
  { config }: Checkpoint,
): { readonly model: Model; readonly notices: readonly string[] } {
  const values = byKey(model.parameters);
  const read = (name: string) => values.get(`${model.shape.architecture}.${name}`)?.value;
  const withLength = (length: number): Model => {
    const entry = u32(`${model.shape.architecture}.context_length`, length);
    const parameters = model.parameters.map((each) => (each.key === entry.key ? entry : each));
    return { ...model, parameters };
  };
  const stated = Number(read('context_length'));
  const original = Number(read('rope.scaling.original_context_length'));
  const extended = Math.floor(original * Number(read('rope.scaling.factor')));
  // Those who add YaRN by hand leave the length near the original: Qwen3 has 40960 for 32768.
  const isUnextended = read('rope.scaling.type') === 'yarn' && stated < 2 * original;
  const length = isUnextended ? Math.max(stated, Math.min(extended, CONTEXT_MAX)) : stated;

  const { sliding_window: window } = textConfig(config);
  const hasWindow = typeof window === 'number' && Number.isInteger(window) && window > 0;
  if (hasWindow && window < length && IGNORES_WINDOW.test(classOf(config))) {
    const notice = `llama.cpp ignores this model's sliding window, so the context length is limited to its ${window} tokens`;
    return { model: withLength(window), notices: [notice] };
  }
  return { model: length > stated ? withLength(length) : model, notices: [] };
}
