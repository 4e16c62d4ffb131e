/**
 * Fake forward: a layer that depends on every bit of its weights and of what a chunk brings.
 *
 *   weights + state of a chunk ──▶ passLayer ──▶ the state behind the layer, its sums
 *
 * Chunk by chunk, as the real kernels: how chunks are cut into micro-batches must not change a byte. The
 * first number of each token stays the token's id through all layers, so that a layer knows its
 * chunk: the second token of a chunk is its number.
 */

import { crc32 } from 'node:zlib';
import { rowBytes } from '../../../daemon/core/gguf/block-types.ts';
import { countsOffset, gramOffset } from '../../../daemon/core/importance/statistics.ts';
import { LAYER_SHARE } from '../../../daemon/core/schedule/homes.ts';
import type {
  ForwardKernels,
  Layer,
  LayerJob,
  PlacedWeight,
  SizeScratch,
  Weight,
  WeightPiece,
} from '../../../daemon/ports/index.ts';
import { assert } from '../../../daemon/util/assert.ts';
import { USUAL_MULTIPLICATIONS_PER_SECOND } from '../speeds.ts';
import type { Process } from '../world.ts';

/** The token whose id is the number of its chunk; the first may be the vocabulary's bos. */
export const NUMBER_TOKEN = 1;

const SUM_BYTES = 16;
const COUNT_BYTES = 8;

/** A layer with its weights. */
interface FakeLayer {
  readonly layer: Layer;
  readonly weights: number;
}

interface FakeForwardParts {
  readonly process: Process;
  readonly mayUseGpu?: boolean | undefined;
  /** Of the program: what kernels that give other numbers do to each weight. */
  readonly salt: number;
  /** Of one chunk in one layer, unless the machine has `hardware`. */
  readonly chunkMs: number;
  /** The bytes of a file, as they are on this machine's disk now. */
  readonly fileOf: (path: string) => Uint8Array | undefined;
  /** Whether another program has overwritten a file just now, which shows through a mapping. */
  readonly isOverwritten: (path: string) => boolean;
  /** Whether a chunk leaves a number that is not finite in this layer. */
  readonly isBad: (layer: Layer, chunk: number) => boolean;
}

export const fakeScratchSizes: SizeScratch = (_, { chunks, positions }) => 64 * chunks * positions;

export function fakeForward({
  process,
  mayUseGpu,
  salt,
  chunkMs,
  fileOf,
  isOverwritten,
  isBad,
}: FakeForwardParts): ForwardKernels {
  const bytesOf = (placed: readonly PlacedWeight[]): Uint8Array[] =>
    placed.flatMap(({ weight, pieces }) =>
      pieces.map((piece) => pieceBytes(weight, piece, fileOf)),
    );
  const countOverwritten = (placed: readonly PlacedWeight[]): number =>
    placed.filter(({ pieces }) => pieces.some((each) => 'path' in each && isOverwritten(each.path)))
      .length;
  const msOf = ({ multiplications }: Layer, { chunks, positions }: LayerJob): number =>
    process.hardware === undefined
      ? chunkMs * chunks
      : (1000 * chunks * positions * multiplications) /
        (LAYER_SHARE * USUAL_MULTIPLICATIONS_PER_SECOND);
  return {
    isa: 'scalar',
    threads: 1,
    sizeScratch: fakeScratchSizes,
    prepareLayer: async (layer, weights, _, signal) => {
      signal?.throwIfAborted();
      // A mapped file stays readable when it is deleted.
      const mapped = bytesOf(weights);
      return await process.later(chunkMs, 'prepare layer', () => {
        signal?.throwIfAborted();
        const mixed = mixAll(mapped) ^ salt;
        return {
          scratchBytes: (chunks, positions) =>
            fakeScratchSizes(layer, { chunks, positions, threads: 1 }),
          run: (job) =>
            process.compute(
              msOf(layer, job),
              'run layer',
              () => ({
                bad: runLayer({ layer, weights: mixed ^ countOverwritten(weights) }, job, isBad),
              }),
              mayUseGpu,
            ),
          close: () => undefined,
        };
      });
    },
    embed: async (table, tokens, _, into) => {
      const rows = mixAll(bytesOf([table])) ^ salt ^ countOverwritten([table]);
      await process.later(1, 'embed', () => embedRows(rows, tokens, into));
    },
    close: () => undefined,
  };
}

function pieceBytes(
  { type, blocks, shape }: Weight,
  piece: WeightPiece,
  fileOf: (path: string) => Uint8Array | undefined,
): Uint8Array {
  assert('path' in piece, 'the simulator has no adapters');
  const { path, offset, rows } = piece;
  const file = fileOf(path);
  const [columns = 0] = shape;
  const end = offset + rows * rowBytes(blocks ?? type, columns);
  assert(file !== undefined && end <= file.length, `${path} holds the weight`);
  return file.subarray(offset, end);
}

