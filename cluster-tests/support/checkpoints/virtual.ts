/**
 * A checkpoint whose bytes are produced on demand, so that it can have any size and any layout.
 *
 *   a folder, or a seed ──▶ VirtualCheckpoint ──▶ layOut ──▶ writeVirtual, or hub/virtual-repository.ts
 */

import { readdirSync, readFileSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Layout } from './layouts.ts';
import { seededRandom } from './random.ts';
import { RepeatedWeights } from './repeated-weights.ts';
import { encodeHeader, readSafetensors } from './rewrite-safetensors.ts';
import { shardName, tensorBytes } from './safetensors.ts';
import type { TensorSpec } from './tensors.ts';

interface Content {
  readonly bytes: number;
  /** The result may be shared memory, and must not be changed. */
  read(offset: number, bytes: number): Uint8Array;
}

export interface VirtualTensor extends Content {
  readonly name: string;
  readonly dtype: string;
  readonly shape: readonly number[];
}

export interface VirtualShard extends Content {
  readonly path: string;
  /** Its header, then its tensors. */
  readonly parts: readonly Content[];
}

/** The files without tensors, by name. */
export type SmallFiles = Readonly<Record<string, string | Uint8Array>>;

export interface VirtualCheckpoint {
  readonly smallFiles: SmallFiles;
  readonly tensors: readonly VirtualTensor[];
}

const CHUNK_BYTES = 1 << 18;

const inMemory = (data: Uint8Array): Content => ({
  bytes: data.length,
  read: (offset, bytes) => data.subarray(offset, offset + bytes),
});

/** Loads a small checkpoint into memory. */
export function readCheckpoint(directory: string): VirtualCheckpoint {
  const entries = readdirSync(directory, { withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile()).map(({ name }) => name);
  const read = (file: string): Buffer => readFileSync(join(directory, file));
  const small = files.filter((file) => !file.includes('.safetensors'));
  return {
    smallFiles: Object.fromEntries(small.map((file) => [file, read(file)])),
    tensors: files
      .filter((file) => file.endsWith('.safetensors'))
      .flatMap((file) => readSafetensors(read(file)).tensors)
      .map((tensor) => ({ ...tensor, ...inMemory(tensor.bytes) })),
  };
}

export function generateTensors(specs: readonly TensorSpec[], seed: number): VirtualTensor[] {
  const weights = new RepeatedWeights(seededRandom(seed));
  return specs.map((spec) => ({ ...spec, bytes: tensorBytes(spec), read: weights.open(spec) }));
}

/** Divides the tensors among shards, and adds an index if there are several. */
export function layOut(
  { smallFiles, tensors }: VirtualCheckpoint,
  layout: Layout,
): { readonly smallFiles: SmallFiles; readonly shards: readonly VirtualShard[] } {
  const groups = layout(tensors).filter((group) => group.length > 0);
  const weightMap: Record<string, string> = {};
  const shards = groups.map((group, index): VirtualShard => {
    const path = shardName(index, groups.length);
    for (const { name } of group) weightMap[name] = path;
    const parts = [inMemory(encodeHeader(group, { format: 'pt' })), ...group];
    return { path, parts, ...concatenate(parts) };
  });
  if (shards.length === 1) return { smallFiles, shards };
  const index = JSON.stringify({ weight_map: weightMap });
  return { smallFiles: { ...smallFiles, 'model.safetensors.index.json': index }, shards };
}

function concatenate(parts: readonly Content[]): Content {
  let total = 0;
  const placed = parts.map((part) => {
    total += part.bytes;
    return { part, start: total - part.bytes, end: total };
  });
  const read: Content['read'] = (offset, bytes) => {
    const slices = placed
      .filter(({ start, end }) => start < offset + bytes && end > offset)
      .map(({ part, start, end }) => {
        const from = Math.max(start, offset);
        return part.read(from - start, Math.min(end, offset + bytes) - from);
      });
    return (slices.length === 1 && slices[0]) || Buffer.concat(slices);
  };
  return { bytes: total, read };
}

export function* readChunks({ bytes, read }: Content): Generator<Uint8Array> {
  for (let at = 0; at < bytes; at += CHUNK_BYTES) yield read(at, Math.min(CHUNK_BYTES, bytes - at));
}

export async function writeSmallFiles(directory: string, files: SmallFiles): Promise<void> {
  await mkdir(directory, { recursive: true });
  for (const [file, data] of Object.entries(files)) {
    await mkdir(dirname(join(directory, file)), { recursive: true });
    await writeFile(join(directory, file), data);
  }
}

export async function writeVirtual(
  directory: string,
  checkpoint: VirtualCheckpoint,
  layout: Layout,
): Promise<void> {
  const { smallFiles, shards } = layOut(checkpoint, layout);
  await writeSmallFiles(directory, smallFiles);
  for (const shard of shards) await writeFile(join(directory, shard.path), readChunks(shard));
}
