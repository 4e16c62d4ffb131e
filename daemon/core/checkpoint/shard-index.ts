/**
 * Finds a checkpoint's tensor files, and checks them against the shard index.
 *
 *   file names + [model.safetensors.index.json ──▶ parseShardIndex] ──▶ chooseTensorFiles
 *   tensors of each file + index ──▶ mergeShards ──▶ Checkpoint.tensors
 *
 * The index is a JSON object {metadata: {total_size}, weight_map: {tensor name: file name}} beside the files.
 * Its names are untrusted and become paths, so only plain ones are accepted. It may be left from an earlier
 * save into the same folder.
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import type { SourceTensor, UnusableTensor } from './checkpoint.ts';
import { isJsonObject, parseTextFile } from './config.ts';
import { checkpointFaults as faults } from './faults.ts';
import type { JsonObject } from './json.ts';
import { parseJson } from './json.ts';
import { MTP_TENSOR } from './mtp.ts';
import { isPlainName, isPytorchFile, isUsable, TENSOR_NAME_BYTES_MAX } from './safetensors.ts';

export const INDEX_FILE = 'model.safetensors.index.json';
export const SINGLE_FILE = 'model.safetensors';
const PYTORCH_INDEX = 'pytorch_model.bin.index.json';
const PYTORCH_SINGLE = 'pytorch_model.bin';
const pytorchName = /^pytorch_model[\w.-]*\.bin$/;
// The index of a model with 150000 tensors takes 15 MB.
export const INDEX_BYTES_MAX = 32_000_000;
const INDEX_TENSORS_MAX = 250_000;
// Every file system can store names of this length.
const FILE_NAME_BYTES_MAX = 255;

// Letters, digits and three punctuation marks: no path, drive, stream, control or bidi character can hide in
// it.
const plainShardName = /^[A-Za-z0-9_][A-Za-z0-9_.-]*\.(?:safetensors|bin)$/;
// model-00001-of-00002.safetensors; some tools write more or fewer digits.
const numberedShardName = /^(.*-)([0-9]{1,6})(-of-([0-9]{1,6})\.(?:safetensors|bin))$/;
const pickleName = /\.(?:bin|pt|pth|pkl|ckpt)$/;
// A trainer's own state, beside the weights.
const stateName = /^(?:training_args|optimizer|scheduler|scaler|rng_state)/;

export interface ShardIndex {
  /** Its own file. */
  readonly name: string;
  /** The file of each tensor. */
  readonly fileOf: ReadonlyMap<string, string>;
  /** Every file with a tensor, by name. */
  readonly files: readonly string[];
  /** Bytes of all tensors as the index says; not every tool counts alike. */
  readonly totalBytes: number | undefined;
}

interface TensorFiles {
  readonly files: readonly string[];
  /** Undefined if there is none, or if it does not belong to the files. */
  readonly index: ShardIndex | undefined;
  readonly notices: readonly string[];
}

const isSafetensorsModel = (name: string): boolean =>
  name.endsWith('.safetensors') && !name.startsWith('adapter');

export function isModelFile(name: string): boolean {
  return isSafetensorsModel(name) || pytorchName.test(name);
}

/** The index that would belong to the tensor files. PyTorch files count only where there are no others. */
export function indexName(names: readonly string[]): string {
  const isPytorch = names.some((name) => pytorchName.test(name) || name === PYTORCH_INDEX);
  const hasOwn = names.some(isSafetensorsModel);
  const isExpected = names.includes(INDEX_FILE) && !names.some(isModelFile);
  return isPytorch && !hasOwn && !isExpected ? PYTORCH_INDEX : INDEX_FILE;
}

/**
 * The files to read: those that the index names; without one, or if some of them are missing, those whose
 * names say that they are a whole model.
 * @param names of all files at the top of SOURCE
 * @throws FaultError when there are none, one is missing, or several could be meant
 */
