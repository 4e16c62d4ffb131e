/** SmolLM3: a Llama in which every fourth layer skips RoPE. */

import { u32 } from '../key-values.ts';
import { decoderFamily } from './decoder-family.ts';

export const smollm3 = decoderFamily({
  architecture: 'smollm3',
  classes: ['SmolLM3ForCausalLM'],
  lacksHeadDim: true,
  isRopeInterleaved: true,
  skipsRope: true,
  parameters: ({ vocabulary, headDim }) => [
    u32('smollm3.vocab_size', vocabulary),
    u32('smollm3.rope.dimension_count', headDim),
  ],
});
