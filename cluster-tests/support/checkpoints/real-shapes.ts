/**
 * Writes checkpoints with the config and the tensor shapes of published models (fixtures/real-shapes).
 *
 *   writeSparseModel     the whole model; its weights are holes, so it can be planned but not run
 *   writeLayers          some or all of its layers with generated weights, which can be run
 *   generateRealShapes   the whole model with generated weights, which are not stored
 */

import { closeSync, openSync, writeSync } from 'node:fs';
import { copyFile, mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root } from '../built.ts';
import { evenShards, scatteredShards, totalBytes, twoShards } from './layouts.ts';
import { seededRandom } from './random.ts';
import { RepeatedWeights } from './repeated-weights.ts';
import { writeSparseShard } from './safetensors.ts';
import type { TensorSpec } from './tensors.ts';
import {
  generateTensors,
  type SmallFiles,
  type VirtualCheckpoint,
  writeSmallFiles,
} from './virtual.ts';

const fixtures = join(root, 'fixtures');
export const REAL_SHAPES: string = join(fixtures, 'real-shapes');

const WIDTHS: Readonly<Record<string, number>> = { I64: 8, F32: 4, I32: 4, BF16: 2 };
const SHARD_BYTES = 8e9;
// quantd takes long runs of zeros for an incomplete download, and looks for them at this interval.
const PROBE_BYTES = 32 << 20;
const TOKENIZER_FILES =
  /^(tokenizer-compat\/)?(tokenizer|tokenizer_config|tiktoken|chat_template|(pre)?processor_config)\.\w+$/;

interface ListedTensor {
  readonly name: string;
  readonly dtype: string;
  readonly shape: readonly number[];
  readonly bytes: number;
  /** Integers that the model cannot be described without. */
  readonly values: readonly bigint[];
}

interface Listing {
  readonly tensors: readonly ListedTensor[];
  /** The words of the lines that start with `@`. */
  readonly settings: ReadonlyMap<string, readonly string[]>;
}

export async function readListing(model: string): Promise<Listing> {
  const text = await readFile(join(REAL_SHAPES, model, 'tensors.txt'), 'utf8');
  const tensors: ListedTensor[] = [];
  const settings = new Map<string, string[]>();
  for (const line of text.trim().split('\n')) {
    const [names = '', ...words] = line.split(' ');
    if (names.startsWith('@')) {
      settings.set(names, words);
      continue;
    }
    const [dtype = '', sizes = '', listed] = words;
    const shape = sizes === 'scalar' ? [] : sizes.split('x').map(Number);
    const bytes = shape.reduce((product, size) => product * size, WIDTHS[dtype] ?? 1);
    const values = listed?.split(',').map(BigInt) ?? [];
    for (const name of expandBraces(names)) tensors.push({ name, dtype, shape, bytes, values });
  }
  return { tensors: tensors.sort((a, b) => (a.name < b.name ? -1 : 1)), settings };
}

/** `a.{0-1,5}` stands for a.0, a.1 and a.5. */
function expandBraces(name: string): string[] {
  const [braces, ranges = ''] = /\{([\d,-]+)\}/.exec(name) ?? [];
  if (braces === undefined) return [name];
  return ranges.split(',').flatMap((range) => {
    const [from = 0, to = from] = range.split('-').map(Number);
    const numbers = Array.from({ length: to - from + 1 }, (_, index) => from + index);
    return numbers.flatMap((number) => expandBraces(name.replace(braces, String(number))));
  });
}

/** A small tokenizer of the model's family. Of a model that has only tekken.json, the caller writes that. */
async function readTokenizer({ settings }: Listing): Promise<SmallFiles> {
  const [fixture = ''] = settings.get('@tokenizer') ?? [];
  if (fixture === 'tekken') return {};
  const from = join(fixtures, 'published', fixture);
  const files: Record<string, Uint8Array> = {};
  for (const file of await readdir(from, { recursive: true })) {
    if (TOKENIZER_FILES.test(file)) files[file] = await readFile(join(from, file));
  }
  return files;
}

/** `headers` is enough for `choose`. A plan also probes the weights, and marking them takes a write for each tensor. */
export type Content = 'headers' | 'marked weights';

type Sharding = 'published' | 'even';

export async function writeSparseModel(
  model: string,
  directory: string,
  content: Content,
  sharding: Sharding = 'published',
): Promise<void> {
  const listing = await readListing(model);
  await mkdir(directory, { recursive: true });
  const weightMap: Record<string, string> = {};
  for (const [file, tensors] of shardsOf(listing, sharding)) {
    writeHoles(join(directory, file), tensors, content);
    for (const { name } of tensors) weightMap[name] = file;
  }
  const index = JSON.stringify({ weight_map: weightMap });
  await writeFile(join(directory, 'model.safetensors.index.json'), index);
  await copyFile(join(REAL_SHAPES, model, 'config.json'), join(directory, 'config.json'));
  await writeSmallFiles(directory, await readTokenizer(listing));
}

