/**
 * Detects zero-filled holes that an incomplete download left in a local source.
 *
 *   tensors ──▶ some bytes of each matrix ──▶ all zeros? how many, around them? ──▶ QD-2115, or a notice
 *
 * Read next: core/checkpoint/zero-run.ts.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import { checkpointFaults as faults } from '../../core/checkpoint/faults.ts';
import { matricesIn, type StoredTensor, tornAt } from '../../core/checkpoint/zero-run.ts';
import type { GgufPart } from '../../core/gguf/reader.ts';
import type { Source } from '../../ports/index.ts';

// This many bytes of weights are never all zero by chance.
const PROBE_BYTES = 4096;
// Download holes are larger than this, and reading so few offsets costs almost nothing.
const PROBE_EVERY_BYTES = 32 << 20;
const STEP_BYTES = 1 << 20;
// Disks are faster with several reads in flight.
const LANES = 8;
const NAMES_MAX = 4;

const zeros = new Uint8Array(STEP_BYTES);

export function storedInCheckpoint({
  tensors,
  unusable,
}: Pick<Checkpoint, 'tensors' | 'unusable'>): StoredTensor[] {
  return [...tensors.values(), ...unusable.values()].map(({ name, file, offset, bytes, shape }) => {
    const rows = shape.slice(0, -1).reduce((product, size) => product * size, 1);
    return { name, file, offset, bytes, rowBytes: bytes / rows, isMatrix: rows > 1 };
  });
}

export function storedInGguf(parts: readonly GgufPart[]): StoredTensor[] {
  return parts.flatMap(({ file, gguf }) =>
    gguf.tensors.map(({ name, offset, bytes, shape }) => {
      const rows = shape.slice(1).reduce((product, size) => product * size, 1);
      return { name, file, offset, bytes, rowBytes: bytes / rows, isMatrix: rows > 1 };
    }),
  );
}

/**
 * @returns matrices that were deliberately written as all zeros
 * @throws FaultError if a part of a file is missing
 */
export async function checkArrived(
  source: Source,
  tensors: readonly StoredTensor[],
  signal: AbortSignal,
): Promise<string[]> {
  const files = new Map<string, StoredTensor[]>();
  for (const tensor of tensors) {
    files.getOrInsert(tensor.file, []).push(tensor);
  }
  const zero: string[] = [];
  for (const [file, stored] of files) {
    const read = async (offset: number, bytes: number): Promise<Uint8Array> => {
      const into = new Uint8Array(bytes);
      await source.read(file, offset, into, signal);
      return into;
    };
    zero.push(...(await zeroMatrices(file, stored, read)));
  }
  return zero;
}

/** The notice about those matrices. */
export function zerosNotice(matrices: readonly string[]): string {
  const names = matrices.slice(0, NAMES_MAX).join(', ');
  const more = matrices.length > NAMES_MAX ? ` and ${matrices.length - NAMES_MAX} more` : '';
  return `${names}${more} contain only zeros: is that intended?`;
}

interface Place {
  readonly offset: number;
  readonly bytes: number;
}

type Read = (offset: number, bytes: number) => Promise<Uint8Array>;

async function zeroMatrices(
  file: string,
  tensors: readonly StoredTensor[],
  read: Read,
): Promise<string[]> {
  const end = tensors.reduce((most, { offset, bytes }) => Math.max(most, offset + bytes), 0);
  const found: string[] = [];
  let seen = 0;
  for (const offset of await zeroPlaces(placesOf(tensors, end), read)) {
    if (offset < seen) continue;
    const from = await zerosFrom(offset, seen, read);
    checkTorn(file, from, tensors);
    seen = await zerosTo(offset, end, read);
    checkTorn(file, seen, tensors);
    found.push(...matricesIn(from, seen, tensors));
  }
  return found;
}

function checkTorn(file: string, byte: number, tensors: readonly StoredTensor[]): void {
  const tensor = tornAt(byte, tensors);
  if (tensor !== undefined) throw new FaultError(faults.neverArrived, { file, tensor, byte });
}

/** The offsets to probe: the start of each matrix, regular intervals within it, and the end of the file. */
function placesOf(tensors: readonly StoredTensor[], end: number): Place[] {
  const places = tensors
    .filter(({ isMatrix }) => isMatrix)
    .flatMap(({ offset, bytes }) => {
      const count = Math.ceil(bytes / PROBE_EVERY_BYTES);
      return Array.from({ length: count }, (_, at) => {
        const from = at * PROBE_EVERY_BYTES;
        return { offset: offset + from, bytes: Math.min(PROBE_BYTES, bytes - from) };
      });
    });
  const bytes = Math.min(PROBE_BYTES, end);
  return [...places, { offset: end - bytes, bytes }];
}

/** The offsets that contain only zeros, in order. */
async function zeroPlaces(places: readonly Place[], read: Read): Promise<number[]> {
  const queue = places.values();
  const found: number[] = [];
  const lane = async (): Promise<void> => {
    for (const { offset, bytes } of queue) {
      if (isZero(await read(offset, bytes))) found.push(offset);
    }
  };
  await Promise.all(Array.from({ length: LANES }, lane));
  return found.sort((a, b) => a - b);
}

/** The start of the zeros around `offset`, at least `least`. */
async function zerosFrom(offset: number, least: number, read: Read): Promise<number> {
  for (let from = offset; from > least;) {
    const step = Math.min(STEP_BYTES, from - least);
    const bytes = await read(from - step, step);
    if (!isZero(bytes)) return from - step + bytes.findLastIndex((byte) => byte !== 0) + 1;
    from -= step;
  }
  return least;
}

/** The end of the zeros, at most `most`. */
async function zerosTo(offset: number, most: number, read: Read): Promise<number> {
  for (let to = offset; to < most;) {
    const bytes = await read(to, Math.min(STEP_BYTES, most - to));
    if (!isZero(bytes)) return to + bytes.findIndex((byte) => byte !== 0);
    to += bytes.length;
  }
  return most;
}

function isZero(bytes: Uint8Array): boolean {
  return Buffer.compare(bytes, zeros.subarray(0, bytes.length)) === 0;
}