export function chooseTensorFiles(names: readonly string[], listed?: ShardIndex): TensorFiles {
  const indexFile = indexName(names);
  const indexed = new Set(listed?.files);
  const isTensorFile = (name: string): boolean =>
    indexFile === INDEX_FILE
      ? name.endsWith('.safetensors')
      : pytorchName.test(name) || indexed.has(name);
  const present = names.filter(isTensorFile).sort();
  const there = new Set(present);
  const [missing] = listed?.files.filter((file) => !there.has(file)) ?? [];
  const index = missing === undefined ? listed : undefined;
  const files = index?.files ?? filesByName(present);
  const [first] = files;
  if (first === undefined) {
    if (missing === undefined) return refuseWithoutTensors(names);
    throw new FaultError(faults.shardMissing, { file: missing, why: `${indexFile} names it` });
  }
  if (!names.includes('config.json') && first.startsWith('consolidated')) {
    throw new FaultError(faults.ownForm, { file: shown(first) });
  }
  const isStale = listed !== undefined && index === undefined;
  const stale = `${indexFile} belongs to an earlier save: ${shown(first)} is used`;
  const candidates = names
    .filter((name) => there.has(name) || name.endsWith('.safetensors'))
    // A complete adapter gets a notice of its own.
    .filter(
      (name) => !(/^adapter(?:s|_model)\./.test(name) && names.includes('adapter_config.json')),
    )
    .sort();
  return { files, index, notices: [...(isStale ? [stale] : []), ...notRead(candidates, files)] };
}

/** @throws FaultError QD-2221 if zero_to_fp32.py has made a folder where the file should be */
export function refusePytorchFolder(paths: readonly string[]): void {
  const isFolder = paths.some((path) => path.startsWith(`${PYTORCH_SINGLE}/`));
  if (!isFolder || paths.some((path) => !path.includes('/') && isModelFile(path))) return;
  throw new FaultError(faults.noTensorFiles, {
    why: `${PYTORCH_SINGLE} is a folder`,
    remedies: [step('rename that folder, and move its files up beside config.json')],
  });
}

/** @throws FaultError QD-2223 if an unrelated safetensors file was read in place of the PyTorch files */
export function refuseStrayFile(
  names: readonly string[],
  tensors: readonly UnusableTensor[],
): void {
  const pytorch = names.find((name) => pytorchName.test(name));
  const [first] = tensors;
  if (pytorch === undefined || first === undefined || isPytorchFile(first.file)) return;
  if (tensors.some(({ name }) => /layers?\./.test(name))) return;
  throw new FaultError(faults.severalWithoutIndex, {
    why: `${shown(first.file)} was read, but has no layers`,
    remedies: [step(`move it out of the folder, so that ${pytorch} is read`)],
  });
}

/** The whole file, the complete set of numbered ones, or the only file. */
function filesByName(present: readonly string[]): readonly string[] {
  const single = present.find((name) => name === SINGLE_FILE || name === PYTORCH_SINGLE);
  if (single !== undefined) return [single];
  const sets = numberedSets(present);
  const [complete, another] = sets.filter((set) => missingIn(set) === undefined);
  if (complete !== undefined && another !== undefined) {
    const why = `so is the one of ${shown([...complete.values()][0] ?? '')}`;
    throw new FaultError(faults.shardExtra, { file: shown([...another.values()][0] ?? ''), why });
  }
  if (complete !== undefined) return [...complete.values()];
  const [missing] = sets.map(missingIn);
  if (missing !== undefined) {
    throw new FaultError(faults.shardMissing, {
      file: shown(missing),
      why: 'other files of its set are present',
    });
  }
  const models = present.filter((name) => !name.startsWith('adapter'));
  if (models.length < 2) return models;
  const why = `${models.length} files, the first is ${shown(models[0] ?? '')}`;
  throw new FaultError(faults.severalWithoutIndex, { why });
}

type NumberedSet = ReadonlyMap<number, string>;

/** Files by their number, if they are numbered up to the same one; where some are called model, only those. */
function numberedSets(present: readonly string[]): readonly NumberedSet[] {
  const sets = new Map<string, Map<number, string>>();
  for (const file of present) {
    const [, stem, number, ending] = numberedShardName.exec(file) ?? [];
    if (stem === undefined) continue;
    sets.getOrInsert(`${stem}${ending}`, new Map()).set(Number(number), file);
  }
  const models = [...sets].filter(([name]) => name.startsWith('model-'));
  return (models.length > 0 ? models : [...sets]).map(([, set]) => set);
}

