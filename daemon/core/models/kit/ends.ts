/** The blocks before and after the layers: the token embedding and the output head. */

import { outputTensor, tokenEmbedding } from '../categories.ts';
import type { Register } from '../forward.ts';
import { scaleName } from '../gguf-forms.ts';
import { HIDDEN, type LayerBuilder } from './layer-builder.ts';

export interface EndSizes {
  readonly vocabulary: number;
  readonly hidden: number;
  readonly tied: boolean;
}

export function embedding(l: LayerBuilder, h: EndSizes, scale = 1): void {
  l.ops.leave(embeddingRows(l, h, HIDDEN, scale));
}

export function embeddingRows(l: LayerBuilder, h: EndSizes, into: Register, scale = 1): Register {
  const table = l.tensor('model.embed_tokens.weight', tokenEmbedding, [h.vocabulary, h.hidden]);
  l.lookup(into, table, scale);
  return into;
}

interface LogitsOptions {
  /** Computes the input of the output matrix; by default the final norm of the hidden state. */
  readonly input?: () => Register;
  /** What the logits are multiplied by. */
  readonly scale?: number;
  /** 0 means none. */
  readonly softcap?: number;
}

export function logits(l: LayerBuilder, h: EndSizes, options: LogitsOptions = {}): void {
  const { scale = 1, softcap = 0 } = options;
  const weight = h.tied
    ? tokenEmbedding
    : l.tensor('lm_head.weight', outputTensor, [h.vocabulary, h.hidden]);
  l.ops.input('targets', 1);
  const from = options.input?.() ?? l.norm('model.norm', 'output_norm');
  l.ops.collect(from, weight);
  // The logits are never stored, so their input is scaled, after the importance matrix has seen it.
  if (scale !== 1) l.ops.scale(from, scale);
  if (l.ops.has(scaleName(weight))) l.ops.multiply(from, scaleName(weight));
  l.ops.loss({ into: 'loss', from, weight, targets: 'targets', softcap });
  l.ops.leave('loss');
}
