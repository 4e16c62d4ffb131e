/**
 * Writes checkpoints with the config and the tensor shapes of published models (fixtures/real-shapes).
 *
 *   writeSparseModel   the whole model; its weights are holes, so it can be planned but not run
 *   writeTwoLayers     two of its layers with generated weights, which can be run
 */

import { closeSync, openSync, writeSync } from 'node:fs';
import { copyFile, mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { seededRandom } from './random.ts';
import { RepeatedWeights } from './repeated-weights.ts';
import { writeSparseShard } from './safetensors.ts';
import type { TensorSpec } from './tensors.ts';

const fixtures = fileURLToPath(new URL('../../../fixtures', import.meta.url));
export const REAL_SHAPES: string = join(fixtures, 'real-shapes');

const WIDTHS: Readonly<Record<string, number>> = { I64: 8, F32: 4, I32: 4, BF16: 2 };
const SHARD_BYTES = 8e9;
// quantd takes long runs of zeros for an incomplete download, and looks for them at this interval.
const PROBE_BYTES = 32 << 20;
const TOKENIZER_FILES =
  /^(tokenizer|tokenizer_config|tiktoken|chat_template|(pre)?processor_config)\.\w+$/;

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
async function copyTokenizer({ settings }: Listing, directory: string): Promise<void> {
  const [fixture = ''] = settings.get('@tokenizer') ?? [];
  if (fixture === 'tekken') return;
  const from = join(fixtures, 'published', fixture);
  for (const file of await readdir(from)) {
    if (TOKENIZER_FILES.test(file)) await copyFile(join(from, file), join(directory, file));
  }
}

/** `headers` is enough for `choose`. A plan also probes the weights, and marking them takes a write for each tensor. */
export type Content = 'headers' | 'marked weights';

export async function writeSparseModel(
  model: string,
  directory: string,
  content: Content,
): Promise<void> {
  const listing = await readListing(model);
  await mkdir(directory, { recursive: true });
  const weightMap: Record<string, string> = {};
  for (const [file, tensors] of shardsOf(listing)) {
    writeHoles(join(directory, file), tensors, content);
    for (const { name } of tensors) weightMap[name] = file;
  }
  const index = JSON.stringify({ weight_map: weightMap });
  await writeFile(join(directory, 'model.safetensors.index.json'), index);
  await copyFile(join(REAL_SHAPES, model, 'config.json'), join(directory, 'config.json'));
  await copyTokenizer(listing, directory);
}

function shardsOf({ tensors, settings }: Listing): Map<string, ListedTensor[]> {
  const total = tensors.reduce((sum, { bytes }) => sum + bytes, 0);
  const usual = String(Math.ceil(total / SHARD_BYTES));
  const [
    pattern = `model-#####-of-${usual.padStart(5, '0')}.safetensors`,
    first = '1',
    count = usual,
  ] = settings.get('@files') ?? [];
  const shards = new Map<string, ListedTensor[]>();
  let before = 0;
  for (const tensor of tensors) {
    const number = Number(first) + Math.floor((before / total) * Number(count));
    const file = pattern.replace(/#+/, ({ length }) => String(number).padStart(length, '0'));
    if (!shards.has(file)) shards.set(file, []);
    shards.get(file)?.push(tensor);
    before += tensor.bytes;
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

/** The first and the last layer of a BF16 model, with its embeddings and its head. */
export async function writeTwoLayers(model: string, directory: string): Promise<void> {
  const listing = await readListing(model);
  const config = JSON.parse(await readFile(join(REAL_SHAPES, model, 'config.json'), 'utf8'));
  const text = config.text_config ?? config;
  const kept = [0, text.num_hidden_layers - 1];
  text.num_hidden_layers = kept.length;
  text.layer_types &&= kept.map((layer) => text.layer_types[layer]);
  const tensors = listing.tensors.flatMap(({ name, shape }): TensorSpec[] => {
    const [, layer] = /\.layers\.(\d+)\./.exec(name) ?? [];
    const index = kept.indexOf(Number(layer));
    if (/vision/.test(name) || (layer !== undefined && index < 0)) return [];
    // Norms and scales are near 1, and matrices keep the size of the activations.
    const isMatrix = shape.length > 1;
    const deviation = isMatrix ? 1 / Math.sqrt(shape.at(-1) ?? 1) : 0.1;
    const renamed = name.replace(`.layers.${layer}.`, `.layers.${index}.`);
    return [
      { name: renamed, dtype: 'BF16', shape, mean: isMatrix ? 0 : 1, deviation, rough: false },
    ];
  });
  await mkdir(directory, { recursive: true });
  const weights = new RepeatedWeights(seededRandom(1));
  await writeSparseShard(join(directory, 'model.safetensors'), tensors, (tensor) =>
    weights.pieces({ ...tensor, shape: [tensor.shape.reduce((product, size) => product * size)] }),
  );
  await writeFile(join(directory, 'config.json'), JSON.stringify(config));
  await copyTokenizer(listing, directory);
}
