/**
 * Memory: what llama.cpp needs to run a model without a graphics card.
 *
 *   model + bytes of its file + context ──▶ memoryBytes: file + KV cache + buffers + the program
 *
 * docs/choose.md compares the formula with what llama.cpp reports, and with what it takes.
 */

import type { MetadataValue } from '../gguf/metadata.ts';
import type { Model } from '../models/family.ts';

/** Tokens of context with which a file must fit, unless the user says otherwise. */
export const FITS_CONTEXT = 8192;

// Memory is sold in these sizes, and its gigabytes are binary.
export const MACHINES_GB = [
  1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192, 256, 384, 512, 1024,
];

// Keys and values are binary16 unless a user asks for less.
const ELEMENT_BYTES = 2;
// llama.cpp computes so many tokens at once, and allocates its cache in steps of 256 positions.
const BATCH_TOKENS = 512;
const CACHE_STEP = 256;
// Code, vocabulary and stacks: llama-cli takes 75 MiB beside the file and the cache of a small model.
const PROGRAM_BYTES = 100 * 1024 ** 2;

export type Sized = Pick<Model, 'general' | 'parameters' | 'tensors'> & {
  readonly shape: Pick<Model['shape'], 'architecture'>;
};

export function memoryBytes(model: Sized, fileBytes: number, context: number): number {
  return fileBytes + cacheBytes(model, context) + bufferBytes(model, context) + PROGRAM_BYTES;
}

/** The smallest usual memory that runs the file, as the model card counts it. */
export function fitsGb(model: Sized, fileBytes: number): number | undefined {
  const bytes = memoryBytes(model, fileBytes, contextOf(model, FITS_CONTEXT));
  return MACHINES_GB.find((size) => bytes <= size * 1024 ** 3);
}

/** `wanted`, or the longest context that the model was trained for if that is shorter. */
export function contextOf(model: Sized, wanted: number): number {
  return Math.min(wanted, numberAt(model, 'context_length') || wanted);
}

// A header may claim any number; no model has a tenth of these.
const LAYERS_MAX = 4096;

/** Keys and values of all layers; none for a model without attention. */
export function cacheBytes(model: Sized, context: number): number {
  const at = (name: string, layer?: number) => numberAt(model, `attention.${name}`, layer);
  // Layers that share the keys and values of others come last and hold none.
  const layers = (numberAt(model, 'block_count') ?? 0) - (at('shared_kv_layers') ?? 0);
  // The layers in between are recurrent: their small state does not grow with the context.
  const interval = numberAt(model, 'full_attention_interval') || 1;
  const window = Math.min(context, (at('sliding_window') ?? context) + BATCH_TOKENS);
  let bytes = 0;
  for (let layer = 0; layer < Math.min(layers, LAYERS_MAX); layer++) {
    const heads = at('head_count', layer) ?? 0;
    if (heads === 0 || (layer + 1) % interval !== 0) continue;
    const slides = isSliding(model, layer);
    const widthOf = (name: string): number =>
      (slides ? at(`${name}_swa`) : undefined) ?? at(name) ?? hiddenOf(model) / heads;
    const positions = Math.ceil((slides ? window : context) / CACHE_STEP) * CACHE_STEP;
    const width = widthOf('key_length') + widthOf('value_length');
    bytes += positions * (at('head_count_kv', layer) ?? heads) * width * ELEMENT_BYTES;
  }
  return bytes;
}

/** A pattern that is not known counts as none, which gives too much memory, never too little. */
function isSliding(model: Sized, layer: number): boolean {
  const pattern = valueAt(model, 'attention.sliding_window_pattern');
  if (pattern?.type === 'array') return pattern.value.at(layer) === true;
  return model.shape.architecture === 'gpt-oss' && layer % 2 === 0;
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
  // A model that was read from a GGUF has all its keys in `general`.
  return [...parameters, ...general].find(({ key }) => key === `${shape.architecture}.${name}`)
    ?.value;
}

/** The number of a layer, where there is one for each. */
function numberAt(model: Sized, name: string, layer = 0): number | undefined {
  const value = valueAt(model, name);
  const found = value?.type === 'array' ? value.value.at(layer) : value?.value;
  return typeof found === 'number' ? found : undefined;
}
