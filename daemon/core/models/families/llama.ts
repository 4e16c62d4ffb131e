/** Llama: Llama 2 and 3, Mistral 7B to Nemo, SmolLM2 and the many models with the same architecture. */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { bool, u32 } from '../key-values.ts';
import { decoderFamily } from './decoder-family.ts';

export const llama = decoderFamily({
  architecture: 'llama',
  classes: ['LlamaForCausalLM', 'MistralForCausalLM', 'LlamaModel', 'MistralModel'],
  isRopeInterleaved: true,
  mayHaveMoreBiases: true,
  parameters: ({ vocabulary, headDim }) => [
    u32('llama.vocab_size', vocabulary),
    u32('llama.rope.dimension_count', headDim),
  ],
  vocabulary: spacePrefix,
});

/** Only this architecture's files have the key. */
function spacePrefix({ tokenizerConfig }: Checkpoint): KeyValue[] {
  const config = new ConfigReader('tokenizer_config.json', tokenizerConfig);
  const key = 'add_prefix_space';
  return config.has(key) ? [bool('tokenizer.ggml.add_space_prefix', config.boolean(key))] : [];
}
