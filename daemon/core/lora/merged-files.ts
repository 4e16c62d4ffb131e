/**
 * Lays out the files of a merged checkpoint.
 *
 *   MergedTensor[] ──▶ a safetensors file for each file of the base model, and their index
 *   the small files of both ──▶ those that count
 *
 * Nothing writes these files: roles/lora/merged-source.ts computes the ranges that are read.
 */

import { isTemplateFile } from '../checkpoint/chat-templates.ts';
import { isDenseFile, isSourceDtype, sourceDtypes } from '../checkpoint/checkpoint.ts';
import { HEADER_LENGTH_BYTES } from '../checkpoint/safetensors.ts';
import { INPUT_FILE, PROMPTS_FILE } from '../checkpoint/sentence-settings.ts';
import { ADAPTER_FILE } from '../checkpoint/unsupported.ts';
import { digestFields, type Sha256 } from '../ids/unit-id.ts';
import { countElements, type MergedTensor } from './merged-tensor.ts';

/** Raise it when the same adapter and base give other bytes. A lockfile names the version of its release. */
export const MERGE_VERSION = 3;

export const INDEX_FILE = 'model.safetensors.index.json';

export interface PlacedTensor extends MergedTensor {
  /** In the merged file. */
  readonly offset: number;
  readonly bytes: number;
}

export interface MergedFile {
  readonly file: string;
  readonly baseFile: string;
  /** With its length in front. */
  readonly header: Uint8Array;
  readonly tensors: readonly PlacedTensor[];
  readonly bytes: number;
}

const encoder = new TextEncoder();

export function layOutFiles(tensors: readonly MergedTensor[]): MergedFile[] {
  const byFile = new Map<string, MergedTensor[]>();
  for (const tensor of tensors) {
    byFile.getOrInsert(tensor.base.file, []).push(tensor);
  }
  return [...byFile].map(([baseFile, own]) => layOutFile(baseFile, own));
}

export function mergedFileName(baseFile: string): string {
  return baseFile.endsWith('.safetensors') ? baseFile : `${baseFile}.safetensors`;
}

function layOutFile(baseFile: string, unordered: readonly MergedTensor[]): MergedFile {
  let end = 0;
  const tensors = unordered
    .toSorted((a, b) => a.base.offset - b.base.offset)
    .map((tensor) => {
      const { dtype, shape, base } = tensor;
      const bytes = isSourceDtype(dtype) ? sourceDtypes[dtype] * countElements(shape) : base.bytes;
      end += bytes;
      return { ...tensor, offset: end - bytes, bytes };
    });
  const entries = tensors.map(({ name, dtype, shape, offset, bytes }) => {
    return [name, { dtype, shape, data_offsets: [offset, offset + bytes] }];
  });
  const text = encoder.encode(JSON.stringify(Object.fromEntries(entries)));
  const header = new Uint8Array(HEADER_LENGTH_BYTES + text.length);
  new DataView(header.buffer).setBigUint64(0, BigInt(text.length), true);
  header.set(text, HEADER_LENGTH_BYTES);
  return {
    file: mergedFileName(baseFile),
    baseFile,
    header,
    tensors: tensors.map((tensor) => ({ ...tensor, offset: header.length + tensor.offset })),
    bytes: header.length + end,
  };
}

export function encodeIndex(files: readonly MergedFile[]): Uint8Array {
  const entries = files.flatMap(({ file, tensors }) => tensors.map(({ name }) => [name, file]));
  return encoder.encode(JSON.stringify({ weight_map: Object.fromEntries(entries) }));
}

/** The SHA-256 of each file that a merged file is computed from. */
export interface MergeInputs {
  readonly base: string;
  readonly baseConfig: string;
  readonly adapter: string;
  readonly adapterConfig: string;
}

/** Stands for the SHA-256 of a merged file in unit ids, and is known without computing the file. */
export function mergedDigest(sha256: Sha256, version: number, inputs: MergeInputs): string {
  const { base, baseConfig, adapter, adapterConfig } = inputs;
  const fields = ['merged', version, base, baseConfig, adapter, adapterConfig];
  return digestFields(sha256, fields).toHex();
}

/** The same for every file of the base, from the digests in a lockfile. */
export function mergedDigests(
  sha256: Sha256,
  version: number,
  adapter: ReadonlyMap<string, string>,
  base: ReadonlyMap<string, string>,
): Map<string, string> {
  const shared = {
    baseConfig: base.get('config.json') ?? '',
    adapter: [...adapter].find(([file]) => TENSOR_FILE.test(file) && !isDenseFile(file))?.[1] ?? '',
    adapterConfig: adapter.get(ADAPTER_FILE) ?? '',
  };
  const digests = new Map(
    [...base].map(([file, own]) => [
      mergedFileName(file),
      mergedDigest(sha256, version, { ...shared, base: own }),
    ]),
  );
  // Dense modules are not merged: the adapter's files replace the base model's.
  for (const [file, own] of [...base, ...adapter]) if (isDenseFile(file)) digests.set(file, own);
  return digests;
}

const TENSOR_FILE = /\.(?:safetensors|bin)$/;
const VOCABULARY = /^(?:(?:tokenizer|vocab|tekken)\.json|(?:tokenizer|tiktoken)\.model)$/;
const TOKENIZER = /^(?:(?:tokenizer_config|special_tokens_map|added_tokens)\.json|merges\.txt)$/;
const OTHERS = /^(?:(?:generation|(?:pre)?processor)_config\.json|README\.md|LICENSE.*|COPYING)$/;
const WEIGHTS = /\.(?:safetensors|bin)(?:\.index\.json)?$|^adapter_config\.json$/;

export const isPooling = (file: string): boolean =>
  /^(?:modules|\d+_\w+\/config)\.json$/.test(file);
export const isTokenizer = (file: string): boolean => VOCABULARY.test(file) || TOKENIZER.test(file);
export const isTemplate = (file: string): boolean =>
  isTemplateFile(file) || file === 'chat_template.json';

/**
 * The small files of the merged checkpoint. The adapter's win, and a tokenizer or a set of templates wins as a
 * whole: a leftover of the base model would override parts of it.
 * @param hasTemplate whether the adapter has a chat template, perhaps in tokenizer_config.json
 */
export function chooseSmallFiles(
  files: { readonly base: readonly string[]; readonly adapter: readonly string[] },
  hasTemplate: boolean,
): { readonly base: string[]; readonly adapter: string[] } {
  const adapter = files.adapter.filter(
    (file) =>
      isTokenizer(file) ||
      isTemplate(file) ||
      OTHERS.test(file) ||
      isDenseFile(file) ||
      [PROMPTS_FILE, INPUT_FILE].includes(file),
  );
  const hasVocabulary = adapter.some((file) => VOCABULARY.test(file));
  const isReplaced = (file: string): boolean =>
    adapter.includes(file) ||
    (hasVocabulary && isTokenizer(file) && file !== 'tokenizer_config.json') ||
    (hasTemplate && isTemplate(file));
  const isMerged = (file: string): boolean => WEIGHTS.test(file) && !isDenseFile(file);
  return { adapter, base: files.base.filter((file) => !isReplaced(file) && !isMerged(file)) };
}
