/** Rebuilds the files that trainers have saved from their listings. fixtures/trainers/README.md has the format. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { widenCheckpoint } from '../forward/checkpoints.ts';
import { type Edited, openPublished } from '../published/edited.ts';
import { unpackExperts } from '../published/unpack-experts.ts';
import { packedNames, unpackWeights } from '../published/unpack-weights.ts';
import { published, readJsonFile } from './fixtures.ts';
import { type Shapes, seededTensor } from './seeded.ts';

const trainers = join(published, '..', 'trainers');

export const TOKENS = [5, 16, 27, 38, 49, 60, 71, 82];
export const FORMS = ['transformers', 'peftLinear', 'peftExperts', 'mlx', 'mlxLora'] as const;

export interface Listing {
  /** The adapter's config; absent for a checkpoint. */
  readonly config?: object;
  readonly tensors: Shapes;
  readonly logits: readonly number[];
}

export const listedModels: readonly string[] = readdirSync(trainers)
  .filter((file) => file.endsWith('.json'))
  .map((file) => file.replace('.json', ''));

/** A string says why there is no such listing. */
export function readListings(model: string): Record<(typeof FORMS)[number], Listing | string> {
  return readJsonFile(trainers, `${model}.json`);
}

function putSeeded(model: Edited, name: string, shape: readonly number[]): void {
  model.tensors.set(name, seededTensor(name, shape));
}

function makeDense(model: Edited): void {
  model.edit('config-5.json', (config) => ({
    ...config,
    layers_block_type: ['linear_attention', 'mlp', 'linear_attention', 'full_attention', 'mlp'],
    intermediate_size: 256,
  }));
  model.edit('config.json', (config) => ({
    ...Object.fromEntries(Object.entries(config).filter(([key]) => !/moe_|expert/.test(key))),
    hybrid_override_pattern: 'M-M*-',
    intermediate_size: 256,
  }));
  for (const [name, tensor] of [...model.tensors]) {
    model.tensors.delete(name);
    if (!/\.(?:experts|gate)\./.test(name))
      model.tensors.set(name.replace('shared_experts.', ''), tensor);
  }
}

function makeLatent(model: Edited): void {
  for (const file of ['config.json', 'config-5.json'])
    model.edit(file, (config) => ({ ...config, moe_latent_size: 64 }));
  for (const name of [...model.tensors.keys()]) {
    if (name.includes('.experts.')) putSeeded(model, name, [64, 64]);
    if (!name.endsWith('.gate.weight')) continue;
    putSeeded(model, name.replace('gate', 'fc1_latent_proj'), [64, 96]);
    putSeeded(model, name.replace('gate', 'fc2_latent_proj'), [96, 64]);
  }
}

function replacePackedExperts(model: Edited): void {
  for (const [name, { dtype, shape }] of [...model.tensors]) {
    if (!name.includes('.experts.')) continue;
    const columns = (dtype === 'U8' ? 2 : 1) * (shape.at(-1) ?? 0);
    if (name.endsWith('_weight')) putSeeded(model, name, shape.with(-1, columns));
    else model.tensors.delete(name);
  }
}

const VARIANTS: Readonly<Record<string, readonly [string, (model: Edited) => void]>> = {
  'nemotron-dense': ['nemotron3', makeDense],
  'nemotron-latent': ['nemotron3', makeLatent],
  inkling2: ['inkling2', replacePackedExperts],
};

export async function openListedModel(name: string): Promise<Edited> {
  const [fixture, change] = VARIANTS[name] ?? [name];
  const model = await openPublished(fixture);
  change?.(model);
  return model;
}

/** Writes the model in F32, so that merging rounds nothing away. @returns its folder, inside `directory` */
export async function writeBase(name: string, directory: string): Promise<string> {
  let folder = join(directory, 'unpacked');
  if (name === 'gpt-oss') await unpackExperts(join(published, name), folder);
  else if (packedNames.includes(name)) await unpackWeights(join(published, name), folder);
  else folder = await (await openListedModel(name)).write(directory);
  await widenCheckpoint(folder, join(directory, 'base'));
  return join(directory, 'base');
}
