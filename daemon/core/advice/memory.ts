/**
 * Estimates the memory that llama.cpp needs to run a model: in RAM, or split between a GPU and RAM.
 *
 *   model + bytes of its file + context ──▶ memoryBytes: file + mmproj + KV cache + checkpoints + buffers + the program
 *
 * docs/internals/estimates.md compares the formula with what llama.cpp reports, and with what it takes.
 */

import type { MemorySplit } from '../../../proto/events/score.ts';
import { type CacheType, cacheOptions } from '../../../proto/requests/cache-types.ts';
import { blockTypes } from '../gguf/block-types.ts';
import type { KeyValue, MetadataValue } from '../gguf/metadata.ts';
import { isOfExperts, outputTensor, tokenEmbedding } from '../models/categories.ts';
import { isEncoderOnly } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import { YARN_BETAS } from '../models/kit/latent-hparams.ts';
import { poolingTypes } from '../models/metadata/pooling.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import { parseBlockType } from '../recipe/ftypes.ts';

/** Tokens of context with which a file must fit, unless the user says otherwise. */
export const FITS_CONTEXT = 8192;

// Common RAM sizes, in binary gigabytes.
export const MACHINES_GB = [
  1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192, 256, 384, 512, 1024,
];

const CACHE_BLOCKS = { f16: blockTypes.F16, q8_0: blockTypes.Q8_0, q4_0: blockTypes.Q4_0 };
// llama.cpp's micro-batch size. It allocates its KV cache in steps of 256 positions.
export const BATCH_TOKENS = 512;
const CACHE_STEP = 256;
// Code, vocabulary and stacks: llama-cli takes 75 MiB on top of the file and the cache of a small model.
const PROGRAM_BYTES = 100 * 1024 ** 2;

// llama.cpp's default is 32. With two it can still go back to before its last answer.
const CHECKPOINTS = 2;

/** A model with one of these has a window or a recurrent state. */
const CHECKPOINTED_KEYS = [
  'attention.sliding_window',
  'ssm.state_size',
  'shortconv.l_cache',
  'kda.head_dim',
];

export const PER_LAYER_TABLE = 'per_layer_token_embd.weight';
// llama.cpp's `--lazy-mode auto`.
const LAZY_ABOVE_BYTES = 4 * 1024 ** 3;

export type Sized = Pick<Model, 'general' | 'parameters' | 'tensors' | 'encoderBytes'> & {
  readonly shape: Pick<Model['shape'], 'architecture'>;
};

/** For llama-cli, for llama-server, and for programs that make no checkpoints. */
export type MemoryOptions = Readonly<Record<'cli' | 'server' | 'other', string>>;

/** The name and the block type of each tensor of a file. */
export type TensorTypes = readonly (readonly [name: string, type: string, ...unknown[]])[];

export interface SizedFile {
  readonly bytes: number;
  readonly types: TensorTypes;
}

/** The parts of an output, which are loaded together. */
export function sizedFile(
  ...parts: readonly {
    readonly layout: { readonly fileBytes: number };
    readonly types: ReadonlyMap<string, string>;
  }[]
): SizedFile {
  return {
    bytes: parts.reduce((sum, { layout }) => sum + layout.fileBytes, 0),
    types: parts.flatMap(({ types }) => [...types]),
  };
}

/** The memory of a run on the CPU alone. No device needs more, so this is what must fit. */
export function memoryBytes(
  model: Sized,
  file: SizedFile,
  context: number,
  cacheType?: CacheType,
): number {
  const cache = cacheBytes(model, context, { cacheType });
  const states = recurrentBytes(model) + CHECKPOINTS * checkpointBytes(model, context, cacheType);
  return (
    file.bytes -
    lazyBytes(model, file.types) +
    (model.encoderBytes ?? 0) +
    cache +
    states +
    bufferBytes(model, context) +
    PROGRAM_BYTES
  );
}

/** The size of the table that llama.cpp reads from the disk on demand; 0 if it loads all of them. */
export function lazyBytes(model: Sized, types: TensorTypes): number {
  const bytes = tensorBytes(model, types, (name) => name === PER_LAYER_TABLE);
  return bytes > LAZY_ABOVE_BYTES ? bytes : 0;
}

