/**
 * Benchmarks this machine's matmul speed.
 *
 *   Forward + its weights' location ──▶ one matmul, timed ──▶ multiplications a second of a layer
 *   synthetic weights in a file     ──▶ the same           ──▶ what machines announce
 *
 * Reads one matrix of a model, a few MiB. Quantization speed says little about matmul speed: a CPU with AMX
 * tiles multiplies up to eight times as fast as one without, and quantizes twice as fast. As in
 * benchmark-types.ts the minimum time counts, or CPU time on a busy machine.
 */

import { isDense } from '../../core/estimate/pass-speed.ts';
import { LayerWriter } from '../../core/models/forward/layer-writer.ts';
import { CALIBRATION_PRECISION } from '../../core/models/forward/measured-model.ts';
import type { Forward, Layer, Weight } from '../../core/models/forward.ts';
import { LAYER_SHARE } from '../../core/schedule/homes.ts';
import type { ForwardKernels, PlacedWeight } from '../../ports/index.ts';
import { syntheticSource } from './benchmark-speed.ts';
import { type BusyClock, timed } from './benchmark-types.ts';

// With more tokens, a dense matmul gets no faster.
const TOKENS = 512;
// A small matrix takes less than a millisecond, so it needs many tries to run undisturbed once.
const ITERATIONS = 24;
const ITERATIONS_MS = 150;
// In place of LAYER_SHARE: the timed matmul already rounds its operands, which is most of such a layer's other work.
const DENSE_INTEGER_SHARE = 0.95;
// A disk reads this much almost instantly.
const WEIGHT_BYTES_MAX: number = 16 * 1024 * 1024;

/** Names everything that the result of `benchmarkMatmul` depends on, so that models of one shape share it. */
export function describeMatmul({ layers }: Forward): string {
  const { tensor: _, ...weight } = findTimedWeight(layers) ?? { tensor: undefined };
  return `matmul ${JSON.stringify([weight, layers[0]?.precision, isDense({ layers })])}`;
}

function findTimedWeight(layers: readonly Layer[]): Weight | undefined {
  return layers.map(largestMatmul).find((found) => found !== undefined);
}

/** Times the largest matrix of the first layer, or its first rows. Undefined if it is too large and cannot be cut. */
export async function benchmarkMatmul(
  { layers }: Forward,
  locate: (weight: Weight) => PlacedWeight,
  kernels: ForwardKernels,
  clock: BusyClock,
): Promise<number | undefined> {
  const weight = findTimedWeight(layers);
  const placed = weight && firstRows(locate(weight));
  if (placed === undefined) return undefined;
  const matmul = {
    placed,
    precision: layers[0]?.precision,
    tokens: TOKENS,
    iterations: ITERATIONS,
    iterationsMs: ITERATIONS_MS,
  };
  const share = isDense({ layers }) ? DENSE_INTEGER_SHARE : LAYER_SHARE;
  return share * (await perSecond(matmul, kernels, clock));
}

// A matrix that fits the caches of one core, and tokens enough for every kernel's widest tile.
const SYNTHETIC_COLUMNS = 1024;
const SYNTHETIC_ROWS = 256;
const SYNTHETIC_TOKENS = 256;
// Short, since another program may have the core, and nobody wants to wait for a daemon to start.
const SYNTHETIC_RUNS = 20;
const SYNTHETIC_RUNS_MS = 100;

/** The content of the file for `benchmarkMultiplying` and `syntheticWeight`. */
export function multipliedWeights(): Uint8Array {
  return syntheticSource(SYNTHETIC_ROWS * SYNTHETIC_COLUMNS);
}

/** A BF16 matrix of the weight's shape, which repeats the file at `path`. */
export function syntheticWeight({ tensor, shape }: Weight, path: string): PlacedWeight {
  const [columns = 1, rows = 1] = shape;
  const fileRows = Math.max(1, Math.floor((SYNTHETIC_ROWS * SYNTHETIC_COLUMNS) / columns));
  const pieces = Array.from({ length: Math.ceil(rows / fileRows) }, (_, index) => {
    return { path, offset: 0, rows: Math.min(fileRows, rows - index * fileRows) };
  });
  return { weight: { tensor, type: 'BF16', isKeptF32: false, shape: [columns, rows] }, pieces };
}

