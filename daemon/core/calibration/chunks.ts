/**
 * Splits the tokens of a calibration text into chunks, as llama-imatrix does.
 *
 *   ids of each file ──▶ cutFile, chooseChunks ──▶ Calibration (chunks, digest)
 *
 * Each chunk is a separate context. A group is 16 consecutive chunks, the smallest part of a measurement that
 * leaves a machine. The rules are in docs/internals/tokenization.md. Read next: vocabulary.ts, samples.ts.
 */

import { FaultError } from '../../../proto/fault.ts';
import { assert } from '../../util/assert.ts';
import { digestFields, type Sha256 } from '../ids/unit-id.ts';
import { calibrationFaults as faults } from './faults.ts';

/** Chunks of a group; the last group may have fewer. */
export const GROUP_CHUNKS = 16;

// llama-imatrix has the same minimum: one chunk is too little data.
export const CHUNKS_MIN = 2;

// Part of the digest; bump it when the same ids are processed differently.
const VERSION = 1;

export interface Calibration {
  readonly chunkTokens: number;
  /** The chunks to measure, `chunkTokens` ids each. */
  readonly chunks: readonly Int32Array[];
  /**
   * The chunks that follow in the texts, for experts with too few tokens; empty unless the user wants
   * that. They are added in whole groups.
   */
  readonly reserve: readonly Int32Array[];
  /** Base names of the texts. */
  readonly datasets: readonly string[];
  /** SHA-256 of everything above except the names. */
  readonly digest: Uint8Array;
  /** The first id of every chunk; undefined if the vocabulary adds none. */
  readonly bos?: number;
}

export interface ChunkOptions {
  readonly chunkTokens: number;
  /** The maximum number of chunks; all if absent. */
  readonly chunksMax?: number;
  /** The number of chunks to skip at the start. */
  readonly fromChunk: number;
  /** Whether the remaining chunks become the reserve. */
  readonly keepReserve: boolean;
}

/** The ids of one file, and the id that the vocabulary puts in front of a text. */
export interface FileTokens {
  readonly name: string;
  /** The file as the user wrote it, for faults. */
  readonly given: string;
  readonly ids: Int32Array;
}

/**
 * Splits the ids of one file into chunks and drops the remainder. The first id of each chunk becomes `bos`, if
 * there is one.
 * @throws FaultError QD-8406 below two chunks
 */
function cutFile(
  { given, ids }: FileTokens,
  chunkTokens: number,
  bos: number | undefined,
): Int32Array[] {
  const least = CHUNKS_MIN * chunkTokens;
  if (ids.length < least) {
    const why = `it has ${ids.length} tokens; two chunks of ${chunkTokens} need ${least - ids.length} more`;
    throw new FaultError(faults.tooShort, { file: given, why });
  }
  return Array.from({ length: Math.floor(ids.length / chunkTokens) }, (_, index) => {
    const chunk = ids.slice(index * chunkTokens, (index + 1) * chunkTokens);
    if (bos !== undefined) chunk[0] = bos;
    return chunk;
  });
}

/** The calibration, and the number of measured chunks of each file. */
interface CutCalibration {
  readonly calibration: Calibration;
  /** In the order of the files. */
  readonly chunksOfFiles: readonly number[];
}

/**
 * Splits each file separately, so that no chunk spans two files. The chunks are concatenated, and `fromChunk`
 * and `chunksMax` apply to the whole list.
 * @throws FaultError QD-8406, QD-8407
 */
export function cutCalibration(
  files: readonly FileTokens[],
  bos: number | undefined,
  options: ChunkOptions,
  sha256: Sha256,
): CutCalibration {
  const { chunkTokens, fromChunk } = options;
  assert(chunkTokens > 0 && fromChunk >= 0, 'lengths of a calibration are positive');
  const cut = files.map((file) => cutFile(file, chunkTokens, bos));
  const all = cut.flat();
  if (all.length - fromChunk < CHUNKS_MIN) {
    const why = `there are ${all.length} chunks of ${chunkTokens} tokens`;
    throw new FaultError(faults.nothingLeft, { why });
  }
  const end = lastChunk(all.length, options);
  const chunks = all.slice(fromChunk, end);
  const reserve = options.keepReserve ? all.slice(end) : [];
  const calibration = {
    chunkTokens,
    chunks,
    reserve,
    datasets: files.map(({ name }) => name),
    digest: digestOf(sha256, chunkTokens, chunks, reserve),
    bos,
  };
  let first = 0;
  const chunksOfFiles = cut.map(({ length }) => {
    const [start, stop] = [first, first + length];
    first = stop;
    return Math.max(0, Math.min(stop, end) - Math.max(start, fromChunk));
  });
  return { calibration, chunksOfFiles };
}

/** The end of the measured chunks; it is the end of a group if more may follow. */
function lastChunk(all: number, { chunksMax, fromChunk, keepReserve }: ChunkOptions): number {
  if (chunksMax === undefined) return all;
  const wanted = keepReserve ? GROUP_CHUNKS * Math.ceil(chunksMax / GROUP_CHUNKS) : chunksMax;
  return Math.min(all, fromChunk + wanted);
}

function digestOf(
  sha256: Sha256,
  chunkTokens: number,
  chunks: readonly Int32Array[],
  reserve: readonly Int32Array[],
): Uint8Array {
  const fields = ['calibration', VERSION, chunkTokens, chunks.length];
  return digestFields(sha256, [...fields, ...[...chunks, ...reserve].map(idBytes)]);
}

/** The ids as little-endian i32, on any machine. */
function idBytes(ids: Int32Array): Uint8Array {
  const bytes = new Uint8Array(4 * ids.length);
  const view = new DataView(bytes.buffer);
  for (const [index, id] of ids.entries()) view.setInt32(4 * index, id, true);
  return bytes;
}

/** The number of chunks in each group: only the last may have fewer. */
export function groupSizes(chunks: number): number[] {
  return Array.from({ length: Math.ceil(chunks / GROUP_CHUNKS) }, (_, group) =>
    Math.min(GROUP_CHUNKS, chunks - group * GROUP_CHUNKS),
  );
}
