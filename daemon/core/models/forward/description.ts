/**
 * Serializes everything that a machine needs to know about a checkpoint to run its layers.
 *
 *   config.json + headers of the tensor files ──▶ encodeDescription ──▶ bytes ──▶ decodeDescription
 *
 * It consists of the files' own texts, which the reader checks as strictly as if they
 * were its own files. Its digest stands for the model in the ids of a measurement.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint, SourceFile, UnusableTensor } from '../../checkpoint/checkpoint.ts';
import { isJsonObject, parseJsonFile, parseTextFile } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import { parseTensorHeader } from '../../checkpoint/safetensors.ts';
import { mergeShards } from '../../checkpoint/shard-index.ts';
import { blockTypes, isBlockType, rowBytes } from '../../gguf/block-types.ts';
import { modelFaults } from '../faults.ts';
import type { HeadOptions } from './measured-model.ts';

interface DescribedFile extends SourceFile {
  /** SHA-256 of the whole file, lower-case hex. */
  readonly digest: string;
  /** The safetensors header; for a GGUF, the list of tensors. */
  readonly header: Uint8Array | readonly UnusableTensor[];
}

/** What a reference and its comparisons must agree on. */
export interface CountedPositions {
  /** The first position of a chunk that counts, if it comes before the middle. */
  readonly firstScored?: number | undefined;
}

/** The purpose of a pass through a model. */
export type PassKind =
  | { readonly kind: 'imatrix'; readonly head: HeadOptions }
  /** Through a source, to the input of its output matrix. */
  | (CountedPositions & { readonly kind: 'reference' })
  /** Through a file, whose logits are compared with those of the source that `against` describes. */
  | (CountedPositions & {
      readonly kind: 'comparison';
      readonly against: Uint8Array;
      /** Set if the inputs of quantized weights are rounded to 8 bits, as in llama.cpp on a CPU. */
      readonly roundsActivations?: true | undefined;
    })
  /** Through a source, compared with itself: each group of chunks rounds other tensors. */
  | (CountedPositions & {
      readonly kind: 'probe';
      readonly probes: readonly (readonly string[])[];
    });

export interface PassOptions {
  /** Tokens of a chunk. */
  readonly positions: number;
  readonly pass: PassKind;
}

interface Description extends PassOptions {
  /** The bytes of config.json. */
  readonly config: Uint8Array;
  /** Sorted by name. */
  readonly files: readonly DescribedFile[];
}

/** The checkpoint with its tensors as they are stored, and without its vocabulary. */
interface DescribedCheckpoint extends PassOptions {
  readonly checkpoint: Checkpoint;
  readonly fileDigests: ReadonlyMap<string, string>;
}

const NAME = 'description';
const encoder = new TextEncoder();

export function encodeDescription(description: Description): Uint8Array {
  const { config, files, positions, pass } = description;
  const text = (bytes: Uint8Array): string => parseTextFile(NAME, bytes);
  const listed = files.map(({ file, bytes, digest, header }) => {
    const lists = header instanceof Uint8Array ? { header: text(header) } : { tensors: header };
    return { file, bytes, digest, ...lists };
  });
  // These bytes name stored sums and scores, so they keep their first form.
  const head = pass.kind === 'imatrix' ? pass.head : 'score';
  const against = pass.kind === 'comparison' ? text(pass.against) : undefined;
  const probes = pass.kind === 'probe' ? pass.probes : undefined;
  const rounds = pass.kind === 'comparison' ? pass.roundsActivations : undefined;
  const model = { config: text(config), files: listed };
  const first = 'firstScored' in pass ? pass.firstScored : undefined;
  const scoring = { against, probes, rounds, first };
  return encoder.encode(JSON.stringify({ positions, head, ...model, ...scoring }));
}

// Longer than the context of any model.
const POSITIONS_MAX: number = 2 ** 20;
const DIGEST = /^[0-9a-f]{64}$/;

/**
 * @param bytes from another machine
 * @throws FaultError if they are not a description, or do not describe a checkpoint
 */
