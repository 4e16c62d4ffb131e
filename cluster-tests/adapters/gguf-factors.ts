/** Makes seeded factors for tensors of a GGUF, as an adapter for `--lora` and merged, without quantd's merging. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import { tensorKind } from '../../daemon/core/lora/adapter-gguf.ts';
import { f32, str } from '../../daemon/core/models/key-values.ts';
import { type GgufTensor, readGguf } from '../oracle/gguf-file.ts';
import { rewriteSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { mustRunQuantd } from '../support/quantd.ts';
import { writeBase } from './listings.ts';
import { addUpdate, readValues } from './plain-merge.ts';
import { seededTensor } from './seeded.ts';

const RANK = 2;
const SCALE = 4;

/** Converts a listed model to F32, with a head of its own. @returns the file */
export async function convertUntied(name: string, directory: string): Promise<string> {
  const base = await writeBase(name, directory);
  const weights = join(base, 'model.safetensors');
  const untied = rewriteSafetensors(readFileSync(weights), (tensors) => {
    const embedding = tensors.find((each) =>
      /\.(?:embed_tokens|embedding)\.weight$/.test(each.name),
    );
    if (!embedding || tensors.some((each) => each.name.endsWith('lm_head.weight'))) return tensors;
    return [...tensors, seededTensor('lm_head.weight', embedding.shape)];
  });
  writeFileSync(weights, untied);
  await mustRunQuantd(['convert', base, '--type', 'F32', '--out', `${base}.gguf`]);
  return `${base}.gguf`;
}

function makeFactors({ name, shape, bytes }: GgufTensor) {
  const [columns = 1, rows = 1, experts = 1] = shape;
  const seeded = (side: string, size: number) =>
    readValues(seededTensor(`${name}.${side}`, [experts * size, RANK]));
  const [left, right] = [seeded('left', rows), seeded('right', columns)];
  const merged = readValues({ dtype: 'F32', bytes });
  for (let expert = 0; expert < experts; expert++) {
    const cut = (all: Float32Array) =>
      all.subarray((expert * all.length) / experts, ((expert + 1) * all.length) / experts);
    cut(merged).set(addUpdate(cut(merged), cut(left), cut(right), { rank: RANK, scale: SCALE }));
  }
  const ofRows = { shape: [RANK, rows, experts], values: left };
  const transposed = right.map(
    (_, at) => right[(at % RANK) * columns + Math.floor(at / RANK)] ?? 0,
  );
  const [a, b] =
    name === 'token_embd.weight'
      ? [ofRows, { shape: [RANK, columns], values: transposed }]
      : [{ shape: [columns, RANK, experts], values: right }, ofRows];
  return {
    merged,
    factors: [
      { ...a, name: `${name}.lora_a` },
      { ...b, name: `${name}.lora_b` },
    ],
  };
}

/** The matrices that llama.cpp loads to generate text. */
export async function listMatrices(file: string): Promise<GgufTensor[]> {
  const { tensors } = await readGguf(file);
  const mtp = tensors.find(({ name }) => name.includes('.nextn.'))?.name.replace(/nextn.*/, '');
  return tensors.filter(
    ({ name, shape }) =>
      shape.length > 1 && name.endsWith('.weight') && !(mtp && name.startsWith(mtp)),
  );
}

/** @returns the two files */
export async function writeFactors(base: string, architecture: string, kinds: readonly string[]) {
  const targets = (await listMatrices(base)).filter(({ name }) => kinds.includes(tensorKind(name)));
  const model = readFileSync(base);
  const { dataStart } = await readGguf(base);
  const tensors = targets.flatMap((target) => {
    const { merged, factors } = makeFactors(target);
    model.set(Buffer.from(merged.buffer), dataStart + target.offset);
    return factors;
  });
  const layout = layoutGguf({
    metadata: [
      str('general.architecture', architecture),
      str('general.type', 'adapter'),
      str('adapter.type', 'lora'),
      f32('adapter.lora.alpha', SCALE * RANK),
    ],
    tensors: tensors.map(({ name, shape }) => ({ name, shape, type: 'F32' })),
  });
  const adapter = Buffer.alloc(layout.fileBytes);
  adapter.set(layout.header);
  for (const [at, { values }] of tensors.entries())
    adapter.set(Buffer.from(values.buffer), layout.tensors[at]?.offset);
  const files = { merged: `${base}.merged`, lora: `${base}.lora` };
  writeFileSync(files.merged, model);
  writeFileSync(files.lora, adapter);
  return files;
}
