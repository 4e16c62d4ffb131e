/**
 * Sorts the tensors of an adapter by what they do.
 *
 *   names ──▶ whole tensors, rows of tokens, and the factors of each module  (read next: plan-merge.ts)
 */

import type { SourceTensor, UnusableTensor } from '../checkpoint/checkpoint.ts';
import { isUsable } from '../checkpoint/safetensors.ts';
import { plainName } from '../models/tensor-sources.ts';
import type { AdapterConfig } from './adapter-config.ts';
import { unsupported } from './faults.ts';
import { dropSpareCopies, normalizeName, refuseSeveralAdapters } from './tensor-names.ts';

export interface LoraModule {
  readonly path: string;
  readonly a: SourceTensor;
  readonly b: SourceTensor;
  readonly isEmbedding: boolean;
  /** Set if PEFT has wrapped the module once for each of two parameters. */
  readonly nesting?: 'inner' | 'outer' | undefined;
  readonly magnitudes?: SourceTensor | undefined;
  readonly bias?: SourceTensor | undefined;
}

export interface AdapterModules {
  /** By the name of the tensor that each replaces. */
  readonly saved: ReadonlyMap<string, SourceTensor>;
  /** By the path of their module. */
  readonly tokens: ReadonlyMap<string, SourceTensor>;
  readonly modules: readonly LoraModule[];
}

type Part = 'a' | 'b' | 'magnitudes' | 'bias';

const suffixes: Record<AdapterConfig['format'], readonly (readonly [Part, RegExp])[]> = {
  peft: [
    ['a', /\.lora_(?:A\.weight|embedding_A)$/],
    ['b', /\.lora_(?:B\.weight|embedding_B)$/],
    ['magnitudes', /\.lora_magnitude_vector(?:\.weight)?$/],
    ['bias', /\.lora_B\.bias$/],
  ],
  mlx: [
    ['a', /\.lora_a$/],
    ['b', /\.lora_b$/],
    ['magnitudes', /\.m$/],
  ],
};

const TOKENS = /\.token_adapter\.trainable_tokens_delta$/;
/** PEFT wraps a module in these. */
export const WRAPPERS: RegExp = /\.(?:base_layer|token_adapter)(?=\.|$)/g;

/** @throws FaultError QD-2227 if a factor has no partner, or a tensor is there twice */
export function groupTensors(
  tensors: readonly UnusableTensor[],
  config: AdapterConfig,
): AdapterModules {
  const saved = new Map<string, SourceTensor>();
  const tokens = new Map<string, SourceTensor>();
  const parts = new Map<string, Map<Part, SourceTensor>>();
  refuseSeveralAdapters(tensors);
  for (const tensor of dropSpareCopies(tensors)) {
    if (!isUsable(tensor)) throw unsupported(tensor, `its dtype is ${tensor.dtype}`);
    if (tensor.bytes === 0) {
      throw unsupported(tensor, 'it is empty, as when a sharded trainer has not gathered it');
    }
    const name = normalizeName(tensor.name);
    const [part, suffix] = suffixes[config.format].find(([, end]) => end.test(name)) ?? [];
    if (part !== undefined && suffix !== undefined) {
      const path = name.replace(suffix, '');
      parts.set(path, addOnce(parts.get(path) ?? new Map(), part, tensor));
    } else if (TOKENS.test(name)) {
      addOnce(tokens, name.replace(TOKENS, '').replace(WRAPPERS, ''), tensor);
    } else addOnce(saved, name.replace(WRAPPERS, ''), tensor);
  }
  const modules = [...parts].map(([path, own]) => ({
    ...checkModule(path, own, config),
    nesting: findNesting(path, parts),
  }));
  return { saved, tokens, modules };
}

function findNesting(path: string, modules: ReadonlyMap<string, unknown>): LoraModule['nesting'] {
  if (path.endsWith('.base_layer')) return 'inner';
  return modules.has(`${path}.base_layer`) ? 'outer' : undefined;
}

function addOnce<Key>(into: Map<Key, SourceTensor>, key: Key, tensor: SourceTensor) {
  const earlier = into.get(key);
  if (earlier !== undefined) throw unsupported(tensor, `${earlier.name} is the same tensor`);
  return into.set(key, tensor);
}

function checkModule(
  path: string,
  parts: ReadonlyMap<Part, SourceTensor>,
  { format, isDora }: AdapterConfig,
): LoraModule {
  const { a, b, magnitudes, bias } = Object.fromEntries(parts);
  if (a === undefined || b === undefined) {
    const [first = { file: '', name: path }] = parts.values();
    throw unsupported(first, `its factor ${a === undefined ? 'A' : 'B'} is missing`);
  }
  if (isDora && magnitudes === undefined) throw unsupported(a, 'its DoRA magnitudes are missing');
  if (!isDora && magnitudes !== undefined) throw unsupported(magnitudes, 'the adapter is not DoRA');
  if (isDora && bias !== undefined) throw unsupported(bias, 'DoRA has no bias of its own');
  const isEmbedding =
    format === 'mlx'
      ? /embed_tokens\w*\.weight$/.test(plainName(`${path}.weight`))
      : a.name.includes('.lora_embedding_');
  if (format === 'peft' && isEmbedding !== b.name.includes('.lora_embedding_')) {
    throw unsupported(b, `it does not belong to ${a.name}`);
  }
  return { path, a, b, isEmbedding, magnitudes, bias };
}
