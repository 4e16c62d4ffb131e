/** Serves a checkpoint in other shards than it has, so that a small one can be streamed. */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  readSafetensors,
  type StoredTensor,
  writeSafetensors,
} from '../checkpoints/rewrite-safetensors.ts';
import { memoryRepository, type Repository } from './repository.ts';

interface Resharding {
  readonly name: string;
  readonly shards: number;
  /** May change the bytes of a tensor in place. */
  readonly change?: ((tensor: StoredTensor) => void) | undefined;
}

/** Tensors are in the order of their names, as many publishers have them: layer 10 comes before layer 2. */
export function reshardedRepository(
  directory: string,
  { name, shards, change }: Resharding,
): Repository {
  const files = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isFile());
  const read = (file: string): Buffer => readFileSync(join(directory, file));
  const names = files.map((entry) => entry.name);
  const tensors = names
    .filter((file) => file.endsWith('.safetensors'))
    .flatMap((file) => readSafetensors(read(file)).tensors)
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  for (const tensor of tensors) change?.(tensor);
  const contents: Record<string, Uint8Array | string> = {};
  for (const file of names.filter((each) => !each.includes('.safetensors')))
    contents[file] = read(file);
  const weightMap: Record<string, string> = {};
  const number = (value: number): string => String(value).padStart(5, '0');
  for (let shard = 0; shard < shards; shard++) {
    const end = (at: number): number => Math.floor((at * tensors.length) / shards);
    const own = tensors.slice(end(shard), end(shard + 1));
    const file = `model-${number(shard + 1)}-of-${number(shards)}.safetensors`;
    contents[file] = writeSafetensors(own, { format: 'pt' });
    for (const tensor of own) weightMap[tensor.name] = file;
  }
  contents['model.safetensors.index.json'] = JSON.stringify({ weight_map: weightMap });
  return memoryRepository(contents, { name });
}
