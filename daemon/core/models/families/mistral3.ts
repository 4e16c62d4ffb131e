/** Mistral 3: Small 3.1 and later, Ministral 3, Devstral Small 2. */

import type { KeyValue } from '../../gguf/metadata.ts';
import { f32, u32 } from '../key-values.ts';
import { decoderFamily } from './decoder-family.ts';
import type { Rope } from './rope-config.ts';

export const mistral3 = decoderFamily({
  architecture: 'mistral3',
  classes: ['Mistral3ForConditionalGeneration', 'Ministral3ForCausalLM'],
  isRopeInterleaved: true,
  mayHaveMoreBiases: true,
  parameters: ({ vocabulary, headDim, rope }) => [
    u32('mistral3.vocab_size', vocabulary),
    u32('mistral3.rope.dimension_count', headDim),
    ...longContext(rope),
  ],
});

function longContext({ scaling, growth }: Rope): KeyValue[] {
  if (scaling?.type !== 'yarn') return [];
  return [
    f32('mistral3.rope.scaling.yarn_log_multiplier', scaling.logMultiplier ?? 0),
    ...(growth === undefined ? [] : [f32('mistral3.attention.temperature_scale', growth.rate)]),
  ];
}