/** With all layers on a GPU. Input tables stay on the CPU; a tied one has a copy on the GPU, as the output. */
export function onGpu(
  model: Sized,
  file: SizedFile,
  context: number,
  cacheType?: CacheType,
): MemorySplit {
  const sizeOf = (table: string): number =>
    tensorBytes(model, file.types, (name) => name === table);
  const tables = sizeOf(tokenEmbedding) + sizeOf(PER_LAYER_TABLE) - lazyBytes(model, file.types);
  const cpuBytes = tables + hostOverheadBytes(model, context, cacheType);
  const isTied = !file.types.some(([name]) => name === outputTensor);
  const copy = isTied ? sizeOf(tokenEmbedding) : 0;
  return { gpuBytes: memoryBytes(model, file, context, cacheType) - cpuBytes + copy, cpuBytes };
}

/** Context checkpoints and the program stay in RAM, wherever the layers are. */
export function hostOverheadBytes(model: Sized, context: number, cacheType?: CacheType): number {
  return CHECKPOINTS * checkpointBytes(model, context, cacheType) + PROGRAM_BYTES;
}

/** With llama.cpp's `--cpu-moe` too; undefined for a model without experts. */
export function expertsOnCpu(
  model: Sized,
  file: SizedFile,
  context: number,
  cacheType?: CacheType,
): MemorySplit | undefined {
  const experts = tensorBytes(model, file.types, isOfExperts);
  if (experts === 0) return undefined;
  const { gpuBytes, cpuBytes } = onGpu(model, file, context, cacheType);
  return { gpuBytes: gpuBytes - experts, cpuBytes: cpuBytes + experts };
}

function tensorBytes(
  model: Sized,
  types: TensorTypes,
  isCounted: (name: string) => boolean,
): number {
  const counted = types.filter(([name]) => isCounted(name));
  return tensorSizes(model, counted).reduce((sum, { bytes }) => sum + bytes, 0);
}

export function tensorSizes(model: Sized, types: TensorTypes): { name: string; bytes: number }[] {
  const byName = new Map(types.map(([name, type]) => [name, type]));
  return model.tensors.flatMap(({ name, shape }) => {
    const type = byName.get(name);
    if (type === undefined) return [];
    const { blockBytes, blockElements } = blockTypes[parseBlockType(type)];
    return { name, bytes: (elementsOf(shape) * blockBytes) / blockElements };
  });
}

/** Latent attention reads its values from the cache of its keys. */
function isLatent(model: Sized): boolean {
  return numberAt(model, 'attention.key_length_mla') !== undefined;
}

/** With latent attention, llama.cpp takes these settings only from its command line. */
function yarnOptions(model: Sized): string[] {
  if (!isLatent(model)) return [];
  return Object.entries(YARN_BETAS).flatMap(([name, usual]) => {
    const value = numberAt(model, `rope.scaling.yarn_${name}`) ?? usual;
    return value === usual
      ? []
      : `--yarn-${name.replace('_', '-')} ${Number(value.toPrecision(7))}`;
  });
}

/**
 * The options with which a program stays within `memoryBytes`. Each names a context, since llama.cpp would take
 * memory for the model's longest one.
 */
export function memoryOptions(model: Sized, context: number, cacheType?: CacheType): MemoryOptions {
  const cache = cacheOptions(cacheTypeOf(model, cacheType));
  const other = [`-c ${context}`, ...cache, ...yarnOptions(model)].join(' ');
  const batch =
    needsWholeBatch(model) && context > BATCH_TOKENS ? ` -b ${context} -ub ${context}` : '';
  const hasCheckpoints =
    !isEncoderOnly(model.shape) && CHECKPOINTED_KEYS.some((key) => numberAt(model, key));
  if (!hasCheckpoints) return { cli: other, server: `${other}${batch}`, other };
  // The prompt cache would hold up to 8 GiB, and each of the server's four slots has its own window.
  const cli = `${other} --ctx-checkpoints ${CHECKPOINTS} --cache-ram 0`;
  return { cli, server: `${cli} -np 1${batch}`, other };
}

/** Whether a text must fit into one micro-batch. llama-server can split it only for a causal model's last token. */
export function needsWholeBatch(model: Sized): boolean {
  if (isEncoderOnly(model.shape) || valueAt(model, 'attention.causal')?.value === false)
    return true;
  const pooling = numberAt(model, 'pooling_type') ?? 0;
  return pooling !== 0 && pooling !== poolingTypes.lasttoken;
}

