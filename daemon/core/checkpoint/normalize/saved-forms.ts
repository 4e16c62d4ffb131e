/** How a family declares the names and layouts under which other programs save its tensors. */

import type { Normalizer } from './rewrite.ts';

/**
 * Maps a part of another program's name to the family's own. A part is one or more whole segments between dots.
 * The entries apply in order, each to the result of those before it.
 */
export type Spellings = Readonly<Record<string, string>>;

/** These apply alike to checkpoints, the scales of quantized ones, and the modules of adapters. */
export interface SavedForms {
  readonly spellings?: Spellings;
  /** For what differs in more than its name. They run after the spellings. */
  readonly normalizers?: readonly Normalizer[];
  /** Whether transformers holds each expert as [in, out]. */
  readonly hasTransposedExperts?: boolean;
  /** Whether MLX adds 1 to the weights of the norms when it loads the model. */
  readonly hasShiftedMlxNorms?: boolean;
}

/** For families whose MLPs and experts have the matrices `w1`, `w2` and `w3`. */
export const numberedProjections: Spellings = { gate_proj: 'w1', down_proj: 'w2', up_proj: 'w3' };

export function respell(name: string, spellings: Spellings = {}): string {
  let dotted = `.${name}.`;
  for (const [other, own] of Object.entries(spellings)) {
    dotted = dotted.replace(`.${other}.`, `.${own}.`);
  }
  return dotted.slice(1, -1);
}