/** Returns the speed that machines announce: see Hello.multiplicationsPerSecond. */
export async function benchmarkMultiplying(
  path: string,
  kernels: ForwardKernels,
  clock: BusyClock,
): Promise<number> {
  // With work for every thread, hyperthreads slow each other down as they do in a run.
  const shape = [SYNTHETIC_COLUMNS, SYNTHETIC_ROWS * kernels.threads];
  const weight: Weight = { tensor: 'made', type: 'BF16', isKeptF32: false, shape };
  const placed = syntheticWeight(weight, path);
  const matmul = {
    placed,
    precision: CALIBRATION_PRECISION,
    tokens: SYNTHETIC_TOKENS,
    iterations: SYNTHETIC_RUNS,
    iterationsMs: SYNTHETIC_RUNS_MS,
  };
  return Math.round(await perSecond(matmul, kernels, clock));
}

interface TimedMatmul {
  readonly placed: PlacedWeight;
  readonly precision: Layer['precision'];
  readonly tokens: number;
  /** The most iterations, and the milliseconds for them; but at least two iterations. */
  readonly iterations: number;
  readonly iterationsMs: number;
}

/** Multiplications per second of a matmul with the matrix, in the fastest iteration. */
async function perSecond(
  { placed, precision, tokens, iterations, iterationsMs }: TimedMatmul,
  kernels: ForwardKernels,
  clock: BusyClock,
): Promise<number> {
  const { weight } = placed;
  const [columns = 0, rows = 1] = weight.shape;
  const writer = new LayerWriter(new Map([[weight.tensor, weight]]), '');
  writer.read('from', columns);
  writer.matmul('into', 'from', weight.tensor);
  writer.leave('into');
  const prepared = await kernels.prepareLayer({ ...writer.finish(), precision }, [placed], []);
  try {
    const job = {
      chunks: 1,
      positions: tokens,
      state: new Map([
        ['from', new Float32Array(tokens * columns).fill(1)],
        ['into', new Float32Array(tokens * rows)],
      ]),
      scratch: new Uint8Array(prepared.scratchBytes(1, tokens)),
    };
    let leastMs = Number.POSITIVE_INFINITY;
    // Disturbed iterations must not use up the time: the garbage collector's threads count as CPU time too.
    for (
      let iteration = 0;
      iteration < iterations && (iteration < 2 || iteration * leastMs < iterationsMs);
      iteration++
    ) {
      leastMs = Math.min(leastMs, await timed(clock, kernels.threads, () => prepared.run(job)));
    }
    return (tokens * columns * rows * 1000) / leastMs;
  } finally {
    prepared.close();
  }
}

function largestMatmul({ operations, weights }: Layer): Weight | undefined {
  const multiplied = new Set(
    operations.flatMap((operation) =>
      operation.kind === 'product' && !operation.runs ? [operation.weight] : [],
    ),
  );
  return weights
    .filter((weight) => multiplied.has(weight.tensor))
    .reduce<Weight | undefined>((largest, weight) => {
      return largest === undefined || bytesOf(weight) > bytesOf(largest) ? weight : largest;
    }, undefined);
}

/** Undefined if the weight is too large, and has factors or a second tensor between its rows. */
function firstRows(placed: PlacedWeight): PlacedWeight | undefined {
  const { parts, ...weight } = placed.weight;
  if (bytesOf(weight) <= WEIGHT_BYTES_MAX) return placed;
  if (weight.scaling || weight.form || weight.joined) return undefined;
  const [columns = 1] = weight.shape;
  const pieces = [];
  let rows = 0;
  for (const piece of placed.pieces) {
    if (rows > 0 && bytesOf({ shape: [columns, rows + piece.rows] }) > WEIGHT_BYTES_MAX) break;
    pieces.push(piece);
    rows += piece.rows;
  }
  return { weight: { ...weight, shape: [columns, rows] }, pieces };
}

/** An upper limit: no weight has more than four bytes an element. */
function bytesOf({ shape }: Pick<Weight, 'shape'>): number {
  return shape.reduce((product, size) => product * size, 4);
}
