/**
 * Qwen3.5, 3.6 and 3.8, dense and with experts; the text part.
 *
 * Most layers have linear attention (linear-attention.ts); in the others a part of each head rotates, and a
 * gate follows. Read next: qwen35-config.ts, qwen35-tensors.ts.
 */

import { customDecoder } from './decoder-family.ts';
import type { ModelFamily } from './family.ts';
import { plainForward } from './plain-decoder.ts';
import { qwen35ConfigOf, qwen35Parameters, readQwen35 } from './qwen35-config.ts';
import { matchQwen35 } from './qwen35-tensors.ts';

function familyOf(architecture: string, stem: string, hasExperts: boolean): ModelFamily {
  const textOnly = `${stem}ForCausalLM`;
  return customDecoder({
    architecture,
    classes: [`${stem}ForConditionalGeneration`, textOnly],
    read: (checkpoint) => readQwen35(checkpoint, hasExperts),
    match: matchQwen35,
    parameters: (c) => qwen35Parameters(architecture, c),
    forward: (c, tensors) =>
      plainForward({ ...c, layers: c.textLayers }, tensors, {
        hasGatedHeads: true,
        linear: c.linear,
      }),
    configOf: (facts) => qwen35ConfigOf(facts, textOnly),
  });
}

export const qwen35: ModelFamily = familyOf('qwen35', 'Qwen3_5', false);
export const qwen35Moe: ModelFamily = familyOf('qwen35moe', 'Qwen3_5Moe', true);