/** A context checkpoint copies what llama.cpp cannot rewind: the cache of sliding layers and recurrent states. */
export function checkpointBytes(model: Sized, context: number, cacheType?: CacheType): number {
  const isCounted = (layer: number): boolean => isSliding(model, layer);
  return cacheBytes(model, context, { isCounted, cacheType }) + recurrentBytes(model);
}

/** The convolution inputs and states of recurrent layers, in binary32; they do not grow with the context. */
function recurrentBytes(model: Sized, layers = loadedLayers(model)): number {
  return 4 * stateNumbers(model) * layers.filter((layer) => isRecurrent(model, layer)).length;
}

/** llama.cpp loads MTP layers only if they draft. */
export function loadedLayers(model: Sized): number[] {
  const blocks =
    (numberAt(model, 'block_count') ?? 0) - (numberAt(model, 'nextn_predict_layers') ?? 0);
  return Array.from({ length: Math.min(blocks, LAYERS_MAX) }, (_, layer) => layer);
}

/** The KV cache or the recurrent state of each loaded layer. */
export function layerStateBytes(model: Sized, context: number, cacheType?: CacheType): number[] {
  const caches = layerCacheBytes(model, context, cacheType);
  return loadedLayers(model).map(
    (layer) => (caches.get(layer) ?? 0) + recurrentBytes(model, [layer]),
  );
}

/** Of one layer: LFM's convolution, GLM's linear attention, or else Mamba's and Qwen's. */
function stateNumbers(model: Sized): number {
  const at = (name: string): number => numberAt(model, name) ?? 0;
  if (at('shortconv.l_cache') > 0) return (at('shortconv.l_cache') - 1) * hiddenOf(model);
  const earlier = at('ssm.conv_kernel') - 1;
  const width = at('kda.head_dim');
  if (width > 0) return at('attention.head_count') * width * (3 * earlier + width);
  const [inner, state] = [at('ssm.inner_size'), at('ssm.state_size')];
  return earlier * (inner + 2 * at('ssm.group_count') * state) + inner * state;
}

/** A layer of Nemotron with a feed-forward block has nothing else. */
function isRecurrent(model: Sized, layer: number): boolean {
  const isSingle = model.shape.architecture.startsWith('nemotron_h');
  if (isSingle && numberAt(model, 'feed_forward_length', layer)) return false;
  return !hasAttention(model, layer);
}

function hasAttention(model: Sized, layer: number): boolean {
  const interval = numberAt(model, 'full_attention_interval') || 1;
  const heads = ['head_count', 'head_count_kv'].map((name) =>
    numberAt(model, `attention.${name}`, layer),
  );
  return Boolean(heads[0]) && heads[1] !== 0 && (layer + 1) % interval === 0;
}

/** The smallest usual memory that runs the file, as the model card counts it. */
export function fitsGb(model: Sized, file: SizedFile): number | undefined {
  const bytes = memoryBytes(model, file, contextOf(model, FITS_CONTEXT));
  return MACHINES_GB.find((size) => bytes <= size * 1024 ** 3);
}

/** `wanted`, or the longest context that the model was trained for if that is shorter. */
export function contextOf(model: Sized, wanted: number): number {
  return Math.min(wanted, numberAt(model, 'context_length') || wanted);
}

// A header may claim any number; no model has a tenth of these.
const LAYERS_MAX = 4096;

interface CacheChoice {
  readonly isCounted?: (layer: number) => boolean;
  readonly cacheType?: CacheType | undefined;
}

/** Keys and values of all layers; none for a model without attention. */
export function cacheBytes(
  model: Sized,
  context: number,
  { isCounted = () => true, cacheType }: CacheChoice = {},
): number {
  const counted = [...layerCacheBytes(model, context, cacheType)].filter(([layer]) =>
    isCounted(layer),
  );
  return counted.reduce((sum, [, bytes]) => sum + bytes, 0);
}

