/**
 * Writes the first layers of the published widths of LFM2 1.2B and Nemotron 3 Nano.
 *
 *   tiny fixture ──▶ writeEnlarged ──▶ checkpoint with random weights
 */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { openPublished, type Values } from '../published/edited.ts';
import { numbersOf } from '../reference/small-layer.ts';
import { writeSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { encodeWeights } from '../support/checkpoints/safetensors.ts';

interface Enlarged {
  readonly config: Values;
  /** By a pattern of their names; the first that fits counts. */
  readonly shapes: Readonly<Record<string, readonly number[]>>;
}

const models = {
  lfm2: {
    config: {
      hidden_size: 2048,
      block_ff_dim: 12288,
      block_ffn_dim_multiplier: 1,
      block_multiple_of: 256,
      num_attention_heads: 32,
      num_key_value_heads: 8,
      num_hidden_layers: 2,
      layer_types: ['conv', 'full_attention'],
    },
    shapes: {
      embed_tokens: [384, 2048],
      'conv.conv': [2048, 1, 3],
      in_proj: [6144, 2048],
      'w[13]': [8192, 2048],
      w2: [2048, 8192],
      '[kv]_proj': [512, 2048],
      _proj: [2048, 2048],
      '[qk]_layernorm': [64],
      norm: [2048],
    },
  },
  // A token uses six experts, as published, but there are only those six instead of 128.
  nemotron3: {
    config: {
      hidden_size: 2688,
      head_dim: 128,
      num_attention_heads: 32,
      mamba_num_heads: 64,
      mamba_head_dim: 64,
      n_groups: 8,
      ssm_state_size: 128,
      intermediate_size: 1856,
      moe_intermediate_size: 1856,
      moe_shared_expert_intermediate_size: 3712,
      num_experts_per_tok: 6,
      // llama.cpp cannot run a model without attention.
      num_hidden_layers: 4,
      hybrid_override_pattern: 'MEM*',
    },
    shapes: {
      'lm_head|embeddings': [384, 2688],
      'A_log|dt_bias|\\.D$': [64],
      conv1d: [6144, 1, 4],
      in_proj: [10304, 2688],
      'o(ut)?_proj': [2688, 4096],
      q_proj: [4096, 2688],
      '[kv]_proj': [256, 2688],
      'mixer.norm': [4096],
      'mixer.gate': [6, 2688],
      'shared_experts.up': [3712, 2688],
      'shared_experts.down': [2688, 3712],
      up_proj: [1856, 2688],
      down_proj: [2688, 1856],
      norm: [2688],
    },
  },
} satisfies Record<string, Enlarged>;

/** @returns the checkpoint's folder in the directory */
export async function writeEnlarged(name: keyof typeof models, directory: string): Promise<string> {
  const { config, shapes }: Enlarged = models[name];
  const model = await openPublished(name);
  model.edit('config.json', (all) => void Object.assign(all['text_config'] ?? all, config));
  const isLeftOut = (tensor: string): boolean =>
    /^mtp|visual/.test(tensor) ||
    Number(/layers\.(\d+)/.exec(tensor)?.[1]) >= config['num_hidden_layers'];
  const tensors = [...model.tensors].filter(([tensor]) => !isLeftOut(tensor));
  model.tensors.clear();
  const folder = await model.write(directory);
  for (const [index, [tensor, { shape: small }]] of tensors.entries()) {
    const [, large = []] = Object.entries(shapes).find(([pattern]) => tensor.match(pattern)) ?? [];
    const shape = large.slice(0, small.length);
    const size = shape.reduce((product, each) => product * each, 2);
    const bytes = Buffer.alloc(size, drawn(tensor, index));
    const [part, parts] = [index + 1, tensors.length].map((n) => String(n).padStart(5, '0'));
    const file = join(folder, `model-${part}-of-${parts}.safetensors`);
    await writeFile(file, writeSafetensors([{ name: tensor, dtype: 'BF16', shape, bytes }]));
  }
  return folder;
}

/** Bytes to repeat: an odd count of numbers, so that rows do not repeat in step. */
function drawn(tensor: string, seed: number): Uint8Array {
  const numbers = numbersOf(seed, 100_003);
  const spread = /norm|conv1d|conv\.conv/.test(tensor) ? 1 : 0.03;
  return encodeWeights(
    numbers.map((x) => spread * x),
    'BF16',
  );
}