export function shardsOf(
  { tensors, settings }: Listing,
  sharding: Sharding = 'published',
): Map<string, ListedTensor[]> {
  const total = totalBytes(tensors);
  const usual = String(Math.ceil(total / SHARD_BYTES));
  const [
    pattern = `model-#####-of-${usual.padStart(5, '0')}.safetensors`,
    first = '1',
    count = usual,
  ] = settings.get('@files') ?? [];
  const [firstBytes] = settings.get('@first-shard') ?? [];
  const split = settings.has('@scattered') ? scatteredShards : evenShards;
  const published = firstBytes ? twoShards(Number(firstBytes) / total) : split(Number(count));
  const layout = sharding === 'even' ? evenShards(Number(count)) : published;
  const shards = new Map<string, ListedTensor[]>();
  for (const [index, shard] of layout(tensors).entries()) {
    const number = String(Number(first) + index);
    const file = pattern.replace(/#+/, ({ length }) => number.padStart(length, '0'));
    if (shard.length > 0) shards.set(file, shard);
  }
  return shards;
}

function writeHoles(path: string, tensors: readonly ListedTensor[], content: Content): void {
  // The widest types come first, so that every tensor is aligned.
  const sorted = tensors.toSorted((a, b) => (WIDTHS[b.dtype] ?? 1) - (WIDTHS[a.dtype] ?? 1));
  let end = 0;
  const placed = sorted.map((tensor) => {
    end += tensor.bytes;
    return { ...tensor, offset: end - tensor.bytes };
  });
  const entries = placed.map(({ name, dtype, shape, offset, bytes }) => [
    name,
    { dtype, shape, data_offsets: [offset, offset + bytes] },
  ]);
  const json = JSON.stringify(Object.fromEntries(entries));
  const header = json.padEnd(8 * Math.ceil(json.length / 8));
  const file = openSync(path, 'w');
  writeSync(file, BigUint64Array.of(BigInt(header.length)));
  writeSync(file, header);
  const put = (data: NodeJS.ArrayBufferView, offset: number): void => {
    writeSync(file, data, 0, data.byteLength, 8 + header.length + offset);
  };
  const nonzero = Uint8Array.of(1, 0);
  put(nonzero, end - nonzero.length);
  for (const { shape, offset, bytes, values } of placed) {
    const isMarked = content === 'marked weights' && shape.length > 1;
    for (let at = 0; isMarked && at < bytes; at += PROBE_BYTES) put(nonzero, offset + at);
    if (values.length > 0) put(BigInt64Array.from(values), offset);
  }
  closeSync(file);
}

/** Norms and scales are near 1, and matrices keep the size of the activations. */
function describeWeights(name: string, shape: readonly number[]): TensorSpec {
  const isMatrix = shape.length > 1;
  const deviation = isMatrix ? 1 / Math.sqrt(shape.at(-1) ?? 1) : 0.1;
  return { name, dtype: 'BF16', shape, mean: isMatrix ? 0 : 1, deviation, rough: false };
}

/** For BF16 models. */
export async function generateRealShapes(model: string): Promise<VirtualCheckpoint> {
  const listing = await readListing(model);
  const config = await readFile(join(REAL_SHAPES, model, 'config.json'));
  const specs = listing.tensors.map(({ name, shape }) => describeWeights(name, shape));
  return {
    smallFiles: { ...(await readTokenizer(listing)), 'config.json': config },
    tensors: generateTensors(specs, 1),
  };
}

/**
 * The first layers and the last one of a BF16 model, with its embeddings and its head. That keeps the order of its
 * layer types, and Gemma still ends with full attention.
 *
 * @param count all layers if it is undefined, or more than the model has
 */
export async function writeLayers(model: string, directory: string, count?: number): Promise<void> {
  const listing = await readListing(model);
  const config = JSON.parse(await readFile(join(REAL_SHAPES, model, 'config.json'), 'utf8'));
  const text = config.text_config ?? config;
  const last: number = text.num_hidden_layers - 1;
  const length = count === undefined ? last : Math.min(count - 1, last);
  const kept = [...Array.from({ length }, (_, layer) => layer), last];
  text.num_hidden_layers = kept.length;
  text.layer_types &&= kept.map((layer) => text.layer_types[layer]);
  const tensors = listing.tensors.flatMap(({ name, shape }): TensorSpec[] => {
    const [, layer] = /\.layers\.(\d+)\./.exec(name) ?? [];
    const index = kept.indexOf(Number(layer));
    if (/vision/.test(name) || (layer !== undefined && index < 0)) return [];
    return [describeWeights(name.replace(`.layers.${layer}.`, `.layers.${index}.`), shape)];
  });
  await mkdir(directory, { recursive: true });
  const weights = new RepeatedWeights(seededRandom(1));
  // As one row, a tensor of experts is filled completely.
  await writeSparseShard(join(directory, 'model.safetensors'), tensors, (tensor) =>
    weights.pieces({ ...tensor, shape: [tensor.shape.reduce((product, size) => product * size)] }),
  );
  await writeFile(join(directory, 'config.json'), JSON.stringify(config));
  await writeSmallFiles(directory, await readTokenizer(listing));
}