function runLayer(prepared: FakeLayer, job: LayerJob, isBad: FakeForwardParts['isBad']): number[] {
  const bad: number[] = [];
  for (let at = 0; at < job.chunks; at++) {
    const state = new Map(
      [...job.state].map(([register, numbers]) => {
        const length = numbers.length / job.chunks;
        return [register, numbers.subarray(at * length, (at + 1) * length)];
      }),
    );
    if (isBad(prepared.layer, chunkOf(prepared.layer, state, job.positions))) bad.push(at);
    const weights = prepared.weights ^ (job.rounded?.length ?? 0);
    passLayer({ ...prepared, weights }, state, job.positions, job.sums);
  }
  return bad;
}

/** The number that the chunk has carried with it. */
function chunkOf(
  { reads, leaves }: Layer,
  state: ReadonlyMap<string, Float32Array>,
  positions: number,
): number {
  const [first] = [...reads, ...leaves];
  const numbers = state.get(first?.register ?? '');
  assert(numbers !== undefined, 'the hidden state is there');
  return numbers[NUMBER_TOKEN * (numbers.length / positions)] ?? -1;
}

/** One chunk through one layer: `state` is rewritten, what it is measured by is added to `sums`. */
export function passLayer(
  { layer, weights }: FakeLayer,
  state: ReadonlyMap<string, Float32Array>,
  positions: number,
  sums: Uint8Array | undefined,
): void {
  let mixed = weights;
  for (const { register } of [...layer.reads, ...layer.inputs]) {
    const numbers = state.get(register);
    assert(numbers !== undefined, `the chunk brings ${register}`);
    mixed = mixFloats(numbers, mixed);
  }
  for (const [index, { register, width }] of layer.leaves.entries()) {
    const numbers = state.get(register);
    assert(numbers?.length === positions * width, `${register} is as long as its tokens`);
    // A register that the layer does not read may hold anything, since buffers are reused.
    const keepsIds = index === 0 && layer.reads.some((read) => read.register === register);
    let random = mixed ^ (index + 1);
    for (let start = 0; start < numbers.length; start += width) {
      for (let at = start + Number(keepsIds); at < start + width; at++) {
        random = next(random);
        numbers[at] = random >>> 8;
      }
    }
  }
  if (sums !== undefined) addTo(sums, layer, mixed, positions);
}

/** The rows of these tokens. */
export function embedRows(table: number, tokens: Int32Array, into: Float32Array): void {
  const width = into.length / tokens.length;
  tokens.forEach((id, token) => {
    const row = into.subarray(token * width, (token + 1) * width);
    fill(row, table ^ Math.imul(id + 1, 0x9e37_79b1));
    row[0] = id;
  });
}

/** Some columns of each matrix, and its count. */
function addTo(sums: Uint8Array, layer: Layer, mixed: number, positions: number): void {
  const view = new DataView(sums.buffer, sums.byteOffset, sums.byteLength);
  let sumAt = 0;
  let countAt = countsOffset(layer.statistics);
  let random = mixed;
  for (const { matrices, columns, isSigned } of layer.statistics) {
    for (let matrix = 0; matrix < matrices; matrix++) {
      for (const column of [0, columns >> 1, columns - 1]) {
        random = next(random);
        const at = sumAt + column * SUM_BYTES;
        view.setBigUint64(at + 8, view.getBigUint64(at + 8, true) + BigInt(random >>> 8), true);
      }
      sumAt += columns * SUM_BYTES;
      view.setBigUint64(countAt, view.getBigUint64(countAt, true) + BigInt(positions), true);
      countAt += COUNT_BYTES;
    }
    // The signed sums stay 0.
    if (isSigned) sumAt += matrices * columns * SUM_BYTES;
  }
  // Numbers of many sizes, so that the order in which they are added shows.
  for (let at = gramOffset(layer.statistics); at < sums.length; at += 4) {
    random = next(random);
    const added = (1 + (random >>> 8)) / (1 << (random & 7));
    view.setFloat32(at, view.getFloat32(at, true) + added, true);
  }
}

function fill(into: Float32Array, start: number): void {
  let state = start | 0 || 1;
  for (let at = 0; at < into.length; at++) {
    state = next(state);
    into[at] = state >>> 8;
  }
}

function next(state: number): number {
  let random = state | 0 || 1;
  random ^= random << 13;
  random ^= random >>> 17;
  return random ^ (random << 5);
}

export function mixAll(parts: readonly Uint8Array[]): number {
  return parts.reduce((mixed, part) => crc32(part, mixed), 0x811c_9dc5);
}

function mixFloats({ buffer, byteOffset, length }: Float32Array, start: number): number {
  return crc32(new Uint8Array(buffer, byteOffset, 4 * length), start >>> 0);
}