function layerCacheBytes(
  model: Sized,
  context: number,
  cacheType: CacheType | undefined,
): Map<number, number> {
  const { blockBytes, blockElements } = CACHE_BLOCKS[cacheTypeOf(model, cacheType) ?? 'f16'];
  const sliding = numberAt(model, 'attention.sliding_window') ?? context;
  const window = Math.min(context, sliding + BATCH_TOKENS);
  const bytesOf = (layer: number): number => {
    const { heads, widths } = headsOf(model, layer);
    const tokens = isSliding(model, layer) ? window : context;
    const positions = Math.ceil(tokens / CACHE_STEP) * CACHE_STEP;
    const width = widths.reduce((sum, each) => sum + each, 0);
    return (countVisits(model, layer) * positions * heads * width * blockBytes) / blockElements;
  };
  return new Map(cachedLayers(model).map((layer) => [layer, bytesOf(layer)]));
}

/** `wanted`, if the model has a KV cache that llama.cpp can quantize: each head must consist of whole blocks. */
export function cacheTypeOf(model: Sized, wanted: CacheType | undefined): CacheType | undefined {
  if (wanted === undefined || isEncoderOnly(model.shape)) return undefined;
  const { blockElements } = CACHE_BLOCKS[wanted];
  const widths = cachedLayers(model).flatMap((layer) => headsOf(model, layer).widths);
  const isWhole = widths.every((width) => width % blockElements === 0);
  return widths.length > 0 && isWhole ? wanted : undefined;
}

/** Layers that share the keys and values of others come last and hold none. */
function cachedLayers(model: Sized): number[] {
  const shared = numberAt(model, 'attention.shared_kv_layers') ?? 0;
  const end = (numberAt(model, 'block_count') ?? 0) - shared;
  return loadedLayers(model).filter((layer) => layer < end && hasAttention(model, layer));
}

/** The number of a layer's KV heads, and the widths of a head's key and value. */
function headsOf(model: Sized, layer: number): { heads: number; widths: number[] } {
  const at = (name: string, index?: number) => numberAt(model, `attention.${name}`, index);
  const queryHeads = at('head_count', layer) ?? 0;
  const widthOf = (name: string): number =>
    (isSliding(model, layer) ? at(`${name}_swa`) : undefined) ??
    at(name) ??
    hiddenOf(model) / queryHeads;
  const names = isLatent(model) ? ['key_length'] : ['key_length', 'value_length'];
  return { heads: at('head_count_kv', layer) ?? queryHeads, widths: names.map(widthOf) };
}

/** Each pass through a looped layer has its own keys and values. */
function countVisits(model: Sized, layer: number): number {
  const at = (name: string): number => numberAt(model, `loop.${name}`) ?? 0;
  return layer >= at('start') && layer < at('end') ? at('count') : 1;
}

/** In these architectures llama.cpp gives a window to all layers but the last of every so many. */
const BUILT_IN_PATTERNS: ReadonlyMap<string, number> = new Map([
  ['gpt-oss', 2],
  ['gemma3', 6],
]);

/** An unknown pattern counts as no sliding window, which can only overestimate memory. */
function isSliding(model: Sized, layer: number): boolean {
  const pattern = valueAt(model, 'attention.sliding_window_pattern');
  if (pattern?.type === 'array') return pattern.value.at(layer) === true;
  const interval = BUILT_IN_PATTERNS.get(model.shape.architecture) ?? 1;
  return (layer + 1) % interval !== 0;
}

/** Fitted to what llama.cpp reserves: for each token of a batch its logits or its mask, and some states. */
function bufferBytes(model: Sized, context: number): number {
  const tokens = model.tensors.find(({ name }) => name === 'token_embd.weight')?.shape[1] ?? 0;
  return BATCH_TOKENS * (Math.max(8 * tokens, 12 * context) + 32 * hiddenOf(model));
}

function hiddenOf(model: Sized): number {
  return numberAt(model, 'embedding_length') ?? 0;
}

function valueAt({ general, parameters, shape }: Sized, name: string): MetadataValue | undefined {
  const wanted = `${shape.architecture}.${name}`;
  const isWanted = ({ key }: KeyValue): boolean => key === wanted;
  // A model that was read from a GGUF has all its keys in `general`.
  return (parameters.find(isWanted) ?? general.find(isWanted))?.value;
}

/** The value for a layer, if the key has one per layer. */
export function numberAt(model: Sized, name: string, layer = 0): number | undefined {
  const value = valueAt(model, name);
  const found = value?.type === 'array' ? value.value.at(layer) : value?.value;
  return typeof found === 'number' ? found : undefined;
}
