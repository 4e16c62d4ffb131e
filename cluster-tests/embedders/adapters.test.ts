/** Goal: LoRA adapters merge into encoder-only models. Method: W + 2 B A, computed here, against the converted tensor. */

import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { PEFT, seededTensor, writeAdapter } from '../adapters/seeded.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { published } from '../published/families.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';

const floatsOf = (bytes: Uint8Array): number[] => [
  ...new Float32Array(Uint8Array.from(bytes).buffer),
];

test.each([
  ['bert', 'encoder.layer.1.attention.self.query', 'blk.1.attn_q', 32],
  [
    'xlm-roberta-reranker',
    'roberta.encoder.layer.0.attention.output.dense',
    'blk.0.attn_output',
    32,
  ],
  ['modernbert', 'layers.2.attn.Wqkv', 'blk.2.attn_qkv', 96],
  ['nomic-bert', 'encoder.layers.1.mlp.fc12', 'blk.1.ffn_gate', 256],
  ['embeddinggemma', 'layers.3.self_attn.q_proj', 'blk.3.attn_q', 64],
])('%s: factors of %s change only %s', { tags: 'long' }, async (name, module, target, rows) => {
  const scratch = await makeScratch('embedder-adapter');
  onTestFinished(scratch.remove);
  const base = join(published, name);
  const shapes = { [`${module}.lora_A.weight`]: [2, 32], [`${module}.lora_B.weight`]: [rows, 2] };
  const adapter = writeAdapter(
    join(scratch.path, 'tuned'),
    { ...PEFT, base_model_name_or_path: base },
    shapes,
  );
  const convert = async (source: string) => {
    const out = join(scratch.path, 'model.gguf');
    await mustRunQuantd(['convert', source, '--type', 'F32', '--out', out, '--overwrite']);
    return new Map(
      (await readGguf(out)).tensors.map((tensor) => [tensor.name, floatsOf(tensor.bytes)]),
    );
  };
  const [a = [], b = []] = Object.entries(shapes).map(([factor, shape]) =>
    floatsOf(seededTensor(`base_model.model.${factor}`, shape).bytes),
  );
  const expected = await convert(base);
  const merged = expected.get(`${target}.weight`)?.map((value, at) => {
    const term = (rank: number) =>
      (b[2 * Math.floor(at / 32) + rank] ?? 0) * (a[32 * rank + (at % 32)] ?? 0);
    return expect.closeTo(value + 2 * (term(0) + term(1)), 3);
  });
  expect(await convert(adapter)).toEqual(expected.set(`${target}.weight`, merged ?? []));
});