export function decodeDescription(bytes: Uint8Array): DescribedCheckpoint {
  const { positions, head, config, files, ...scoring } = parseJsonFile(NAME, bytes);
  const isCount = typeof positions === 'number' && Number.isInteger(positions);
  if (!isCount || positions < 1 || positions > POSITIONS_MAX) throw broken('positions');
  if (typeof config !== 'string') throw broken('config');
  if (!Array.isArray(files)) throw broken('files');
  const listed = files.map(readFile);
  const isGguf = listed.some(({ header }) => !(header instanceof Uint8Array));
  const shards = listed.map(({ file, bytes: size, header }) =>
    header instanceof Uint8Array ? parseTensorHeader(file, size, header) : header,
  );
  const { tensors, unusable } = mergeShards(shards, undefined);
  const values = parseJsonFile('config.json', encoder.encode(config));
  return {
    checkpoint: {
      ...(isGguf && { isGguf }),
      config: values,
      generationConfig: undefined,
      tokenizer: empty,
      tokenizerConfig: empty,
      chatTemplates: [],
      files: listed.map(({ file, bytes: size }) => ({ file, bytes: size })),
      tensors,
      unusable,
    },
    fileDigests: new Map(listed.map(({ file, digest }) => [file, digest])),
    positions,
    pass: head === 'score' ? readScoring(scoring) : { kind: 'imatrix', head: readHead(head) },
  };
}

function readScoring(fields: Record<string, unknown>): PassKind {
  const { against, probes: listed, rounds, first } = fields;
  const probes = listed === undefined ? undefined : readProbes(listed);
  const positions = first === undefined ? {} : { firstScored: readFirst(first) };
  if (probes?.length) return { kind: 'probe', ...positions, probes };
  if (typeof against !== 'string') return { kind: 'reference', ...positions };
  const rounding = rounds === true && ({ roundsActivations: true } as const);
  return { kind: 'comparison', ...positions, against: encoder.encode(against), ...rounding };
}

function readFirst(value: unknown): number {
  const isCount = typeof value === 'number' && Number.isInteger(value);
  if (isCount && value >= 1 && value <= POSITIONS_MAX) return value;
  throw broken('first');
}

// Far more than a search for a mix uses.
const PROBES_MAX = 256;

function readProbes(value: unknown): string[][] {
  const isNames = (probe: unknown): probe is string[] =>
    Array.isArray(probe) && probe.every((name) => typeof name === 'string');
  if (Array.isArray(value) && value.length <= PROBES_MAX && value.every(isNames)) return value;
  throw broken('probes');
}

function readHead(value: unknown): HeadOptions {
  if (!isRecord(value)) throw broken('head');
  const tied = value['tied'] === true || undefined;
  const moments = value['moments'] === true || undefined;
  const [perplexity, output] = [value['perplexity'] === true, value['output'] === true];
  const signed = value['signed'] === true || undefined;
  return { perplexity, output, tied, moments, signed };
}

const empty: JsonObject = {};

function readFile(entry: unknown): DescribedFile {
  if (!isRecord(entry)) throw broken('files');
  const { file, bytes, digest, header, tensors } = entry;
  if (typeof file !== 'string' || file === '') throw broken('files.file');
  if (typeof bytes !== 'number' || !Number.isSafeInteger(bytes)) throw broken('files.bytes');
  if (typeof digest !== 'string' || !DIGEST.test(digest)) throw broken('files.digest');
  if (Array.isArray(tensors)) {
    return { file, bytes, digest, header: tensors.map((each) => readTensor(each, file, bytes)) };
  }
  if (typeof header !== 'string') throw broken('files.header');
  return { file, bytes, digest, header: encoder.encode(header) };
}

/** A tensor of a GGUF, which must be inside its file. */
function readTensor(entry: unknown, file: string, fileBytes: number): UnusableTensor {
  const isCount = (value: unknown): value is number =>
    Number.isSafeInteger(value) && Number(value) >= 0;
  if (!isRecord(entry)) throw broken('files.tensors');
  const { name, dtype, shape, offset, bytes } = entry;
  if (typeof name !== 'string') throw broken('files.tensors.name');
  if (!isBlockType(dtype)) throw broken('files.tensors.dtype');
  if (!Array.isArray(shape) || !shape.every(isCount)) throw broken('files.tensors.shape');
  if (!isCount(offset) || !isCount(bytes) || offset + bytes > fileBytes) {
    throw broken('files.tensors.offset');
  }
  const [columns = 1, ...outer] = shape.toReversed();
  if (columns % blockTypes[dtype].blockElements !== 0) throw broken('files.tensors.shape');
  if (outer.reduce((product, size) => product * size, rowBytes(dtype, columns)) !== bytes) {
    throw broken('files.tensors.bytes');
  }
  return { file, name, dtype, shape, offset, bytes };
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && isJsonObject(value as JsonObject);
}

function broken(key: string): FaultError {
  return new FaultError(modelFaults.badDescription, { key });
}
