/** Writes the tiny Qwen4 with an n-gram table of gigabytes. */

import { join } from 'node:path';
import { openPublished } from '../published/edited.ts';
import { writeSparseShard } from '../support/checkpoints/safetensors.ts';

const SHARD = /shard_\d+\.weight$/;
const ROW_BYTES = 64;
// quantd takes longer runs of zeros for an incomplete download.
const GAP_BYTES = 1 << 20;

/** Most of the table is holes, and its two heads reach all of it. @returns the folder */
export async function writeLargeTable(directory: string, bytes: number): Promise<string> {
  const model = await openPublished('qwen4-moe');
  const shards = [...model.tensors].filter(([name]) => SHARD.test(name));
  const rows = Math.ceil(bytes / shards.length / ROW_BYTES);
  const half = BigInt(shards.length * rows) / 2n;
  const hashes = { ngram_heads_offsets: [0n, half], ngram_heads_vocab_sizes: [half, half] };
  for (const [name, stored] of model.tensors) {
    const [, values] = Object.entries(hashes).find(([end]) => name.endsWith(end)) ?? [];
    if (SHARD.test(name)) model.tensors.delete(name);
    else if (values)
      model.tensors.set(name, {
        ...stored,
        bytes: new Uint8Array(BigInt64Array.from(values).buffer),
      });
  }
  const files = [...model.tensors.keys()].map((name) => [name, 'model-1.safetensors']);
  const ofTable = shards.map(([name]) => [name, 'model-2.safetensors']);
  model.spread(() => 'model-1.safetensors');
  model.edit('model.safetensors.index.json', () => ({
    weight_map: Object.fromEntries([...files, ...ofTable]),
  }));
  const folder = await model.write(directory);
  const sample = shards[0]?.[1].bytes ?? new Uint8Array();
  const shape = [rows, ROW_BYTES / 2];
  const length = Math.floor((rows * ROW_BYTES) / GAP_BYTES);
  await writeSparseShard(
    join(folder, 'model-2.safetensors'),
    shards.map(([name]) => ({ name, dtype: 'BF16', shape, mean: 0, deviation: 1, rough: false })),
    () => Array.from({ length }, (_, at) => ({ offset: at * GAP_BYTES, bytes: sample })),
  );
  return folder;
}