/** The name of the first file that a set lacks. Some tools count from 0. */
function missingIn(set: NumberedSet): string | undefined {
  const [file = ''] = set.values();
  const [, stem, digits = '', ending, count] = numberedShardName.exec(file) ?? [];
  let number = 1;
  while (set.has(number)) number++;
  if (number > Number(count) || (number === Number(count) && set.has(0))) return undefined;
  return `${stem}${String(number).padStart(digits.length, '0')}${ending}`;
}

function refuseWithoutTensors(names: readonly string[]): never {
  const gguf = names.find((name) => name.endsWith('.gguf'));
  if (gguf !== undefined) throw new FaultError(faults.alreadyGguf, { file: shown(gguf) });
  if (names.includes('zero_to_fp32.py')) throw new FaultError(faults.notGathered);
  const pickle = names.find((name) => pickleName.test(name) && !stateName.test(name));
  const why = `only ${PYTORCH_SINGLE} and its shards are read`;
  if (pickle !== undefined) throw new FaultError(faults.pickleOnly, { file: shown(pickle), why });
  throw new FaultError(faults.noTensorFiles);
}

// Listing more names would not help.
const NAMES_SHOWN_MAX = 3;

function notRead(present: readonly string[], files: readonly string[]): string[] {
  const read = new Set(files);
  const others = present.filter((file) => !read.has(file));
  if (others.length === 0) return [];
  const named = others.slice(0, NAMES_SHOWN_MAX).map(shown).join(', ');
  const more =
    others.length > NAMES_SHOWN_MAX ? ` and ${others.length - NAMES_SHOWN_MAX} more` : '';
  return [`not part of the checkpoint, and not read: ${named}${more}`];
}

/** The name for a message, or a replacement if it must not reach a terminal. */
function shown(name: string): string {
  return isPlainName(name, FILE_NAME_BYTES_MAX) ? name : 'a file with an unprintable name';
}

/** @throws FaultError when it is not an index, or names a file that is not a plain one beside it */
export function parseShardIndex(bytes: Uint8Array, name: string = INDEX_FILE): ShardIndex {
  const index = parseIndexJson(name, bytes);
  const { weight_map: map } = index;
  if (!isJsonObject(map)) return wrongIndex(name, 'weight_map must be an object');

  const fileOf = new Map<string, string>();
  for (const [tensor, file] of Object.entries(map)) {
    if (!isPlainName(tensor, TENSOR_NAME_BYTES_MAX)) {
      throw new FaultError(faults.tensorNameWrong, { file: name });
    }
    if (typeof file !== 'string') return wrongIndex(name, 'a file name must be a string', tensor);
    checkShardName(name, tensor, file);
    fileOf.set(tensor, file);
  }
  if (fileOf.size === 0) return wrongIndex(name, 'it names no tensor');
  return {
    name,
    fileOf,
    files: [...new Set(fileOf.values())].sort(),
    totalBytes: totalBytes(index),
  };
}

function parseIndexJson(file: string, bytes: Uint8Array): JsonObject {
  const index = parseJson(parseTextFile(file, bytes), {
    // An index nests 2 deep; some tools add lists to its metadata.
    depthMax: 8,
    valuesMax: INDEX_TENSORS_MAX,
    fail: ({ reason, why, byte }) => {
      const kind = reason === 'key-twice' ? faults.duplicateKey : faults.indexWrong;
      throw new FaultError(kind, { file, byte, why });
    },
  });
  return isJsonObject(index) ? index : wrongIndex(file, 'it must be an object');
}

function wrongIndex(file: string, why: string, tensor?: string): never {
  throw new FaultError(faults.indexWrong, { file, tensor, why });
}

function checkShardName(index: string, tensor: string, file: string): void {
  const isOfIndex = isPytorchFile(file) === (index === PYTORCH_INDEX);
  if (file.length <= FILE_NAME_BYTES_MAX && plainShardName.test(file) && isOfIndex) return;
  const why = isPlainName(file, FILE_NAME_BYTES_MAX) ? file : 'its name cannot be shown';
  throw new FaultError(faults.shardNameWrong, { file: index, tensor, why });
}

function totalBytes(index: JsonObject): number | undefined {
  const { metadata } = index;
  if (!isJsonObject(metadata)) return undefined;
  const { total_size: total } = metadata;
  return typeof total === 'number' ? total : undefined;
}

