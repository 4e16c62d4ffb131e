/** A model of one type for scripts/bench/bench-types.mjs: two layers of SmolLM2-1.7B's shapes, more than a cache holds. */

import { writeFile } from 'node:fs/promises';
import { type BlockTypeName, blockTypes, rowBytes } from '../../daemon/core/gguf/block-types.ts';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import type { KeyValue } from '../../daemon/core/gguf/metadata.ts';
import { openGgml } from '../oracle/ggml.ts';
import { seededRandom } from '../support/checkpoints/random.ts';

export { PICOSECONDS } from '../../daemon/core/mix/speed.ts';

const [LAYERS, HIDDEN, INNER, WORDS] = [2, 2048, 8192, 256];
export const WEIGHTS: number = LAYERS * HIDDEN * (4 * HIDDEN + 3 * INNER);

const counts = {
  block_count: LAYERS,
  context_length: 512,
  embedding_length: HIDDEN,
  feed_forward_length: INNER,
  vocab_size: WORDS,
  'attention.head_count': 32,
};
const metadata: readonly KeyValue[] = [
  { key: 'general.architecture', value: { type: 'string', value: 'llama' } },
  { key: 'tokenizer.ggml.model', value: { type: 'string', value: 'none' } },
  { key: 'llama.attention.layer_norm_rms_epsilon', value: { type: 'f32', value: 1e-5 } },
  ...Object.entries(counts).map(
    ([key, value]): KeyValue => ({ key: `llama.${key}`, value: { type: 'u32', value } }),
  ),
];
const ofLayer = {
  attn_norm: [HIDDEN],
  ...Object.fromEntries(['q', 'k', 'v', 'output'].map((of) => [`attn_${of}`, [HIDDEN, HIDDEN]])),
  ffn_norm: [HIDDEN],
  ffn_gate: [HIDDEN, INNER],
  ffn_up: [HIDDEN, INNER],
  ffn_down: [INNER, HIDDEN],
};

/** Every matrix repeats the same few rows. */
export async function writeModelOf(type: BlockTypeName, file: string): Promise<void> {
  const inLayers = Array.from({ length: LAYERS }, (_, layer) =>
    Object.entries(ofLayer).map(([name, shape]) => [`blk.${layer}.${name}`, shape] as const),
  );
  const outside = Object.entries({ token_embd: [HIDDEN, WORDS], output_norm: [HIDDEN] });
  const tensors = [...outside, ...inLayers.flat()].map(([name, shape]) => {
    return { name: `${name}.weight`, shape, type: shape.length === 1 ? 'F32' : type } as const;
  });
  const layout = layoutGguf({ metadata, tensors });
  const [random, rows] = [seededRandom(1), 16];
  const values = Float32Array.from({ length: rows * HIDDEN }, () => 0.02 * random.normal());
  const blocks = new Uint8Array(rows * rowBytes(type, HIDDEN));
  const importance = new Float32Array(HIDDEN).fill(1);
  openGgml()(blockTypes[type].id, { values, rows, columns: HIDDEN, importance }, blocks);
  const one = new Uint8Array(Float32Array.of(1).buffer);
  const bytes = Buffer.alloc(layout.fileBytes);
  bytes.set(layout.header);
  for (const { type: own, offset, bytes: length } of layout.tensors) {
    bytes.fill(own === type ? blocks : one, offset, offset + length);
  }
  await writeFile(file, bytes);
}
