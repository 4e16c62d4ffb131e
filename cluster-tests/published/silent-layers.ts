/** Edits F32 GGUFs so that some layers pass their input on unchanged. Pruning those must change no output. */

import { writeFile } from 'node:fs/promises';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import type { KeyValue, MetadataValue } from '../../daemon/core/gguf/metadata.ts';
import { layerOf } from '../../daemon/core/models/categories.ts';
import type { GgufEntry, GgufFile, GgufTensor } from '../oracle/gguf-file.ts';

export type EditedGguf = Pick<GgufFile, 'metadata' | 'tensors'>;

const BRANCH_OUTPUT =
  /\.(?:attn_output(?:_b)?|ffn_down\w*|ssm_out|shortconv\.out_proj|hc_\w+_fn)\./;
// BERT normalizes the residual stream. Without weights, a second norm changes nothing.
const STREAM_NORM = /(?:token_embd|attn_output|layer_output)_norm\./;
const VALUE_TYPES = 'u8 i8 u16 i16 u32 i32 f32 bool string array u64 i64 f64'.split(' ');
const TENSOR_TYPES = { 0: 'F32', 1: 'F16', 8: 'Q8_0', 26: 'I32', 30: 'BF16', 39: 'MXFP4' } as const;

export function silenceLayers(
  { metadata, tensors }: EditedGguf,
  layers: readonly number[],
): EditedGguf {
  const silence = (tensor: GgufTensor): GgufTensor => {
    const { name, bytes } = tensor;
    if (STREAM_NORM.test(name)) return fill(tensor, () => Number(name.endsWith('.weight')));
    if (!layers.includes(layerOf(name) ?? -1)) return tensor;
    if (name.includes('.layer_output_scale.')) return fill(tensor, () => 1);
    // Hyper-connections: 8 gates, then the logits of a 4 × 4 matrix that mixes the streams.
    if (/\.hc_\w+_base\./.test(name))
      return fill(tensor, (index) => ((index - 8) % 5 === 0 ? 30 : 0.1));
    // Negligible weights, since long runs of zeros can look like an incomplete download.
    if (tensor.type === 0 && BRANCH_OUTPUT.test(name)) return fill(tensor, () => 1e-20);
    return BRANCH_OUTPUT.test(name) ? { ...tensor, bytes: Buffer.alloc(bytes.length) } : tensor;
  };
  return { metadata, tensors: tensors.map(silence) };
}

function fill(tensor: GgufTensor, valueAt: (index: number) => number): GgufTensor {
  const values = Float32Array.from({ length: tensor.bytes.length / 4 }, (_, index) =>
    valueAt(index),
  );
  return { ...tensor, bytes: Buffer.from(values.buffer) };
}

/** @param key without the architecture */
export function readNumber({ metadata }: EditedGguf, key: string): number {
  return Number(metadata.find((entry) => entry.key.endsWith(`.${key}`))?.value ?? 0);
}

/** Replaces a key with a u32, or removes it. */
export function setKey(
  { metadata, tensors }: EditedGguf,
  name: string,
  value?: number,
): EditedGguf {
  const key = `${metadata[0]?.value}.${name}`;
  const added = value === undefined ? [] : [{ key, type: [VALUE_TYPES.indexOf('u32')], value }];
  return { metadata: [...metadata.filter((entry) => entry.key !== key), ...added], tensors };
}

/** Builds a model whose layer n is a copy of layer `sources[n]`. */
export function stackLayers(gguf: EditedGguf, sources: readonly number[]): EditedGguf {
  const count = readNumber(gguf, 'block_count');
  const metadata = gguf.metadata.map((entry) => {
    const { key, value } = entry;
    const isPerLayer =
      Array.isArray(value) &&
      value.length >= count &&
      !/^(general|tokenizer)|\.(rope|ple)\./.test(key);
    return isPerLayer ? { ...entry, value: sources.map((source) => value[source]) } : entry;
  });
  const tensors = [undefined, ...sources].flatMap((source, index) =>
    gguf.tensors
      .filter(({ name }) => layerOf(name) === source)
      .map((tensor) => ({ ...tensor, name: tensor.name.replace(/^blk\.\d+/, `blk.${index - 1}`) })),
  );
  return setKey({ metadata, tensors }, 'block_count', sources.length);
}

export async function writeGguf(file: string, { metadata, tensors }: EditedGguf): Promise<void> {
  const layout = layoutGguf({
    metadata: metadata.map(toKeyValue),
    tensors: tensors.map(({ name, shape, type }) => ({
      name,
      shape,
      type: TENSOR_TYPES[type as keyof typeof TENSOR_TYPES],
    })),
  });
  const bytes = Buffer.alloc(layout.fileBytes);
  bytes.set(layout.header);
  for (const [index, { offset }] of layout.tensors.entries())
    tensors[index]?.bytes.copy(bytes, offset);
  await writeFile(file, bytes);
}

function toKeyValue({ key, type: numbers, value }: GgufEntry): KeyValue {
  const [type, of] = numbers.map((number) => VALUE_TYPES[number]);
  return { key, value: { type, of, value } as MetadataValue };
}