/** The files that have nothing but tensors of an MTP layer. */
export function mtpFiles({ fileOf, files }: ShardIndex): readonly string[] {
  const needed = new Set(
    [...fileOf].flatMap(([tensor, file]) => (MTP_TENSOR.test(tensor) ? [] : file)),
  );
  return needed.size === 0 ? [] : files.filter((file) => !needed.has(file));
}

export function withoutFiles(index: ShardIndex, dropped: readonly string[]): ShardIndex {
  return {
    name: index.name,
    fileOf: new Map([...index.fileOf].filter(([, file]) => !dropped.includes(file))),
    files: index.files.filter((file) => !dropped.includes(file)),
    totalBytes: undefined,
  };
}

interface MergedShards {
  readonly tensors: ReadonlyMap<string, SourceTensor>;
  readonly unusable: ReadonlyMap<string, UnusableTensor>;
  readonly notices: readonly string[];
}

/**
 * The tensors of all files by name, in the order given.
 * @param index undefined for a checkpoint with one file
 * @throws FaultError when a name is in two files, or index and files do not name the same tensors
 */
export function mergeShards(
  shards: readonly (readonly (SourceTensor | UnusableTensor)[])[],
  index: ShardIndex | undefined,
): MergedShards {
  const all = new Map<string, SourceTensor | UnusableTensor>();
  for (const tensor of shards.flat()) {
    const earlier = all.get(tensor.name);
    if (earlier !== undefined) {
      const why = `${earlier.file} has it, too`;
      throw new FaultError(faults.duplicateTensor, { file: tensor.file, tensor: tensor.name, why });
    }
    all.set(tensor.name, tensor);
  }
  const notices = index === undefined ? [] : compareWithIndex(all, index);
  const tensors = new Map<string, SourceTensor>();
  const unusable = new Map<string, UnusableTensor>();
  for (const [name, tensor] of all) {
    if (isUsable(tensor)) tensors.set(name, tensor);
    else unusable.set(name, tensor);
  }
  return { tensors, unusable, notices };
}

function compareWithIndex(all: Tensors, index: ShardIndex): string[] {
  const mismatch = mismatchWith(all, index.fileOf);
  if (mismatch !== undefined) {
    const [set, ...others] = numberedSets(index.files);
    const isComplete = set?.size === index.files.length && missingIn(set) === undefined;
    const missing = [...index.fileOf.keys()].filter((tensor) => !all.has(tensor)).length;
    // A later save reuses the file names, and those show that no file is missing. If only some of the index's
    // tensors are gone, they really are missing.
    const isPart = missing > 0 && missing < index.fileOf.size;
    if (!isComplete || others.length > 0 || isPart) throw mismatch;
    const { kind, detail } = mismatch;
    return [
      `${index.name} does not match these files and is ignored: ${kind.what}, ${detail.tensor}`,
    ];
  }
  const absent = [...index.fileOf.keys()].find((tensor) => !all.has(tensor));
  if (absent !== undefined)
    return [`the MTP layer is left out: ${index.name} names ${absent}, which no file has`];
  const bytes = [...all.values()].reduce((sum, tensor) => sum + tensor.bytes, 0);
  const { totalBytes: stated } = index;
  if (stated === undefined || stated === bytes) return [];
  return [`${index.name} says ${stated} bytes of tensors, the files hold ${bytes}`];
}

type Tensors = ReadonlyMap<string, SourceTensor | UnusableTensor>;

function mismatchWith(all: Tensors, fileOf: ShardIndex['fileOf']): FaultError | undefined {
  // The family checks whether an MTP layer is complete.
  for (const [tensor, { file }] of all) {
    if (MTP_TENSOR.test(tensor)) continue;
    const indexed = fileOf.get(tensor);
    if (indexed === undefined) return new FaultError(faults.tensorNotIndexed, { file, tensor });
    if (indexed !== file) {
      const why = `the index says ${indexed}`;
      return new FaultError(faults.tensorElsewhere, { file, tensor, why });
    }
  }
  const [missing] = [...fileOf].filter(([tensor]) => !all.has(tensor) && !MTP_TENSOR.test(tensor));
  if (missing === undefined) return undefined;
  const [tensor, file] = missing;
  return new FaultError(faults.tensorMissing, { file, tensor });
}
